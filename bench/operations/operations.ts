/**
 * The time that one caller waits for each operation of the HTTP API, for DNS and for commands: at an agent, through a
 * gateway and at Consul. Each product has one server with default-deny ACLs. A write precedes each read, so that no cache answers it.
 *
 * npm run bench -- operations [--consul PROGRAM] [--size small|large]… [--only REGEXP] [--samples 15] [--gzip] [--cpu]
 *
 * The large data set has 20,000 instances on 2,000 nodes, 30,000 keys, 1,000 tokens and 500 services at the agent; the
 * small one is a hundredth of that. Figures are medians of alternating samples. `--gzip` accepts compressed responses,
 * as Go's client does. `--cpu` reports the CPU time of the servers instead, which other work on the machine disturbs less.
 */

import { writeFileSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '../../shared/errors.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { preciseCpuUs } from '../harness/process-usage.ts';

import { median } from '../harness/workloads.ts';
import { casesOf, WRITES } from './cases.ts';
import { type Route, startRoutes } from './subject.ts';

interface Row {
  readonly title: string;
  readonly kind: 'read' | 'write' | 'command';
  readonly isInConsul: boolean;
  /** @returns the part that is timed */
  readonly prepare: (route: Route, n: number) => Promise<() => Promise<void>>;
}

const SHARES: Readonly<Record<string, number>> = { small: 0.01, large: 1 };
const WARM_UP_SAMPLES = 5;
/** A slow row ends after this time, once it has three samples. */
const ROW_MS = 3000;
/** The start of Node. */
const COMMAND_ALLOWANCE_MS = 25;

const DNS_QUESTIONS = [
  ['A', 1, 'service-0.service.consul'],
  ['SRV', 33, 'service-0.service.consul'],
  ['A', 1, 'v1.service-0.service.consul'],
  ['A', 1, 'host-0.node.consul'],
  ['A', 1, 'query-0.query.consul'],
  ['PTR', 12, '10.0.1.10.in-addr.arpa'],
] as const;

const COMMANDS = [
  'members',
  'info',
  'catalog nodes',
  'catalog services -tags',
  'catalog nodes -service service-0',
  'kv get app/team-0/key-0',
  'kv put other 1',
  'kv get -recurse app/',
  'kv get -keys app/',
  'kv export app/',
  'kv import @KEYS',
  'services register -name other -address 127.0.0.9 -port 80',
  'acl token list',
  'acl policy list',
  'operator raft list-peers',
  'intention list',
  'snapshot save backup.snap',
];

const flags = parseFlags({
  consul: { type: 'string' },
  size: { type: 'string', multiple: true, default: Object.keys(SHARES) },
  only: { type: 'string', default: '' },
  samples: { type: 'string', default: '15' },
  gzip: { type: 'boolean', default: false },
  cpu: { type: 'boolean', default: false },
});
if (!flags.size.every((size) => size in SHARES)) exitWithUsageError('--size must be small or large');

await using folder = await mkdtempDisposable(join(tmpdir(), 'proconsul-'));
const keysFile = join(folder.path, 'keys.json');
const imported = Array.from({ length: 1000 }, (_, n) => ({
  key: `imported/${n}`,
  flags: 0,
  value: btoa(`${n}`),
}));
writeFileSync(keysFile, JSON.stringify(imported));

// Writes come last, because they add to the data.
const rows = [...httpRows(), ...dnsRows(), ...commandRows()]
  .filter(({ title }) => new RegExp(flags.only).test(title))
  .sort((a, b) => Number(a.kind === 'write') - Number(b.kind === 'write'));
let nextSample = 1;

for (const size of flags.size) {
  await using cleanup = new AsyncDisposableStack();
  const products = flags.consul === undefined ? [undefined] : [flags.consul, undefined];
  const routes: Route[] = [];
  for (const consul of products) routes.push(...(await startRoutes(consul, SHARES[size] ?? 1, cleanup)));
  printRow(`\n${size} data set, ms`, [...routes.map(({ name }) => name), flags.consul ? 'Ratio' : '']);
  const missed: string[] = [];
  for (const row of rows) {
    const times = await measure(row, routes);
    const [consul, agent] = ['Consul', 'Agent'].map((name) => times.get(name) ?? Number.NaN) as [
      number,
      number,
    ];
    const isMissed = agent > aimMs(row, consul);
    if (isMissed) missed.push(row.title);
    const cells = routes.map(({ name }) => times.get(name)?.toFixed(1) ?? '');
    printRow(row.title, [
      ...cells,
      agent / consul > 0 ? `${(agent / consul).toFixed(2)}×` : '',
      isMissed ? '*' : '',
    ]);
  }
  if (flags.consul)
    console.log(
      `* ${missed.length} of ${rows.length} rows miss the aim: above 2 ms no slower than Consul, and half of its time for reads above 10 ms`,
    );
}

function aimMs({ kind }: Row, consulMs: number): number {
  if (kind === 'command') return consulMs + COMMAND_ALLOWANCE_MS;
  return kind === 'read' && consulMs > 10 ? consulMs / 2 : Math.max(2, consulMs);
}

/** @returns the median by route. A failure is reported, and one of Proconsul fails the run. */
async function measure(row: Row, routes: readonly Route[]): Promise<Map<string, number>> {
  const active = new Map(
    routes.filter(({ isConsul }) => row.isInConsul || !isConsul).map((each) => [each.name, each]),
  );
  const samples = new Map([...active.keys()].map((name): [string, number[]] => [name, []]));
  const warmUps = row.kind === 'command' ? 1 : WARM_UP_SAMPLES;
  const endMs = performance.now() + ROW_MS;
  for (
    let round = -warmUps;
    round < Number(flags.samples) && (round < 3 || performance.now() < endMs);
    round++
  )
    for (const route of round % 2 === 0 ? active.values() : [...active.values()].reverse())
      try {
        const run = await row.prepare(route, nextSample++);
        const now = () =>
          flags.cpu && row.kind !== 'command' ? preciseCpuUs(route.pids) / 1000 : performance.now();
        const startMs = now();
        await run();
        if (round >= 0) samples.get(route.name)?.push(now() - startMs);
      } catch (error) {
        console.error(`${row.title} failed at ${route.name}: ${messageOf(error)}`);
        if (!route.isConsul) process.exitCode = 1;
        active.delete(route.name);
      }
  return new Map([...active.keys()].map((name) => [name, median(samples.get(name) ?? [])]));
}

function httpRows(): Row[] {
  const headers = flags.gzip ? { 'Accept-Encoding': 'gzip' } : {};
  return Object.entries(OPERATIONS).flatMap(([name, { method, origin, path }]) => {
    const group = /^[a-z]+/.exec(name)?.[0] ?? '';
    const isRead = method === 'GET';
    return casesOf(name).map(({ note, prepare, query }) => ({
      title: `${method} ${path.replace('/v1/', '')}${query ? `?${decodeURIComponent(query)}` : ''}${note ? `, ${note}` : ''}`,
      kind: isRead ? 'read' : 'write',
      isInConsul: origin === undefined,
      async prepare({ call, http, managementToken, names, token }, n) {
        const sample = { call, n, names };
        if (isRead && prepare === undefined) await WRITES[group]?.(sample);
        const request = await prepare?.(sample);
        const target = path.replace(
          /\{(\w+)\}/g,
          (_, key: string) => request?.names?.[key] ?? names[key] ?? '',
        );
        const body = request?.body === undefined ? undefined : JSON.stringify(request.body);
        const secret = request?.token ?? (/^(acl|snapshot|queryList)/.test(name) ? managementToken : token);
        return () => http(method, query ? `${target}?${query}` : target, secret, body, headers);
      },
    }));
  });
}

function dnsRows(): Row[] {
  return DNS_QUESTIONS.map(([label, type, name]) => ({
    title: `DNS ${label} ${name}`,
    kind: 'read',
    isInConsul: true,
    async prepare({ call, dns, names }, n) {
      await WRITES.catalog?.({ call, n, names });
      return () => dns(name, type);
    },
  }));
}

function commandRows(): Row[] {
  return COMMANDS.map((command) => ({
    title: `CLI ${command.replace('@KEYS', 'of 1,000 keys')}`,
    kind: 'command',
    isInConsul: true,
    async prepare({ call, cli, managementToken, names, token }, n) {
      for (const group of ['catalog', 'kv']) await WRITES[group]?.({ call, n, names });
      if (command.includes('import')) await call('kv/imported/?recurse', {}, 'DELETE');
      const args = command.split(' ').map((word) => word.replace('KEYS', keysFile));
      return () => cli(args, /^(acl|snapshot)/.test(command) ? managementToken : token);
    },
  }));
}

function printRow(title: string, cells: readonly string[]): void {
  console.log((title.slice(0, 68).padEnd(68) + cells.map((cell) => cell.padStart(9)).join('')).trimEnd());
}
