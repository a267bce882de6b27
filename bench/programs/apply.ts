/**
 * Compares `proconsul apply` of a CSV file with 16 parallel loops that register the same services. Every run gets
 * a new server and gateway. The time of `apply` includes process startup, parsing and planning.
 *
 * Then measures planning 50,000 entries and refusing oversized files, with the CPU time of the CLI.
 *
 * npm run bench:apply -- [--rows 1000,10000] [--rounds 3] [--only writes|plans]
 */

import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { dump } from 'js-yaml';
import { Client, interceptors } from 'undici';
import { startCluster } from '../../launch/local-cluster.ts';
import { AGENT_PROGRAM, fetchJson } from '../../launch/programs.ts';
import { writeCsv } from '../../shared/apply/tables/csv.ts';
import { workbookOf } from '../../shared/apply/testing/workbook.ts';
import { fileForm } from '../../shared/instances/canonical-definition.ts';
import type { ServiceDefinition } from '../../shared/model/definitions.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { median } from '../harness/workloads.ts';

const flags = parseFlags({
  rows: { type: 'string', default: '1000,10000' },
  rounds: { type: 'string', default: '3' },
  only: { type: 'string' },
});
if (![undefined, 'writes', 'plans'].includes(flags.only))
  exitWithUsageError('--only must be writes or plans');
const LOOPS = 16;
const REPORT_RSS =
  'data:text/javascript,process.on("exit",()=>console.error("rss",process.resourceUsage().maxRSS,"cpu",process.cpuUsage().user+process.cpuUsage().system))';

interface Measurement {
  readonly ms: number;
  readonly peakMib: number;
  readonly cpuMs: number;
}

const print = (...cells: string[]): void => console.log(cells.map((cell) => cell.padStart(14)).join(''));

if (flags.only !== 'plans')
  print('rows', 'loops ms', 'apply ms', 'apply/loops', 'apply ms/row', 'CLI peak MiB');
for (const count of flags.only === 'plans' ? [] : flags.rows.split(',').map(Number)) {
  const services = Array.from({ length: count }, (_, i) => service(i));
  const loops: number[] = [];
  const applies: Measurement[] = [];
  for (let round = 0; round < Number(flags.rounds); round++) {
    loops.push(await onNewCluster(count, (url) => registerInLoops(url, services)));
    applies.push(
      await onNewCluster(count, (url, folder) =>
        apply(url, join(folder, 'targets.csv'), writeCsv(services), '-yes', 0),
      ),
    );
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

if (flags.only !== 'writes') await onNewCluster(0, measurePlans);

async function measurePlans(url: string, folder: string): Promise<void> {
  const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
  const keys = (count: number): string =>
    `keys:\n${times(count, (i) => `  app/${i % 100}/key-${i}: v${i}\n`).join('')}`;
  const yaml = (count: number): string => dump({ services: times(count, (i) => fileForm(service(i))) });
  const inputs: [name: string, exitCode: number, content: () => string | Uint8Array][] = [
    ['plan.csv', 2, () => writeCsv(times(50_000, service))],
    ['plan-keys.yml', 2, () => keys(50_000)],
    ['plan.yml', 2, () => yaml(50_000)],
    ['over.csv', 1, () => `name,address\n${'node,10.0.0.1\n'.repeat(1_000_000)}`],
    [
      'over.yml',
      1,
      () => `services:\n${'- name: node\n  address: 10.0.0.1\n  port: 9100\n'.repeat(300_000)}`,
    ],
    ['over-keys.yml', 1, () => keys(500_000)],
    [
      'over.json',
      1,
      () => JSON.stringify(times(50, () => ({ targets: times(10_000, (i) => `host-${i}:9100`) }))),
    ],
    ['over.hcl', 1, () => 'service {\n  name = "node"\n  port = 9100\n}\n'.repeat(300_000)],
    ['over.xlsx', 1, () => workbookOf(times(70_000, (i) => ['node', `host-${i}`, 9100]))],
  ];
  print('input', 'ms', 'CLI CPU ms', 'CLI peak MiB');
  for (const [name, exitCode, content] of inputs) {
    const { ms, cpuMs, peakMib } = await apply(url, join(folder, name), content(), '-check', exitCode);
    print(name, ms.toFixed(0), cpuMs.toFixed(0), peakMib.toFixed(0));
  }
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
  const pool = await startCluster({ servers: 1 });
  try {
    const url = pool.firstGateway.url;
    const result = await run(url, pool.folder);
    const registered = (await fetchJson<unknown[]>(`${url}/v1/catalog/service/node`))?.length;
    if (registered !== count) throw new Error(`${registered} of ${count} services were registered`);
    return result;
  } finally {
    await pool.stop();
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
  file: string,
  content: string | Uint8Array,
  mode: string,
  exitCode: number,
): Promise<Measurement> {
  writeFileSync(file, content);
  const args = [
    '--import',
    REPORT_RSS,
    AGENT_PROGRAM,
    'apply',
    `-http-addr=${url}`,
    `-f=${file}`,
    '-owner=bench',
    mode,
  ];
  const startMs = performance.now();
  const { stderr, code = 0 } = await promisify(execFile)(process.execPath, args, {
    maxBuffer: 64 * 1024 * 1024,
  }).catch((error) => error);
  if (code !== exitCode || (code === 1 && !stderr.includes('limit')))
    throw new Error(`apply exited with ${code}: ${stderr}`);
  const [, rss, cpu] = /rss (\d+) cpu (\d+)/.exec(stderr) ?? [];
  return { ms: performance.now() - startMs, peakMib: Number(rss) / 1024, cpuMs: Number(cpu) / 1000 };
}
