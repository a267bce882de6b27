/**
 * The fuzz target: a default-deny server, a client agent and a gateway, with a gossip key and a small heap.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { startCluster } from '../../launch/local-cluster.ts';
import type { LocalProcess } from '../../launch/process.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';
import { deadline } from '../timing.ts';
import type { RpcTarget } from './rpc-inputs.ts';
import { IDS } from './values.ts';

const TOKEN = '5ec7e700-0000-0000-0000-000000000000';
export const GOSSIP_KEY = Buffer.alloc(32, 7);
/** The heap limit of each process. */
export const MAX_MB = 400;
/** Matches the messages of unintended exceptions. */
export const UNEXPECTED =
  /TypeError|RangeError|ReferenceError|SyntaxError|AssertionError|Cannot (?:read|set|convert|mix|destructure)|is not (?:a function|iterable|defined|an object|a constructor)|Maximum call stack|Invalid (?:array|string|typed array) length|out of (?:range|memory|bounds)|ERR_[A-Z_]+|Unhandled|uncaught|internal error|must stop/;

/** Objects created up front, because random requests would almost never hit an existing ID. */
const OBJECTS: readonly (readonly [method: string, path: string, body: object])[] = [
  ['PUT', 'session/create', { Behavior: 'delete' }],
  ['PUT', 'acl/policy', { Name: 'web', Rules: 'key_prefix "" { policy = "write" }' }],
  ['PUT', 'acl/role', { Name: 'web', Policies: [{ Name: 'web' }] }],
  ['POST', 'query', { Name: 'web', Service: { Service: 'consul' } }],
  ['POST', 'connect/intentions', { SourceName: 'web', DestinationName: 'db', Action: 'allow' }],
];

/** Every network except loopback: a random service address may reach a check or a recheck. */
export const OTHER_HOSTS = [
  ...['0.0.0.0/2', '64.0.0.0/3', '96.0.0.0/4', '112.0.0.0/5', '120.0.0.0/6', '124.0.0.0/7', '126.0.0.0/8'],
  ...['128.0.0.0/1', '2000::/3', '8000::/1'],
];

const MEMORY = { NODE_OPTIONS: `--max-old-space-size=${MAX_MB}` };

export interface Target extends RpcTarget {
  readonly http: readonly number[];
  readonly gossip: readonly number[];
  readonly dns: readonly number[];
  readonly gateway: string;
  readonly processes: readonly LocalProcess[];
  /** Returns the unexpected errors logged since the last call. */
  loggedErrors(): readonly string[];
  /** Resolves when all processes respond. Rejects if one has exited or hangs. */
  alive(): Promise<void>;
  stop(): Promise<void>;
}

export async function startTarget(): Promise<Target> {
  const loggedErrors: string[] = [];
  const acl = `disable_coordinates = true acl { enabled = true, default_policy = "deny", tokens { initial_management = "${TOKEN}", agent = "${TOKEN}" } }`;
  const pool = await startCluster({
    servers: 1,
    clients: 1,
    token: TOKEN,
    flagsOf: () => [
      `-encrypt=${GOSSIP_KEY.toString('base64')}`,
      `-hcl=${acl}`,
      `-hcl=check_denied_networks = ${JSON.stringify(OTHER_HOSTS)}`,
    ],
    env: MEMORY,
    gatewayEnv: { GATEWAY_TOKEN: TOKEN },
    onOutput(name, text) {
      const lines = text.split('\n').filter((line) => UNEXPECTED.test(line));
      loggedErrors.push(...lines.map((line) => `${name}: ${line}`));
    },
  });
  const processes = pool.processes();
  const urls = [...pool.agents, pool.firstGateway].map(({ url }) => url);
  const request = (url: string, init: RequestInit = {}) =>
    fetch(url, { ...init, headers: { 'X-Consul-Token': TOKEN }, signal: deadline(20_000) });
  const [server] = pool.agents;
  const target = {
    token: TOKEN,
    gossipKey: GOSSIP_KEY,
    port: server?.ports.server ?? 0,
    http: urls.map((url) => Number(new URL(url).port)),
    gossip: [server?.ports.serfLan ?? 0, server?.ports.serfWan ?? 0, pool.agents[1]?.ports.serfLan ?? 0],
    dns: pool.agents.map(({ ports }) => ports.dns),
    gateway: pool.firstGateway.url,
    processes,
    loggedErrors: () => loggedErrors.splice(0),
    alive: async () => {
      for (const url of urls)
        await eventually(async () => {
          const ended = processes.find((each) => !each.isRunning());
          if (ended !== undefined)
            throw new AbortPolling(
              `${ended.name} ended (${JSON.stringify(await ended.exited)}):\n${ended.output().slice(-3000)}`,
            );
          const nodes = await (await request(`${url}/v1/catalog/nodes`)).json();
          return Array.isArray(nodes) && nodes.length >= 1;
        }, `a response from ${url}`);
    },
    stop: () => pool.stop(),
  };
  try {
    for (const [method, path, body] of OBJECTS) {
      const response = await request(`${urls[0]}/v1/${path}`, { method, body: JSON.stringify(body) });
      IDS.push(((await response.json()) as { readonly ID: string }).ID);
    }
    const serverId = readFileSync(join(server?.dataDir ?? '', 'node-id'), 'utf8').trim();
    const archive = Buffer.from(await (await request(`${urls[0]}/v1/snapshot`)).arrayBuffer());
    return { ...target, serverId, archive };
  } catch (error) {
    await target.stop();
    throw error;
  }
}

/**
 * The main thread's user CPU time, with 10 ms resolution. System time is excluded, because it includes page
 * faults under memory pressure.
 */
export function loopTimeMs({ pid }: LocalProcess): number {
  const [, fields = ''] = readFileSync(`/proc/${pid}/task/${pid}/stat`, 'utf8').split(') ');
  return 10 * Number(fields.split(' ')[11]);
}

export function residentMb({ pid }: LocalProcess): number {
  return Number(/VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
}
