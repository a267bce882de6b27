/**
 * The gateway's CPU time per request, with default-deny ACLs, without TLS, in one process and over 64 connections. Each
 * build has a cluster of three servers and two client agents. Linux only.
 *
 * npm run bench:gateway -- [--baseline 0.4.0] [--only ROW] [--rounds 5] [--seconds 3]
 */

import { parseArgs } from 'node:util';
import { baselineBuild, type ReleaseBuild } from '../test/releases.ts';
import { httpRequestBytes, runHttpLoad } from './http-load.ts';
import { cpuUs } from './process-usage.ts';
import { HEALTH_PATHS, KEY_PATHS, populate } from './registry-workload.ts';
import { alternate, printRounds, type Sample } from './rounds.ts';
import { createToken, startAclCluster } from './targets-cluster.ts';
import { randomIndex, VALUE, withNewValue } from './workloads.ts';

interface Subject {
  readonly url: URL;
  readonly pid: number;
  readonly requests: Readonly<Record<Row, readonly Buffer[]>>;
}

const ROWS = ['kv-get', 'health', 'kv-put', 'heartbeat'] as const;
type Row = (typeof ROWS)[number];

const CONNECTIONS = 64;
const TTL_SERVICES = 500;
/** V8 needs about this many requests to finish optimizing. */
const WARM_UP_REQUESTS = 40_000;

const { values: flags } = parseArgs({
  options: {
    baseline: { type: 'string' },
    only: { type: 'string', multiple: true, default: [...ROWS] },
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '3' },
  },
});
if (!flags.only.every((name) => ROWS.some((row) => row === name)))
  throw new Error(`--only must be one of ${ROWS.join(', ')}`);

{
  await using cleanup = new AsyncDisposableStack();
  const subjects = new Map([['Proconsul', await start(undefined, cleanup)]]);
  if (flags.baseline !== undefined)
    subjects.set(flags.baseline, await start(baselineBuild(flags.baseline), cleanup));
  for (const row of ROWS.filter((each) => flags.only.includes(each))) {
    for (const subject of subjects.values()) await measure(subject, row, { requests: WARM_UP_REQUESTS });
    const limit = { durationMs: Number(flags.seconds) * 1000 };
    printRounds(row, await alternate(subjects, Number(flags.rounds), (each) => measure(each, row, limit)));
  }
}

async function start(release: ReleaseBuild | undefined, cleanup: AsyncDisposableStack): Promise<Subject> {
  const site = await startAclCluster(release, cleanup);
  const url = site.urls[0] as URL;
  const { token } = await populate(site, url);
  const owner = await createToken(site, 'owner', 'service_prefix "ttl-" { policy = "write" }');
  const put = (path: string, body: Buffer, as: string) => httpRequestBytes('PUT', url, path, body, as);
  const get = (path: string) => httpRequestBytes('GET', url, path, undefined, token);
  const service = (n: number) => Buffer.from(JSON.stringify({ Name: `ttl-${n}`, Check: { TTL: '1h' } }));
  const request = (n: number) => put('/v1/agent/service/register', service(n), owner);
  await runHttpLoad({ url, connections: 16, requests: TTL_SERVICES, request });
  const requests = {
    'kv-get': KEY_PATHS.map(get),
    health: HEALTH_PATHS.map(get),
    'kv-put': KEY_PATHS.map((path) => put(path, VALUE, token)),
    heartbeat: Array.from({ length: TTL_SERVICES }, (_, n) =>
      put(`/v1/agent/check/pass/service:ttl-${n}`, Buffer.alloc(0), owner),
    ),
  };
  return { url, pid: site.gatewayPid, requests };
}

async function measure(
  { url, pid, requests }: Subject,
  row: Row,
  limit: { readonly requests: number } | { readonly durationMs: number },
): Promise<Sample> {
  const pick = (n: number) => requests[row][randomIndex(n) % requests[row].length] as Buffer;
  const request = row === 'kv-put' ? (n: number) => withNewValue(pick(n)) : pick;
  const startUs = cpuUs([pid]);
  const generator = process.cpuUsage();
  const result = await runHttpLoad({ url, connections: CONNECTIONS, request, ...limit });
  const { user, system } = process.cpuUsage(generator);
  return {
    'requests per second': result.perSecond,
    "the gateway's CPU time per request, µs": (cpuUs([pid]) - startUs) / result.requests,
    "the load generator's CPU time per request, µs": (user + system) / result.requests,
  };
}
