/** Times scrapes of health metrics for the targets benchmark, from a gateway or from consul_exporter. */

import { setTimeout as sleep } from 'node:timers/promises';
import { startProcess } from '../../launch/process.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import type { Reachable } from '../harness/targets-cluster.ts';
import { median } from '../harness/workloads.ts';

interface ScrapeOptions {
  readonly cluster: Reachable;
  /** Undefined scrapes the gateway. */
  readonly exporterProgram: string | undefined;
  readonly targets: number;
  readonly token: string;
}

const ROUNDS = 5;
/** Prometheus's usual interval, which also lets the gateway's view catch up with a change. */
const INTERVAL_MS = 15_000;

/** @returns the time of the first scrape, and the medians of later ones */
export async function measureScrapes(
  options: ScrapeOptions,
  cleanup: AsyncDisposableStack,
): Promise<Map<string, number>> {
  const { cluster, exporterProgram, targets, token } = options;
  const url =
    exporterProgram === undefined
      ? new URL('/v1/prometheus/health', cluster.urls[0])
      : await startExporter(exporterProgram, options, cleanup);
  /** @throws Error unless the response has every instance */
  const scrapeMs = async (added: number): Promise<number> => {
    const startMs = performance.now();
    const response = await fetch(url, {
      headers: { 'X-Consul-Token': token, 'Accept-Encoding': 'identity' },
    });
    const bytes = await response.arrayBuffer();
    const tookMs = performance.now() - startMs;
    const found = new TextDecoder()
      .decode(bytes)
      .match(/^consul_catalog_service_node_healthy.*"host-/gm)?.length;
    if (found !== targets + added)
      throw new Error(`a scrape returned ${found} of ${targets + added} instances`);
    return tookMs;
  };

  const firstMs = await scrapeMs(0);
  const unchanged: number[] = [];
  const changed: number[] = [];
  for (let round = 1; round <= ROUNDS; round++) {
    await addInstance(cluster, round);
    for (const times of [changed, unchanged]) {
      await sleep(INTERVAL_MS);
      times.push(await scrapeMs(round));
    }
  }
  return new Map([
    ['first scrape, ms', firstMs],
    ['scrape after a change, ms', median(changed)],
    ['scrape without a change, ms', median(unchanged)],
  ]);
}

/** The exporter reads from a server. With its defaults, it opens a connection per service and times out after 500 ms. */
async function startExporter(
  program: string,
  { cluster, token }: ScrapeOptions,
  cleanup: AsyncDisposableStack,
): Promise<URL> {
  const [port] = await freePorts(1);
  const args = [
    `--consul.server=${cluster.servers[0]?.url}`,
    `--web.listen-address=127.0.0.1:${port}`,
    '--consul.timeout=60s',
    '--consul.request-limit=32',
  ];
  const exporter = startProcess({ name: 'exporter', program, args, env: { CONSUL_HTTP_TOKEN: token } });
  cleanup.defer(() => exporter.stop('SIGKILL'));
  await eventually(async () => (await fetch(`http://127.0.0.1:${port}/`)).ok, 'the exporter');
  return new URL(`http://127.0.0.1:${port}/metrics`);
}

async function addInstance({ headers = {}, urls }: Reachable, n: number): Promise<void> {
  const response = await fetch(new URL('/v1/catalog/register', urls[0]), {
    method: 'PUT',
    headers,
    body: JSON.stringify({ Node: 'external', Address: '192.0.2.1', Service: { Service: `host-added-${n}` } }),
  });
  if (!response.ok) throw new Error(`registration failed: ${await response.text()}`);
}
