/** Clients disconnect at random moments from every kind of member, while curl and Prometheus use the gateway. */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { GATEWAY_OPERATIONS } from '../../../gateway/http/operations.ts';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import type { Member } from '../../../launch/member.ts';
import type { Operation } from '../../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus, hasTool } from '../../e2e/tools.ts';
import { Dice } from '../../fuzz/dice.ts';
import { SEED } from '../../seed.ts';
import { abandon, type Disconnect, type Exchange, randomDisconnect } from './disconnects/abandon.ts';

const LARGE_REQUESTS = Number(process.env.PROCONSUL_STEPS ?? 240);
const CONNECTIONS = 20;
const TOKEN = '5ec7e700-0000-0000-0000-000000000000';
const MB = 2 ** 20;
/** Compiled code, the Raft log and bounded caches. The responses that are abandoned at each member are larger. */
const MAX_GROWTH_MB = 32;
/** Reads name the large objects, and writes another one. */
const [LARGE, SCRATCH] = ['large', 'scratch'];
const VALID_BODIES: Readonly<Record<string, object>> = {
  '/v1/agent/service/register': { Name: SCRATCH },
  '/v1/agent/check/register': { Name: SCRATCH, TTL: '1h' },
  '/v1/catalog/register': { Node: SCRATCH, Address: '127.0.0.1' },
  '/v1/catalog/deregister': { Node: SCRATCH },
  '/v1/config': { Kind: 'service-defaults', Name: SCRATCH },
  '/v1/acl/policy': { Name: SCRATCH },
  '/v1/acl/role': { Name: SCRATCH },
  '/v1/query': { Service: { Service: SCRATCH } },
  '/v1/txn': [{ KV: { Verb: 'get-tree', Key: LARGE } }],
};

interface Step extends Exchange, Disconnect {
  readonly route: string;
}

const prometheusProgram = findPrometheus();
const retainedMb = new Map<string, number>();
let cluster: LocalCluster;
let members: Member[];
/** Without its end, so that no restore succeeds. */
let snapshot: Buffer;

beforeAll(async () => {
  const tokens = { initial_management: TOKEN, agent: TOKEN, replication: TOKEN };
  const settings = {
    primary_datacenter: 'dc1',
    acl: { enabled: true, default_policy: 'deny', tokens },
  };
  cluster = await startCluster({
    servers: 3,
    clients: 1,
    token: TOKEN,
    settings,
    env: { NODE_OPTIONS: `--expose-gc --import=${import.meta.resolve('./disconnects/report-memory.ts')}` },
    gatewayEnv: { GATEWAY_TOKEN: TOKEN },
    onOutput(name, text) {
      const [, megabytes] = /retained: (\d+) MB/.exec(text) ?? [];
      if (megabytes !== undefined) retainedMb.set(name, Number(megabytes));
    },
  });
  const leader = await cluster.leader();
  const remote = await cluster.agent('remote', {
    ...settings,
    datacenter: 'dc2',
    server: true,
    bootstrap_expect: 1,
    retry_join: [],
    retry_join_wan: [`127.0.0.1:${leader.ports.serfWan}`],
  });
  remote.start();
  members = [...cluster.agents, cluster.firstGateway];
  for (const member of members)
    for (const dc of ['dc1', 'dc2']) await eventually(() => cluster.call(member, `kv/ready?dc=${dc}`, 1));
  for (const server of [leader, remote]) await storeLargeObjects(server);
  snapshot = Buffer.from(await (await cluster.fetch(leader, 'snapshot')).arrayBuffer()).subarray(0, MB);
});
afterAll(() => cluster?.stop());

test.skipIf(prometheusProgram === undefined || !hasTool('curl'))(
  `no process exits, discovery continues and memory returns (seed ${SEED})`,
  async () => {
    const before = await Promise.all(members.map(measureMb));
    const steps = plan(new Dice(SEED));
    const routesWithLargeResponses = new Set<string>();
    const disconnect = async () => {
      for (let step = steps.pop(); step !== undefined; step = steps.pop()) {
        const { bytes, status } = await abandon(step, step);
        if (status === 200 && bytes > MB / 8) routesWithLargeResponses.add(step.route);
        requireRunning();
      }
    };
    await Promise.all([
      followRegistrations(() => steps.length === 0),
      ...Array.from({ length: CONNECTIONS }, disconnect),
    ]);
    expect(routesWithLargeResponses.size).toBe(2 * members.length);

    for (const [index, member] of members.entries()) {
      await expect
        .poll(() => measureMb(member), { message: member.name, interval: 1000 })
        .toBeLessThan(before[index] + MAX_GROWTH_MB);
      expect(await cluster.call(member, `health/service/${LARGE}`)).toHaveLength(200);
    }
  },
);

/** A service, a node and a key prefix of 3 MB each. */
async function storeLargeObjects(server: Member): Promise<void> {
  const Meta = Object.fromEntries(Array.from({ length: 30 }, (_, n) => [`key${n}`, 'x'.repeat(500)]));
  const dice = new Dice(SEED);
  for (let n = 0; n < 200; n++) {
    const Service = { ID: `${LARGE}-${n}`, Service: LARGE, Meta };
    await cluster.call(server, 'catalog/register', { Node: LARGE, Address: '127.0.0.1', Service });
  }
  for (let n = 0; n < 6; n++) {
    const body = new Uint8Array(400_000).map(() => dice.below(256));
    expect((await cluster.fetch(server, `kv/${LARGE}/${n}`, { method: 'PUT', body })).status).toBe(200);
  }
}

