/**
 * Hands an agent's files to a real Consul, as `move -back` does, with every field that they can have.
 *
 * @module-tag nightly
 */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { DEFAULT_CONFIG } from '../../../node/config/testing/default-config.ts';
import { dataFiles, handOver, planReplacements } from '../../../node/migration/machine/machine-files.ts';
import { Service } from '../../../shared/model/catalog.ts';
import { CheckDefinition } from '../../../shared/model/definitions.ts';
import { isList, isStruct, type Schema } from '../../../shared/model/schema.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { releaseBuild } from '../../releases.ts';
import { findConsul } from '../tools.ts';

const consul = findConsul();
const Token = '22222222-2222-2222-2222-222222222222';
const CLOSED = '127.0.0.1:1';
const Interval = '1h';
const http = { HTTP: `http://${CLOSED}`, Interval };

const CHECKS = {
  ttl: { TTL: '1h', CheckID: 'own-id', Name: 'n', Notes: 'n', Status: 'passing', OutputMaxSize: 9, Token },
  http: { ...http, Method: 'PUT', Header: { A: ['b'] }, Body: 'b', TLSSkipVerify: true, Timeout: '1s' },
  thresholds: { ...http, SuccessBeforePassing: 2, FailuresBeforeCritical: 3 },
  reaped: { TCP: CLOSED, Interval, DeregisterCriticalServiceAfter: '1h', ServiceID: 'reaped' },
  grpc: { GRPC: CLOSED, GRPCUseTLS: true, Interval },
  script: { ScriptArgs: ['/bin/true'], Interval },
  docker: { ScriptArgs: ['/bin/true'], DockerContainerID: 'c', Shell: '/bin/sh', Interval },
  alias: { AliasNode: 'other', AliasService: 'web' },
  warning: { ...http, FailuresBeforeWarning: 1, FailuresBeforeCritical: 2 },
  redirects: { ...http, DisableRedirects: true },
  codes: { ...http, PassingStatusCodes: [401] },
  name: { ...http, TLSServerName: 'example.com' },
  tls: { TCP: CLOSED, TCPUseTLS: true, Interval },
  udp: { UDP: CLOSED, Interval },
  ping: { H2PING: CLOSED, Interval },
  'plain-ping': { H2PING: CLOSED, H2PingUseTLS: false, Interval },
  unit: { OSService: 'none.service', Interval },
};

const upstream = { DestinationType: 'service', DestinationName: 'db', LocalBindPort: 9000 };
const extension = { Name: 'builtin/lua', Required: true, Arguments: { a: 1 } };
const PROXIES = {
  proxy: {
    DestinationServiceID: 'web-1',
    LocalServiceAddress: '127.0.0.1',
    LocalServicePort: 80,
    Config: { Mode: 'a' },
    MeshGateway: { Mode: 'local' },
    Upstreams: [
      {
        ...upstream,
        DestinationNamespace: 'default',
        Datacenter: 'dc2',
        LocalBindAddress: '127.0.0.2',
        Config: { a: 1 },
        MeshGateway: { Mode: 'remote' },
      },
    ],
    Expose: {
      Checks: true,
      Paths: [{ ListenerPort: 9001, Path: '/a', LocalPathPort: 80, Protocol: 'http', ParsedFromCheck: true }],
    },
  },
  'local-socket': { LocalServiceSocketPath: '/run/web.sock' },
  mode: { Mode: 'direct' },
  transparent: { TransparentProxy: { OutboundListenerPort: 9002, DialedDirectly: true } },
  logs: {
    AccessLogs: { Enabled: true, DisableListenerLogs: true, Type: 'file', Path: '/l', TextFormat: 't' },
  },
  'json-logs': { AccessLogs: { JSONFormat: '{}' } },
  extension: { EnvoyExtensions: [{ ...extension, ConsulVersion: '>1', EnvoyVersion: '>1' }] },
  partition: { Upstreams: [{ ...upstream, DestinationPartition: 'default' }] },
  peer: { Upstreams: [{ ...upstream, DestinationPeer: 'other' }] },
  'bind-socket': {
    Upstreams: [{ DestinationName: 'db', LocalBindSocketPath: '/run/db.sock', LocalBindSocketMode: '0600' }],
  },
};

const SERVICES = {
  web: {
    Tags: ['a'],
    Address: '192.0.2.1',
    TaggedAddresses: { wan: { Address: '192.0.2.2', Port: 81 } },
    Meta: { dns: 'b' },
    Port: 80,
    Weights: { Passing: 3, Warning: 2 },
    EnableTagOverride: true,
    Connect: { Native: true },
  },
  meshed: { Port: 80, Connect: { SidecarService: { Port: 9003 } } },
  socket: { SocketPath: '/run/web.sock' },
  locality: { Locality: { Region: 'r', Zone: 'z' } },
  ports: { Ports: [{ Name: 'http', Port: 80, Default: true }] },
  ...Object.fromEntries(Object.entries(CHECKS).map(([id, Check]) => [id, { Check }])),
  ...Object.fromEntries(
    Object.entries(PROXIES).map(([id, proxy]) => [
      id,
      { Kind: 'connect-proxy', Port: 9004, Proxy: { DestinationServiceName: 'web', ...proxy } },
    ]),
  ),
};
const DEFINITIONS = Object.entries(SERVICES).map(([ID, fields]) => ({ ID, Name: ID, ...fields }));

