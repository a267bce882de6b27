/**
 * The gateway's CPU time per request, with default-deny ACLs, without TLS, in one process and over 64 connections. Each
 * build has a cluster of three servers and two client agents. Linux only.
 *
 * npm run bench:gateway -- [--baseline 0.4.0] [--only ROW] [--rounds 5] [--seconds 5] [--generator node]
 *
 * The load comes from wrk, or with `--generator node` from `http-load.ts`.
 */

import { parseArgs } from 'node:util';
import { baselineBuild, type ReleaseBuild } from '../test/releases.ts';
import { httpRequestBytes, runHttpLoad } from './http-load.ts';
import { cpuUs } from './process-usage.ts';
import { HEALTH_PATHS, KEY_PATHS, populate } from './registry-workload.ts';
import { alternate, printRounds, type Sample } from './rounds.ts';
import { createToken, startAclCluster } from './targets-cluster.ts';
import { randomIndex, VALUE, withNewValue } from './workloads.ts';
import { runWrk, type WrkResult } from './wrk.ts';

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
    seconds: { type: 'string', default: '5' },
    generator: { type: 'string', default: 'wrk' },
  },
});
if (!flags.only.every((name) => ROWS.some((row) => row === name)))
  throw new Error(`--only must be one of ${ROWS.join(', ')}`);
if (!['wrk', 'node'].includes(flags.generator)) throw new Error('--generator must be wrk or node');

{
  await using cleanup = new AsyncDisposableStack();
  const subjects = new Map([['Proconsul', await start(undefined, cleanup)]]);
  if (flags.baseline !== undefined)
    subjects.set(flags.baseline, await start(baselineBuild(flags.baseline), cleanup));
  for (const row of ROWS.filter((each) => flags.only.includes(each))) {
    for (const subject of subjects.values())
      for (let sent = 0; sent < WARM_UP_REQUESTS; ) sent += (await send(subject, row, 2)).requests;
    printRounds(row, await alternate(subjects, Number(flags.rounds), (each) => measure(each, row)));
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

async function measure(subject: Subject, row: Row): Promise<Sample> {
  const startUs = cpuUs([subject.pid]);
  const { perSecond, requests, generatorUs } = await send(subject, row, Number(flags.seconds));
  return {
    'requests per second': perSecond,
    "the gateway's CPU time per request, µs": (cpuUs([subject.pid]) - startUs) / requests,
    "the load generator's CPU time per request, µs": generatorUs / requests,
  };
}

async function send({ url, requests: all }: Subject, row: Row, seconds: number): Promise<WrkResult> {
  const requests = all[row];
  const hasNewValues = row === 'kv-put';
  if (flags.generator === 'wrk')
    return runWrk({ url, connections: CONNECTIONS, seconds, requests, hasNewValues });
  const pick = (n: number) => requests[randomIndex(n) % requests.length] as Buffer;
  const request = hasNewValues ? (n: number) => withNewValue(pick(n)) : pick;
  const before = process.cpuUsage();
  const result = await runHttpLoad({ url, connections: CONNECTIONS, durationMs: seconds * 1000, request });
  const { user, system } = process.cpuUsage(before);
  return { ...result, generatorUs: user + system };
}
