/**
 * Compares `proconsul apply` of a CSV file with 16 parallel loops that register the same services. Every run gets
 * a new server and gateway. The time of `apply` includes process startup, parsing and planning.
 *
 * npm run bench:apply -- [--rows 1000,10000] [--rounds 3]
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { Client, interceptors } from 'undici';
import { AGENT_PROGRAM, fetchJson, freePorts, startPool, waitUntilReady } from '../launch/pool.ts';
import type { ServiceDefinition } from '../shared/model/definitions.ts';
import { writeCsv } from '../shared/targets/csv.ts';

const { values: flags } = parseArgs({
  options: { rows: { type: 'string', default: '1000,10000' }, rounds: { type: 'string', default: '3' } },
});
const LOOPS = 16;
const REPORT_RSS =
  'data:text/javascript,process.on("exit",()=>console.error("rss",process.resourceUsage().maxRSS))';

interface Measurement {
  readonly ms: number;
  readonly peakMib: number;
}

const print = (...cells: string[]): void => console.log(cells.map((cell) => cell.padStart(14)).join(''));
const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

print('rows', 'loops ms', 'apply ms', 'apply/loops', 'apply ms/row', 'CLI peak MiB');
for (const count of flags.rows.split(',').map(Number)) {
  const services = Array.from({ length: count }, (_, i) => service(i));
  const loops: number[] = [];
  const applies: Measurement[] = [];
  for (let round = 0; round < Number(flags.rounds); round++) {
    loops.push(await onNewCluster(count, (url) => registerInLoops(url, services)));
    applies.push(await onNewCluster(count, (url, folder) => apply(url, folder, services)));
  }
  const [loopsMs, applyMs] = [median(loops), median(applies.map(({ ms }) => ms))];
  const peakMib = median(applies.map((each) => each.peakMib));
  print(
    String(count),
    loopsMs.toFixed(0),
    applyMs.toFixed(0),
    (applyMs / loopsMs).toFixed(2),
    (applyMs / count).toFixed(2),
    peakMib.toFixed(0),
  );
}

function service(i: number): ServiceDefinition {
  const Meta = { team: `team-${i % 20}`, rack: String(i % 100) };
  return {
    ID: `node-${i}`,
    Name: 'node',
    Address: `127.1.${i >> 8}.${i & 255}`,
    Port: 9100,
    Tags: ['metrics'],
    Meta,
  };
}

async function onNewCluster<T>(count: number, run: (url: string, folder: string) => Promise<T>): Promise<T> {
  const dataRoot = mkdtempSync(join(tmpdir(), 'proconsul-bench-'));
  const portsOf = await freePorts(2);
  const pool = startPool({ servers: 1, clients: 0, dataRoot, portsOf, gatewayPort: portsOf(1).http });
  try {
    await waitUntilReady(pool);
    const url = pool.gateway?.url ?? '';
    const result = await run(url, dataRoot);
    const registered = (await fetchJson<unknown[]>(`${url}/v1/catalog/service/node`))?.length;
    if (registered !== count) throw new Error(`${registered} of ${count} services were registered`);
    return result;
  } finally {
    await pool.stop();
    rmSync(dataRoot, { recursive: true, force: true });
  }
}

/** Each loop has a persistent connection. @returns the elapsed milliseconds */
async function registerInLoops(url: string, services: readonly ServiceDefinition[]): Promise<number> {
  const bodies = services.map((each) => JSON.stringify(each)).values();
  const loop = async (): Promise<void> => {
    const client = new Client(url).compose(interceptors.responseError());
    for (const body of bodies)
      await (await client.request({ method: 'PUT', path: '/v1/agent/service/register', body })).body.dump();
    await client.close();
  };
  const startMs = performance.now();
  await Promise.all(Array.from({ length: LOOPS }, loop));
  return performance.now() - startMs;
}

async function apply(
  url: string,
  folder: string,
  services: readonly ServiceDefinition[],
): Promise<Measurement> {
  const file = join(folder, 'targets.csv');
  writeFileSync(file, writeCsv(services));
  const args = [
    '--import',
    REPORT_RSS,
    AGENT_PROGRAM,
    'apply',
    `-http-addr=${url}`,
    `-f=${file}`,
    '-owner=bench',
    '-yes',
  ];
  const startMs = performance.now();
  const { stderr } = await promisify(execFile)(process.execPath, args, { maxBuffer: 64 * 1024 * 1024 });
  return { ms: performance.now() - startMs, peakMib: Number(/rss (\d+)/.exec(stderr)?.[1]) / 1024 };
}
