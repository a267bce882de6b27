/** Starts three durable servers of Proconsul or Consul with the same flags, or the minimal program that stands in for them. */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  AGENT_PROGRAM,
  fetchJson,
  freePorts,
  type LocalAgentProcess,
  portFlags,
  waitUntilReady,
} from '../launch/pool.ts';
import { startProcess } from '../launch/process.ts';
import { eventually } from '../shared/testing/eventually.ts';
import { httpRequestBytes, type LoadResult, runHttpLoad } from './http-load.ts';

/** Each of 1,000 keys alternates between two values, because Proconsul and Consul skip a put that changes nothing. */
export const PUTS = ['x', 'y'].flatMap((fill) =>
  Array.from({ length: 1000 }, (_, n) => ({ key: `bench/${n}`, value: Buffer.alloc(128, fill) })),
);

export interface RaftPool {
  readonly servers: readonly LocalAgentProcess[];
  leader(): Promise<LocalAgentProcess>;
}

export interface PutTarget {
  readonly pids: readonly number[];
  /** Cycles through `PUTS`. @throws Error if a put fails */
  put(connections: number, durationMs: number): Promise<LoadResult>;
}

/**
 * @param consul the Consul binary; undefined starts Proconsul
 * @param extra further configuration keys
 */
export async function startRaftPool(
  { consul, extra }: { readonly consul?: string; readonly extra?: object },
  cleanup: AsyncDisposableStack,
): Promise<RaftPool> {
  const folder = mkdtempSync(join(tmpdir(), 'proconsul-bench-raft-'));
  cleanup.defer(() => rmSync(folder, { recursive: true, force: true }));
  const portsOf = await freePorts(3);
  const file = join(folder, 'settings.json');
  const settings = {
    ...(consul !== undefined && consulSettings(consul)),
    server: true,
    bootstrap_expect: 3,
    retry_join: [`127.0.0.1:${portsOf(0).serfLan}`],
    retry_interval: '1s',
    limits: { http_max_conns_per_client: 10_000 },
    ...extra,
  };
  writeFileSync(file, JSON.stringify(settings));
  const servers = [0, 1, 2].map((index) => {
    const name = `server${index + 1}`;
    const ports = portsOf(index);
    const dataDir = join(folder, name);
    const args = [
      'agent',
      `-config-file=${file}`,
      `-node=${name}`,
      `-data-dir=${dataDir}`,
      ...portFlags(ports),
    ];
    const start = () =>
      startProcess(
        consul === undefined ? { name, args: [AGENT_PROGRAM, ...args] } : { name, program: consul, args },
      );
    const server: LocalAgentProcess = {
      name,
      role: 'server',
      ports,
      url: `http://127.0.0.1:${ports.http}`,
      dataDir,
      process: start(),
      restart() {
        server.process = start();
      },
    };
    cleanup.defer(() => server.process.stop('SIGKILL'));
    return server;
  });
  await waitUntilReady({ agents: servers, gateway: undefined, stop: () => cleanup.disposeAsync() });
  const leader = () =>
    eventually(async () => {
      const address = await fetchJson<string>(`${servers[0]?.url}/v1/status/leader`);
      return servers.find(({ ports }) => address?.endsWith(`:${ports.server}`));
    }, 'a leader');
  return { servers, leader };
}

export async function putsAtLeader(pool: RaftPool): Promise<PutTarget> {
  const pids = pool.servers.map((server) => server.process.pid);
  return httpPuts(new URL((await pool.leader()).url), pids);
}

/** Starts the three processes of `raft-floor.ts`. */
export async function startFloor(cleanup: AsyncDisposableStack): Promise<PutTarget> {
  const folder = mkdtempSync(join(tmpdir(), 'proconsul-bench-floor-'));
  cleanup.defer(() => rmSync(folder, { recursive: true, force: true }));
  const portsOf = await freePorts(3);
  const start = async (...indexes: number[]) => {
    const name = `floor${indexes[0]}`;
    const ports = indexes.map((index) => String(portsOf(index).http));
    const child = startProcess({
      name,
      args: [join(import.meta.dirname, 'raft-floor.ts'), join(folder, name), ...ports],
    });
    cleanup.defer(() => child.stop('SIGKILL'));
    await eventually(() => child.output().includes('listening'), `${name} to listen`);
    return child.pid;
  };
  const pids = [await start(1), await start(2), await start(0, 1, 2)];
  return httpPuts(new URL(`http://127.0.0.1:${portsOf(0).http}`), pids);
}

function httpPuts(url: URL, pids: readonly number[]): PutTarget {
  const requests = PUTS.map(({ key, value }) => httpRequestBytes('PUT', url, `/v1/kv/${key}`, value));
  const request = (n: number) => requests[n % requests.length] as Buffer;
  return {
    pids,
    put: (connections, durationMs) => runHttpLoad({ url, connections, durationMs, request }),
  };
}

/** The settings with which several Consul agents run on one machine without contacting another. */
export function consulSettings(program: string): object {
  const version = execFileSync(program, ['version'], { encoding: 'utf8' });
  const minor = Number(/^Consul v?1\.(\d+)/.exec(version)?.[1] ?? Number.POSITIVE_INFINITY);
  // Since 1.14 all servers default to the same gRPC port. Earlier releases reject the setting.
  return { disable_update_check: true, ...(minor >= 14 && { ports: { grpc_tls: -1 } }) };
}
