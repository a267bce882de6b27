/** The write load of the Raft benchmarks, on three servers of Proconsul or Consul or on the minimal program that stands in for them. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
import { startProcess } from '../../launch/process.ts';
import { freePorts } from '../../launch/programs.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { httpRequestBytes, type LoadResult, runHttpLoad } from '../harness/http-load.ts';

/** Each of 1,000 keys alternates between two values, because Proconsul and Consul skip a put that changes nothing. */
export const PUTS = ['x', 'y'].flatMap((fill) =>
  Array.from({ length: 1000 }, (_, n) => ({ key: `bench/${n}`, value: Buffer.alloc(128, fill) })),
);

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
): Promise<LocalCluster> {
  const settings = { limits: { http_max_conns_per_client: 10_000 }, ...extra };
  return cleanup.use(await startCluster({ consul, servers: 3, hasGateway: false, settings }));
}

export async function putsAtLeader(pool: LocalCluster): Promise<PutTarget> {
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
