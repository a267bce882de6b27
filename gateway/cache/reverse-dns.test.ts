/** An unknown address at a gateway's DNS, in front of scripted agents. */

import { describe, expect, test } from 'vitest';
import { buildQuery, plainAnswer } from '../../shared/dns/testing/fake-catalog.ts';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { textResponse } from '../http/message.ts';
import { createServices } from '../services.ts';
import { testSettings } from '../testing/harness.ts';
import { POOL_PATH } from '../upstream/pool-listing.ts';
import { createDnsResolvers } from './dns-resolvers.ts';
import { createMemoryState } from './store.ts';

const NODES = '/v1/catalog/nodes';
const SERVICES = '/v1/internal/ui/nodes';
const json = (value, headers = []) => textResponse(200, JSON.stringify(value), headers);
const self = (Version, DebugConfig = {}) => ({
  '/v1/agent/self': json({
    Config: { NodeName: 's1', Server: true, Version },
    DebugConfig: { DNSRecursors: [], VersionMetadata: '', ...DebugConfig },
  }),
});
const FILTERED = json([], ['X-Consul-Results-Filtered-By-Acls', 'true']);
const DENY = json([], ['X-Consul-Default-Acl-Policy', 'deny']);
const OWN_AGENT = { node: 's1', role: 'server', status: 'alive', httpAddress: 'http://s1', isLeader: true };

describe.each([
  ['Node.js', true],
  ['Workers', false],
])('on %s', (_, isLongRunning) => {
  async function rcodeOf(changes, { name = '9.0.0.10.in-addr.arpa.', token = 'dns', recursors = [] } = {}) {
    const env = simulatedEnv(1);
    const responses = {
      '/v1/status/leader': json('10.0.0.1:8300'),
      '/v1/catalog/services': json({}),
      [NODES]: DENY,
      [SERVICES]: DENY,
      ...self('1.21.4'),
      ...changes,
    };
    const gateway = createServices({
      settings: testSettings(['http://s1'], { datacenter: 'dc1', dnsRecursors: recursors }),
      transport: {
        send: async (_url, { target }) => responses[target.split('?')[0]] ?? textResponse(404, ''),
        forget: () => undefined,
        close: async () => undefined,
      },
      sharedState: createMemoryState(1e6, () => 0),
      isLongRunning,
      env,
      logger: silentLogger,
    });
    const recursor = { exchange: () => Promise.reject(new Error('unreachable')) };
    const resolver = await createDnsResolvers(gateway.live, gateway, silentLogger).forToken(token, recursor);
    return plainAnswer(await resolver.answer(buildQuery(name, 'PTR', {}), 'udp', '127.0.0.1')).rcode;
  }

  test.each(['1.18.0', '1.21.4', '2.0.0'])('gets NXDOMAIN, as from Consul %s', async (version) => {
    expect(await rcodeOf(self(version))).toBe('NXDOMAIN');
  });

  test('a filtered result can still have the address', async () => {
    const found = json([{ Services: [{ Service: 'web', Address: '10.0.0.9' }] }], FILTERED.headers);
    expect(await rcodeOf({ [NODES]: FILTERED, [SERVICES]: found })).toBe('NOERROR');
  });

  test.each([
    ['Proconsul', { [POOL_PATH]: json([OWN_AGENT]) }],
    ['Consul 1.8', self('1.8.7')],
    ['Consul 1.16', self('1.16.4')],
    ['Consul Enterprise', self('1.21.4', { VersionMetadata: 'ent' })],
    ["Consul's recursors", self('1.21.4', { DNSRecursors: ['192.0.2.53'] })],
    ['an agent that the gateway may not read', { '/v1/agent/self': textResponse(403, '') }],
    ['hidden nodes', { [NODES]: FILTERED }],
    ['hidden services', { [SERVICES]: FILTERED }],
    ['a failed lookup of nodes', { [NODES]: textResponse(403, '') }],
    ['a failed lookup of services', { [SERVICES]: textResponse(403, '') }],
    ['a proxy that hides the node dump', { [SERVICES]: undefined }],
    ['an anonymous lookup', {}, { token: '' }],
    ['an unreachable recursor', {}, { recursors: ['192.0.2.53'] }],
    ['a part of an address', {}, { name: '0.10.in-addr.arpa.' }],
    ['an IPv6 address', {}, { name: `${'1.'.repeat(32)}ip6.arpa.` }],
  ])('gets SERVFAIL with %s', async (_case, changes, options = undefined) => {
    expect(await rcodeOf(changes, options)).toBe('SERVFAIL');
  });
});
