import { expect, test } from 'vitest';
import { DNS_SETTINGS } from '../../shared/dns/config.ts';
import { RCODE_NOERROR, RCODE_NXDOMAIN, RCODE_SERVFAIL } from '../../shared/dns/record-types.ts';
import { buildQuery, plainAnswer } from '../../shared/dns/testing/fake-catalog.ts';
import { silentLogger } from '../../shared/log.ts';
import { leavesOf } from '../../shared/model/read-tree.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { textResponse } from '../http/message.ts';
import { parseSettings } from '../settings.ts';
import { createDnsResolvers } from './dns-resolvers.ts';

const NODE = {
  Node: 'n1',
  Address: '10.0.0.1',
  Datacenter: 'dc1',
  TaggedAddresses: null,
  Meta: { rack: '1' },
};
const INSTANCES = Array.from({ length: 5 }, (_, i) => ({
  Node: NODE,
  Service: {
    ID: `${i}`,
    Service: 'web',
    Address: `192.0.2.${i}`,
    Port: 80,
    Weights: { Passing: 1, Warning: 1 },
  },
  Checks: [{ ServiceID: '', Status: i === 0 ? 'warning' : 'passing' }],
}));
const QUESTIONS = [
  ['web.service.consul.', 'A', 'udp'],
  ['web.service.consul.', 'A', 'tcp'],
  ['n1.node.consul.', 'A', 'tcp'],
  ['q.query.consul.', 'A', 'tcp'],
  ['1.2.0.192.in-addr.arpa.', 'PTR', 'tcp'],
  ['consul.', 'SOA', 'tcp'],
  ...Array.from({ length: 4 }, () => ['example.com.', 'A', 'tcp'] as const),
] as const;

/** @returns the answers, and the requests to agents and recursors behind them */
async function observe(config: object) {
  const settings = parseSettings({
    GATEWAY_NODES: 'agent',
    GATEWAY_DATACENTER: 'dc1',
    GATEWAY_DNS_RECURSORS: '192.0.2.53,192.0.2.54',
    GATEWAY_DNS_CONFIG: JSON.stringify(config),
  });
  const seen = { reads: [] as string[], recursions: [] as string[], answers: [] as string[] };
  const dispatch = async ({ target }: { target: string }) => {
    seen.reads.push(target);
    const isHealth = target.startsWith('/v1/health/');
    return textResponse(
      200,
      JSON.stringify(isHealth ? INSTANCES : target.includes('/node/') ? { Node: NODE } : []),
    );
  };
  const exchange = async (server: string, _query: Uint8Array, _transport: string, timeoutMs: number) => {
    seen.recursions.push(`${server} ${timeoutMs}`);
    throw new Error('unreachable');
  };
  const upstream = { ...simulatedEnv(1), settings, isLongRunning: true };
  const resolver = await createDnsResolvers(dispatch, upstream, silentLogger).forToken('', { exchange });
  for (const [name, type, transport] of QUESTIONS) {
    const { bytes } = plainAnswer(await resolver.answer(buildQuery(name, type, {}), transport, '127.0.0.1'));
    // The ID differs between queries.
    seen.answers.push(Buffer.from(bytes.subarray(2)).toString('hex'));
  }
  return seen;
}

const CHANGES: Readonly<Record<string, unknown>> = {
  node_ttl: '5s',
  service_ttl: { web: '5s' },
  only_passing: true,
  enable_truncate: true,
  udp_answer_limit: 1,
  a_record_limit: 1,
  disable_compression: true,
  'soa.refresh': 1,
  'soa.retry': 1,
  'soa.expire': 1,
  'soa.min_ttl': 1,
  enable_additional_node_meta_txt: false,
  recursor_strategy: 'random',
  recursor_timeout: '1s',
  allow_stale: false,
  max_stale: '5s',
};

/** The gateway's own locality settings decide instead, and it warns if they disagree. */
const WARNED = ['locality_aware_lookup'];

test.each(
  leavesOf(DNS_SETTINGS)
    .filter(({ key, shape }) => shape.notes.withoutEffect === undefined && !WARNED.includes(key))
    .map(({ key }) => key),
)('%s has an effect', async (key) => {
  expect(CHANGES).toHaveProperty([key]);
  const config = key.split('.').reduceRight((value, name) => ({ [name]: value }), CHANGES[key]);
  const unchanged = await observe({});
  expect(await observe({})).toEqual(unchanged);
  expect(await observe(config)).not.toEqual(unchanged);
});

test.each([
  [{}, 'stale'],
  [{ max_stale: '5s' }, 'stale&max_stale=5000ms'],
  [{ max_stale: '0s' }, 'leader'],
  [{ allow_stale: false, max_stale: '5s' }, 'leader'],
])('with %j, every kind of lookup reads with ?%s', async (config, query) => {
  const { reads } = await observe(config);
  const modes = reads.map((target) => target.split('?')[1]?.replace(/&(dc|filter)=.*/, ''));
  expect(new Set(reads.map((target) => target.split(/[/?]/).slice(2, 4).join('/'))).size).toBe(5);
  expect(new Set(modes)).toEqual(new Set([query]));
});

test.each([
  ['proconsul', [RCODE_NOERROR, RCODE_NXDOMAIN, RCODE_NXDOMAIN], 0],
  ['consul', [RCODE_SERVFAIL, RCODE_SERVFAIL, RCODE_NXDOMAIN], 1],
  ['unknown', [RCODE_SERVFAIL, RCODE_SERVFAIL, RCODE_NXDOMAIN], 1],
])('names that only Consul can have, once the agents have shown to be %s', async (product, rcodes, reads) => {
  const settings = parseSettings({ GATEWAY_NODES: 'agent', GATEWAY_DATACENTER: 'dc1' });
  let backend = { kind: 'unknown', product: 'unknown' };
  const poller = {
    backend: () => backend,
    refreshIfStale: async () => {
      backend = { kind: product, product };
    },
  };
  const targets = [];
  const dispatch = async ({ target }) => {
    targets.push(target);
    // As a Consul without peering does, it ignores the peer.
    return textResponse(200, JSON.stringify(INSTANCES));
  };
  const upstream = { ...simulatedEnv(1), settings, poller, isLongRunning: true };
  const resolver = await createDnsResolvers(dispatch, upstream, silentLogger).forToken('');
  const seen = [];
  for (const name of ['web.virtual', 'web.service.team.ns', 'web.service.west.peer']) {
    const { bytes } = plainAnswer(
      await resolver.answer(buildQuery(`${name}.consul.`, 'A', {}), 'udp', '127.0.0.1'),
    );
    seen.push(bytes[3] & 0x0f);
  }
  expect([seen, targets.length]).toEqual([rcodes, reads]);
});