function fieldPaths(schema: Schema, at = ''): string[] {
  if (isList(schema)) return fieldPaths(schema.of, at);
  if (!isStruct(schema)) return [at];
  return Object.entries(schema.fields).flatMap(([name, field]) => fieldPaths(field, `${at}.${name}`));
}

const has = (value, [name, ...rest]: string[]) =>
  [value].flat().some((one) => one !== undefined && (name === undefined || has(one[name], rest)));

test('the samples have every field of a service and a check', () => {
  const absent = (schema: Schema, samples: object[]) =>
    fieldPaths(schema).filter((path) => !has(samples, path.split('.').slice(1)));
  expect(absent(CheckDefinition, Object.values(CHECKS))).toEqual([]);
  // Agents fill these in.
  expect(absent(Service, DEFINITIONS)).toEqual(['.Service', '.PeerName', '.CreateIndex', '.ModifyIndex']);
});

describe.runIf(consul !== undefined)('Consul', () => {
  test.each([
    ['this release', () => CURRENT],
    ['0.4.0', () => releaseBuild('0.4.0')],
  ])('loads the files of %s, and move refuses only what Consul cannot register', async (_, build) => {
    await using ours = await startCluster({
      servers: 1,
      hasGateway: false,
      isSecured: true,
      release: build(),
      settings: { enable_script_checks: true },
    });
    const [source] = ours.agents;
    const definitions = DEFINITIONS.filter(({ ID }) => ID !== 'codes' || build() === CURRENT);
    await Promise.all(definitions.map((each) => ours.call(source, 'agent/service/register', each)));
    await ours.call(source, 'agent/check/register', { Name: 'of-node', TTL: '1h' });
    await ours.call(source, 'agent/service/maintenance/web?enable=true', {});
    await ours.call(source, 'agent/token/agent_recovery', { Token });

    await using theirs = new LocalCluster({ consul, token: '' });
    // This agent has no servers, so its down policy applies.
    const acl = { enabled: true, down_policy: 'allow', enable_token_persistence: true };
    const target = await theirs.agent('client1', {
      acl,
      enable_script_checks: true,
      enable_central_service_config: false,
      primary_datacenter: 'dc1',
    });
    const [, release] = /v(\S+)/.exec(execFileSync(consul, ['version'], { encoding: 'utf8' }));
    const handover = {
      config: { ...DEFAULT_CONFIG, enableScriptChecks: true },
      fromData: source.dataDir,
      toData: target.dataDir,
      account: { uid: process.getuid(), gid: process.getgid() },
      release,
    };
    const { problems } = dataFiles(handover);
    const refused = definitions.filter(({ ID }) =>
      problems.some((line) => new RegExp(`^the (service |check service:)${ID}: `).test(line)),
    );
    expect(() => handOver(handover, [], [])).toThrow('the service ports: Ports needs Consul 1.22');
    for (const { ID } of refused) await ours.call(source, `agent/service/deregister/${ID}`, {});
    const heartbeat = { checkId: 'own-id', status: 'warning', output: 'slow', expiresAtS: 2 ** 31 };
    handOver(handover, planReplacements(handover), [heartbeat]);
    target.start();

    const services = await eventually(() => theirs.call<object>(target, 'agent/services'));
    const checks = await theirs.call<object>(target, 'agent/checks');
    const idsIn = async (path: string) => Object.keys(await ours.call(source, path)).sort();
    expect(Object.keys(services).sort()).toEqual(await idsIn('agent/services'));
    expect(Object.keys(checks).sort()).toEqual(await idsIn('agent/checks'));
    expect(checks['own-id']).toMatchObject({ Status: 'warning', Output: 'slow' });
    for (const each of definitions.filter((one) => !refused.includes(one)))
      await theirs.call(target, 'agent/service/register', { ...each, Check: undefined });
    expect(services, 'the same services, registered').toEqual(await theirs.call(target, 'agent/services'));
    for (const each of refused) {
      const { status } = await request(`${target.url}/v1/agent/service/register`, { body: each, token: '' });
      expect(status, each.ID).toBeOneOf([400, 500]);
    }
    // Consul rewrites this file from the tokens that it has loaded.
    await theirs.call(target, 'agent/token/default', { Token: 'other' });
    expect(readFileSync(join(target.dataDir, 'acl-tokens.json'), 'utf8')).toContain(Token);
  });
});
