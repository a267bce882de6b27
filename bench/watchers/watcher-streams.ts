/**
 * Measures change streams on a small and a large service of one secured cluster: the time from sending a status change
 * until each stream has received it. The services take turns. A change that a stream misses fails the run.
 */

import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../shared/testing/eventually.ts';
import type { ReleaseBuild } from '../../test/releases.ts';
import { httpRequestBytes, runHttpLoad } from '../harness/http-load.ts';
import { cpuUs } from '../harness/process-usage.ts';
import { call, createToken, startTargetsCluster } from '../harness/targets-cluster.ts';

const SIZES = [10, 17_000];
const NODES = 1000;
const STREAMS = 20;
const CHANGES_PER_SECOND = 10;
const CHANGES_PER_ROUND = 50;
const RULES = `service_prefix "" { policy = "write" }
node_prefix "" { policy = "write" }`;

/** @param release an earlier release to measure instead of this build */
export async function measureStreams(rounds: number, release: ReleaseBuild | undefined): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const options = { consul: undefined, release, isSecured: true, maxConnections: 1000 };
  const cluster = await startTargetsCluster(options, cleanup);
  const [url] = cluster.urls;
  if (url === undefined) throw new Error('the cluster has no gateway');
  const token = await createToken(cluster, 'streams', RULES);
  const sentMs: number[] = [];
  const services = SIZES.map((size) => ({ size, latenciesMs: [] as number[], cpuUs: 0 }));
  for (const { size, latenciesMs } of services) {
    const body = (n: number) => Buffer.from(JSON.stringify(instance(size, n)));
    const request = (n: number) => httpRequestBytes('PUT', url, '/v1/catalog/register', body(n), token);
    await runHttpLoad({ url, connections: 32, requests: size, request });
    const received = (change: number) => latenciesMs.push(performance.now() - (sentMs[change] ?? Number.NaN));
    for (let i = 0; i < STREAMS; i++)
      await openStream(new URL(`/v1/watch?health=of-${size}`, url), token, received, cleanup);
  }
  const runRound = async ({ size, latenciesMs }: (typeof services)[number]) => {
    const expected = latenciesMs.length + CHANGES_PER_ROUND * STREAMS;
    const changes = Array.from({ length: CHANGES_PER_ROUND }, async (_, i) => {
      await sleep((i * 1000) / CHANGES_PER_SECOND);
      const change = sentMs.push(performance.now()) - 1;
      const { Node, Check } = instance(size, (change * 7919) % size);
      const changed = {
        ...Check,
        Status: change % 3 === 0 ? 'passing' : 'critical',
        Output: `change ${change}`,
      };
      await call(cluster, 'catalog/register', { Node, SkipNodeUpdate: true, Check: changed });
    });
    await Promise.all(changes);
    await eventually(() => latenciesMs.length === expected, 'all streams to receive all changes');
  };
  for (const service of services) {
    await runRound(service);
    // The first round only warms up.
    service.latenciesMs.length = 0;
  }
  for (let round = 0; round < rounds; round++)
    for (const service of round % 2 === 0 ? services : services.toReversed()) {
      const startUs = cpuUs(cluster.pids);
      await runRound(service);
      service.cpuUs += cpuUs(cluster.pids) - startUs;
    }
  let firstP99: number | undefined;
  for (const service of services) {
    const sorted = service.latenciesMs.toSorted((a, b) => a - b);
    const at = (q: number) => sorted[Math.floor(sorted.length * q)] ?? Number.NaN;
    firstP99 ??= at(0.99);
    const cpuMs = service.cpuUs / 1000 / rounds / CHANGES_PER_ROUND;
    console.log(
      `${STREAMS} streams, ${service.size} instances: p50 ${at(0.5).toFixed(1)} ms, p99 ${at(0.99).toFixed(1)} ms (${(at(0.99) / firstP99).toFixed(2)}×); ${cpuMs.toFixed(1)} ms of CPU per change`,
    );
  }
}

function instance(size: number, n: number) {
  const node = n % NODES;
  const ID = `of-${size}-${n}`;
  return {
    Node: `host-${node}`,
    Address: `10.0.${node >> 8}.${node & 255}`,
    Service: { ID, Service: `of-${size}`, Port: 10_000 + n },
    Check: { Name: 'alive', CheckID: `service:${ID}`, ServiceID: ID, Status: 'passing' },
  };
}

/** Resolves once the snapshot has arrived. */
async function openStream(
  url: URL,
  token: string,
  received: (change: number) => void,
  cleanup: AsyncDisposableStack,
): Promise<void> {
  const request = get(url, { headers: { 'X-Consul-Token': token }, agent: false });
  cleanup.defer(() => void request.destroy());
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  if (response.statusCode !== 200) throw new Error(`${url}: status ${response.statusCode}`);
  const snapshot = Promise.withResolvers<void>();
  let line = '';
  response.setEncoding('utf8').on('error', snapshot.reject);
  response.on('data', (text: string) => {
    for (const [i, part] of text.split('\n').entries()) {
      if (i > 0 && line.startsWith('data: ')) {
        const change = /"Output":"change (\d+)"/.exec(line)?.[1];
        if (change === undefined) snapshot.resolve();
        else received(Number(change));
      }
      line = i === 0 ? line + part : part;
    }
  });
  await snapshot.promise;
}
