/** The operator's steps against a caller that overloads a secured cluster. */

import { Resolver } from 'node:dns/promises';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import type { ClusterLoad } from '../../../shared/model/load.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { currentIndex } from '../current-index.ts';

let cluster: LocalCluster;

beforeAll(async () => {
  cluster = await startCluster({
    servers: 1,
    clients: 1,
    isSecured: true,
    settings: { consumer_report_interval: '1s' },
    gatewayEnv: { GATEWAY_PROCESSES: '1', GATEWAY_CONSUMER_REPORT_INTERVAL: '1s' },
  });
});
afterAll(() => cluster?.stop());

async function createToken(Name: string, Rules: string) {
  await cluster.call(cluster.firstGateway, 'acl/policy', { Name, Rules });
  const token = { Description: Name, Policies: [{ Name }] };
  return cluster.call<{ AccessorID: string; SecretID: string }>(cluster.firstGateway, 'acl/token', token);
}

async function reloadLimits(request_limits: object): Promise<void> {
  const file = join(cluster.folder, 'server1.json');
  const settings = JSON.parse(readFileSync(file, 'utf8'));
  writeFileSync(file, JSON.stringify({ ...settings, limits: { ...settings.limits, request_limits } }));
  expect(await cluster.cli(cluster.servers[0], ['reload'])).toMatchObject({ code: 0 });
}

const statusOf = async (member: { url: string }, path: string, method = 'PUT', body?: object) =>
  (await cluster.fetch(member, path, { method, body: JSON.stringify(body) })).status;

const as = (token: string) => ({ headers: { 'X-Consul-Token': token, 'Accept-Encoding': 'identity' } });

test('the operator finds a caller at every entrance, and stops it', async () => {
  const gateway = cluster.firstGateway;
  const members = [...cluster.agents, gateway];
  const { AccessorID, SecretID } = await createToken('batch', 'key_prefix "jobs/" { policy = "write" }');
  const send = async (member: { url: string }, path: string, init = {}) => {
    const response = await cluster.fetch(member, `kv/jobs/${path}`, { ...as(SecretID), ...init });
    await response.arrayBuffer();
    return response.status;
  };
  const puts = members.flatMap((member) =>
    Array.from({ length: 20 }, (_, i) =>
      send(member, `big/${10 + i}`, { method: 'PUT', body: 'x'.repeat(99_989) }),
    ),
  );
  expect(new Set(await Promise.all(puts))).toEqual(new Set([200]));
  await cluster.call(gateway, 'kv/public/a', 1);

  const usage = async () =>
    (await cluster.call<ClusterLoad>(gateway, 'operator/load')).Tokens.find(
      ({ Accessor }) => Accessor === AccessorID,
    );
  const index = await currentIndex(gateway.url, 'kv/idle', cluster.token);
  const watchers = members.map((member) => send(member, `idle?index=${index}`));
  for (const member of members) {
    await eventually(async () => {
      const found = await usage();
      return found?.Watchers === members.length && found.RequestsPerSecond === 0;
    }, 'each watcher to be counted once');
    await eventually(async () => {
      const found = await usage();
      await send(member, '?recurse');
      return found.BytesPerSecond > 1e6 * found.RequestsPerSecond;
    }, `streamed responses of ${member.name} to be counted`);
  }
  const { output } = await cluster.cli(gateway, ['doctor', '-load']);
  expect(output).toMatch(new RegExp(`^${AccessorID} +\\S+ +\\S+ +3 .*127.0.0.1 +batch$`, 'm'));
  expect(output).toMatch(/^jobs\/big\/ +20 +2000.0$/m);

  expect((await cluster.fetch(gateway, 'operator/load', as(SecretID))).status).toBe(403);
  const viewer = await createToken('viewer', 'operator = "read" key_prefix "public/" { policy = "read" }');
  expect(await (await cluster.fetch(gateway, 'operator/load', as(viewer.SecretID))).json()).toMatchObject({
    Tokens: [],
    Prefixes: [{ Prefix: 'public/', Keys: 1, Bytes: 9 }],
    Gaps: expect.arrayContaining([
      "Listing tokens needs 'acl:read'.",
      'Keys that the token cannot list are not counted.',
    ]),
  });

  expect((await cluster.cli(gateway, ['acl', 'token', 'delete', '-accessor-id', AccessorID])).code).toBe(0);
  expect(await Promise.all(watchers)).toEqual([403, 403, 403]);
});

test('DNS clients are listed without the token that they share', async () => {
  for (const agent of cluster.agents) {
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${agent.ports.dns}`]);
    const isListed = async () => {
      await expect(resolver.resolve4('missing.service.consul')).rejects.toThrow('ENOTFOUND');
      const { Tokens } = await cluster.call<ClusterLoad>(cluster.firstGateway, 'operator/load');
      return Tokens.some(({ Accessor }) => Accessor === '(DNS)');
    };
    await eventually(isListed, `the queries at ${agent.name} to be listed`);
    await eventually(
      async () => !JSON.stringify(await cluster.call(agent, 'operator/load')).includes('(DNS)'),
    );
  }
});

test('reloaded request limits spare renewals, heartbeats and the deletion of a token', async () => {
  const [server] = cluster.servers;
  const members = [...cluster.agents, cluster.firstGateway];
  const { ID } = await cluster.call<{ ID: string }>(server, 'session/create', { TTL: '10m' });
  const { AccessorID } = await createToken('doomed', '');
  for (const member of members) {
    const service = { Name: 'web', ID: member.name, Check: { TTL: '10m' } };
    expect(await statusOf(member, 'agent/service/register', 'PUT', service)).toBe(200);
  }

  await reloadLimits({ mode: 'enforcing', write_rate: 0 });
  for (const member of members) {
    expect(await statusOf(member, 'kv/limited')).toBe(503);
    expect(await statusOf(member, 'catalog/register', 'PUT', { Node: 'n', Address: '127.0.0.1' })).toBe(503);
    expect(await statusOf(member, `agent/check/pass/service:${member.name}`)).toBe(200);
  }
  const passing = () => cluster.call<unknown[]>(server, 'health/service/web?passing');
  await eventually(async () => (await passing()).length === members.length, 'the heartbeats to count');

  await reloadLimits({ mode: 'enforcing', write_rate: 0, read_rate: 0 });
  await expect(passing()).rejects.toThrow('rate limit exceeded');
  // A new gateway knows neither the owners of the checks nor the token.
  await cluster.firstGateway.crash();
  cluster.firstGateway.start();
  await eventually(async () => (await fetch(`${cluster.firstGateway.url}/ready`)).ok, 'the gateway');
  for (const member of members) {
    expect(await statusOf(member, `session/renew/${ID}`)).toBe(200);
    expect(await statusOf(member, `agent/check/pass/service:${member.name}`)).toBe(200);
  }
  const deletion = await cluster.cli(cluster.firstGateway, ['acl', 'token', 'delete', `-id=${AccessorID}`]);
  expect(deletion).toMatchObject({ code: 0 });

  await reloadLimits({});
  expect(await statusOf(server, 'kv/limited')).toBe(200);
});
