/** Floods a cluster with uploads, while every member has 512 MiB. */

import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { Build } from '../../../launch/member.ts';
import { pace } from '../../timing.ts';
import { createMemoryCgroup, type MemoryCgroup } from './memory-cgroup.ts';

export const LIMIT_MIB = 512;
const LIMIT_BYTES = LIMIT_MIB * 2 ** 20;
const CLIENTS = 600;
const KEYS = 8;
const VALUE = Buffer.alloc(500_000, 'x');

export interface Flood {
  /** The member that receives the uploads. */
  readonly via: 'server' | 'client' | 'gateway';
  readonly servers?: number;
  /** The number of addresses among which the clients are divided. Each is one caller. */
  readonly callers?: number;
  /** The uploads of each client. */
  readonly rounds?: number;
  /** Uses a cgroup per member, if the machine allows that. Otherwise the limit is configured as the manual says. */
  readonly isEnforced?: boolean;
  readonly isSecured?: boolean;
  /** Sends no Content-Length. */
  readonly isChunked?: boolean;
  readonly release?: Build;
}

export interface Outcome {
  /** The kernel's peak RSS by member, or Infinity if it has died. */
  readonly peakMib: Record<string, number>;
  /** The number of responses by status or error code. */
  readonly uploads: Record<string, number>;
  /** The same for another caller's small writes and reads. */
  readonly bystander: Record<string, number>;
  readonly seconds: number;
}

export async function floodWithUploads(flood: Flood): Promise<Outcome> {
  const { via, servers = 1, callers = 1, rounds = 2, isEnforced, isSecured = false, release } = flood;
  const cluster = new LocalCluster({ release });
  const cgroups: MemoryCgroup[] = [];
  const limited = (): { wrapper: string[] } => {
    const cgroup = isEnforced ? createMemoryCgroup(LIMIT_BYTES) : undefined;
    if (cgroup === undefined)
      return {
        wrapper: ['env', `NODE_OPTIONS=--max-old-space-size=${LIMIT_MIB / 2}`],
      };
    cgroups.push(cgroup);
    return { wrapper: [...cgroup.wrapper] };
  };
  try {
    const limits = {
      http_max_conns_per_client: 0,
      memory_max_bytes: LIMIT_BYTES,
      state_max_bytes: Math.floor(LIMIT_BYTES / 6),
    };
    await cluster.add({
      servers,
      clients: via === 'client' ? 1 : 0,
      hasGateway: via === 'gateway',
      isSecured,
      settings: { limits },
      gatewayEnv: { GATEWAY_MEMORY_LIMIT: `${LIMIT_BYTES}`, GATEWAY_PROCESSES: '1' },
    });
    const members = [...cluster.agents, ...cluster.gateways];
    for (const agent of cluster.agents) agent.start([], limited());
    await cluster.waitForAgents();
    for (const gateway of cluster.gateways) gateway.start([], limited());
    await cluster.waitUntilReady();
    const url = `${members.at(-1)?.url}/v1/kv`;
    const headers = { 'X-Consul-Token': cluster.token };
    const uploadHeaders = { ...headers, ...(flood.isChunked && { 'Transfer-Encoding': 'chunked' }) };
    const [uploads, bystander]: [string[], string[]] = [[], []];
    const upload = async (client: number): Promise<void> => {
      const caller = client % callers;
      const address = `127.1.${caller >> 7}.${1 + (caller % 128)}`;
      for (let round = 0; round < rounds; round++)
        uploads.push(await send(`${url}/big/${client % KEYS}`, address, uploadHeaders, VALUE));
    };
    const startMs = performance.now();
    const flooding = Promise.all(Array.from({ length: CLIENTS }, (_, client) => upload(client)));
    do {
      bystander.push(await send(`${url}/small`, '127.2.0.1', headers, Buffer.from('value')));
      bystander.push(await send(`${url}/small`, '127.2.0.1', headers));
    } while (await Promise.race([flooding.then(() => false), pace(50).then(() => true)]));
    return {
      peakMib: Object.fromEntries(members.map(({ name, process }) => [name, peakMib(process.pid)])),
      uploads: tally(uploads),
      bystander: tally(bystander),
      seconds: (performance.now() - startMs) / 1000,
    };
  } finally {
    await cluster.stop();
    for (const cgroup of cgroups) cgroup.remove();
  }
}

/** Uses a new connection. @returns the status, or the error's code */
function send(
  url: string,
  localAddress: string,
  headers: Record<string, string>,
  body?: Buffer,
): Promise<string> {
  return new Promise((resolve) => {
    request(url, { method: body ? 'PUT' : 'GET', headers, localAddress, agent: false }, (response) =>
      response.resume().on('close', () => resolve(`${response.statusCode}`)),
    )
      .on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message))
      .end(body);
  });
}

function peakMib(pid: number | undefined): number {
  try {
    return Math.ceil(Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024);
  } catch {
    // The kernel has killed it.
    return Number.POSITIVE_INFINITY;
  }
}

function tally(outcomes: readonly string[]): Record<string, number> {
  return Object.fromEntries([...Map.groupBy(outcomes, String)].map(([key, { length }]) => [key, length]));
}