/** Every operation at every member for both datacenters, and large requests among them. */
function plan(dice: Dice): Step[] {
  const { agentLeave: _, ...operations } = { ...OPERATIONS, ...GATEWAY_OPERATIONS };
  const routes = members.flatMap(({ name, url }) =>
    ['dc1', 'dc2'].map((dc) => ({
      route: `${name} ${dc}`,
      dc,
      port: Number(new URL(url).port),
      token: TOKEN,
    })),
  );
  const steps: Step[] = [];
  const add = (step: Step) => steps.splice(dice.below(steps.length + 1), 0, step);
  for (const operation of Object.values<Operation>(operations))
    for (const route of routes)
      add({
        ...route,
        ...requestFor(dice, operation, route.dc),
        ...randomDisconnect(dice, 40),
        ...(operation.isEndless && { moment: 'before-response' }),
      });
  for (let n = 0; n < LARGE_REQUESTS; n++) {
    const route = routes[n % routes.length];
    add({ ...route, ...largeRequest(dice, route.dc), ...randomDisconnect(dice, 800) });
  }
  for (const route of routes) {
    const restore = {
      method: 'PUT',
      target: `/v1/snapshot?dc=${route.dc}`,
      body: snapshot,
      responseBytes: 0,
    };
    add({ ...route, ...restore, ...randomDisconnect(dice, 800) });
  }
  return steps;
}

function requestFor(dice: Dice, { body, method, path }: Operation, dc: string) {
  const isJoin = path.startsWith('/v1/agent/join/');
  const name = method === 'GET' ? LARGE : isJoin ? cluster.servers[0].gossipAddress : SCRATCH;
  // `id` keeps a leadership transfer from choosing a server.
  const query = method === 'GET' ? readMode(dice) : `&id=${SCRATCH}`;
  const length = dice.one([0, 0, 0, 400_000, 3 * MB]);
  return {
    method,
    target: `${path.replaceAll(/\{\w+\}/g, name)}?dc=${dc}${query}`,
    body: body && Buffer.from(JSON.stringify(VALID_BODIES[path] ?? {}).padStart(length)),
    responseBytes: 0,
  };
}

function largeRequest(dice: Dice, dc: string) {
  // A new filter defeats the caches.
  const filter = (field: string) => `filter=${field}!%3Dx${dice.below(1e9)}`;
  const read = dice.one([
    `health/service/${LARGE}?${filter('Service.ID')}`,
    `catalog/service/${LARGE}?${filter('ServiceID')}`,
    `catalog/node/${LARGE}?${filter('ID')}`,
    dice.chance(0.2) ? 'snapshot?' : `kv/${LARGE}?recurse`,
  ]);
  return {
    method: 'GET',
    target: `/v1/${read}&dc=${dc}${readMode(dice)}`,
    body: undefined,
    responseBytes: 2 * MB,
  };
}

function readMode(dice: Dice): string {
  return dice.one(['', '', '&stale', '&consistent', '&index=1', '&index=9999999999&wait=100ms']);
}

/** Replaces an instance with curl and waits until Prometheus has only the new one, at least twice. */
async function followRegistrations(isOver: () => boolean): Promise<void> {
  const { port: gatewayPort, url } = cluster.firstGateway;
  const [port] = await freePorts(1);
  const discovery = {
    server: `127.0.0.1:${gatewayPort}`,
    token: TOKEN,
    services: ['web'],
    refresh_interval: '1s',
  };
  const config = { scrape_configs: [{ job_name: 'web', consul_sd_configs: [discovery] }] };
  const prometheus = startPrometheusWith(prometheusProgram, JSON.stringify(config), port);
  onTestFinished(() => prometheus.stop());
  const curl = (path: string, body = {}) =>
    promisify(execFile)('curl', [
      ...['-sS', '--fail-with-body', '-X', 'PUT', '-H', `X-Consul-Token: ${TOKEN}`],
      ...['-d', JSON.stringify(body), `${url}/v1/agent/service/${path}`],
    ]);
  for (let n = 0; n < 2 || !isOver(); n++) {
    await curl('register', { Name: 'web', ID: `web-${n}`, Address: '127.0.0.1', Port: port });
    if (n > 0) await curl(`deregister/web-${n - 1}`);
    await eventually(async () => {
      requireRunning();
      const ids = (await prometheus.targets())?.map((each) => each.discoveredLabels.__meta_consul_service_id);
      return ids?.join() === `web-${n}`;
    }, `Prometheus to discover web-${n}`);
  }
}

function requireRunning(): void {
  const dead = members.find((member) => !member.isRunning());
  if (dead !== undefined) throw new AbortPolling(`${dead.name} has exited`);
}

function measureMb({ name, process }: Member): Promise<number> {
  retainedMb.delete(name);
  process.kill('SIGUSR2');
  return eventually(() => {
    requireRunning();
    return retainedMb.get(name);
  }, `${name} to report its memory`);
}
