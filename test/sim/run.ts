/**
 * The simulators' command line. See `npm run sim -- --help`.
 *
 * Product code is imported dynamically, after any planted bug has been registered.
 */

import { parseArgs } from 'node:util';
import { type Finding, searchBugs } from './bug-search.ts';
import { BUGS, type Bug, bugNamed, plant } from './bugs.ts';
import { regressionSeeds } from './regression-seeds.ts';
import type { Shrunk } from './shrink.ts';
import type { WorldOptions, WorldResult } from './world/world.ts';

const HELP = `Simulates whole clusters: servers, client agents and gateways in one process, over simulated time.

  npm run sim -- --seeds N [--minutes M]   N histories from a random seed, for at most M minutes
  npm run sim -- --seed S [--seeds N]      N histories (default: 1) starting at seed S
  npm run sim -- --kept                    the regression seeds
  npm run sim -- --bug NAME [...]          with a bug planted
  npm run sim -- --bugs                    every bug, each until it is caught, as a table
  npm run sim -- --raft [...]              the faster Raft-only simulator

  --trace      print all simulated events        --logs     also print the agents' logs
  --chaos-ms   fault phase (8000 ms)             --no-shrink
`;

const { values } = parseArgs({
  options: {
    seeds: { type: 'string' },
    minutes: { type: 'string' },
    seed: { type: 'string' },
    kept: { type: 'boolean', default: false },
    bug: { type: 'string' },
    bugs: { type: 'boolean', default: false },
    raft: { type: 'boolean', default: false },
    trace: { type: 'boolean', default: false },
    logs: { type: 'boolean', default: false },
    'chaos-ms': { type: 'string' },
    'no-shrink': { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});

const MAX_SHRINK_RUNS = 120;
const MAX_SHRINK_MS = 60_000;
const PROGRESS_MS = 5000;
const TRACE_LINES = 400;
const RAFT_CHAOS_MS = 8000;

if (values.help) console.log(HELP);
else if (values.bugs) await searchBugs(BUGS, loadSimulators, search);
else await simulate();

async function simulate(): Promise<void> {
  const bug = values.bug === undefined ? undefined : bugNamed(values.bug);
  if (bug !== undefined) plant(bug);
  if (values.raft || bug?.simulator === 'raft') {
    await simulateRaft();
    return;
  }
  const { runWorld } = await import('./world/world.ts');
  const options: Partial<WorldOptions> = {
    ...(values['chaos-ms'] === undefined ? {} : { chaosMs: Number(values['chaos-ms']) }),
    ...(values.trace || values.logs ? { trace: (line: string) => console.log(line) } : {}),
    withLogs: values.logs,
  };
  const endMs = performance.now() + Number(values.minutes ?? 'Infinity') * 60_000;
  const totals = new Map<string, number>();
  let count = 0;
  let lastProgressMs = performance.now();
  for (const history of histories()) {
    if (performance.now() > endMs) break;
    const world = { ...options, ...history };
    const result = await runWorld(world).catch((error: unknown) => error as Error);
    if (result instanceof Error) {
      console.error(`seed ${world.seed}: ${result.message}`);
      if (!values['no-shrink'] && !values.trace && !values.logs) await explain(world, result.message);
      process.exit(1);
    }
    count++;
    for (const name of Object.keys(result) as (keyof WorldResult)[])
      totals.set(name, (totals.get(name) ?? 0) + result[name]);
    if (performance.now() - lastProgressMs < PROGRESS_MS) continue;
    lastProgressMs = performance.now();
    console.log(`${count} histories, seed ${world.seed}: ${show(totals)}`);
  }
  console.log(`${count} histories, no violation: ${show(totals)}`);
}

/** Runs the Raft-only simulator. */
async function simulateRaft(): Promise<void> {
  const { runWorld } = await import('./raft-world.ts');
  const trace = values.trace ? (line: string) => console.log(line) : undefined;
  const chaosMs = Number(values['chaos-ms'] ?? RAFT_CHAOS_MS);
  let count = 0;
  let committed = 0;
  for (const { seed } of histories()) {
    const result = await runWorld({ seed, chaosMs, trace }).catch((error: unknown) => error as Error);
    if (result instanceof Error) {
      console.error(result.message);
      if (values.bug !== undefined) console.error(`(with --bug ${values.bug})`);
      process.exit(1);
    }
    count++;
    committed += result.committed;
  }
  console.log(`${count} histories of Raft alone, no violation: committed ${committed}`);
}

function* histories(): Generator<Pick<WorldOptions, 'seed' | 'chaosMs'>> {
  if (values.kept) {
    yield* regressionSeeds();
    return;
  }
  const isOne = values.seed !== undefined && values.seeds === undefined;
  const first = Number(values.seed ?? freshSeed());
  const isOpen = values.seeds === undefined && values.minutes !== undefined;
  const count = isOpen ? Number.POSITIVE_INFINITY : Number(values.seeds ?? (isOne ? 1 : 100));
  for (let i = 0; i < count; i++) yield { seed: first + i };
}

function freshSeed(): number {
  return values.bug === undefined ? Date.now() % 1_000_000_000 : 1;
}

/** Shrinks a failing history and prints it with the command that replays it. */
async function explain(world: WorldOptions, message: string): Promise<void> {
  const { DEFAULT_OPERATIONS, faultsOf, runWorld } = await import('./world/world.ts');
  const { shrink } = await import('./shrink.ts');
  const { describeFault } = await import('./world/faults.ts');
  console.error('looking for a shorter history …');
  const endMs = performance.now() + MAX_SHRINK_MS;
  const whole = { faults: faultsOf(world), operations: DEFAULT_OPERATIONS };
  const shrunk: Shrunk = await shrink(
    whole,
    message,
    ({ faults, operations }) =>
      runWorld({ ...world, faults, operations }).then(
        () => undefined,
        (error: unknown) => (error as Error).message,
      ),
    (runs) => runs < MAX_SHRINK_RUNS && performance.now() < endMs,
  );
  const lines: string[] = [];
  const { faults, operations } = shrunk;
  await runWorld({ ...world, faults, operations, trace: (line) => lines.push(line) }).catch(() => undefined);
  const left = Math.max(0, lines.length - TRACE_LINES);
  console.error(
    `\nshortest history found in ${shrunk.runs} runs, ${faults.length} of ${whole.faults.length} faults, at most ${operations} operations a client:`,
  );
  for (const fault of faults) console.error(describeFault(fault));
  console.error(`\nits trace${left > 0 ? ` (without the first ${left} lines)` : ''}:`);
  for (const line of lines.slice(left)) console.error(line);
  console.error(`\nfails with: ${shrunk.failure}`);
  const flags = [
    `--seed ${world.seed}`,
    ...(world.chaosMs === undefined ? [] : [`--chaos-ms ${world.chaosMs}`]),
    ...(values.bug === undefined ? [] : [`--bug ${values.bug}`]),
  ];
  console.error(`replay: npm run sim -- ${flags.join(' ')}`);
}

async function loadSimulators() {
  return { raft: await import('./raft-world.ts'), world: await import('./world/world.ts') };
}

async function search(
  { raft, world }: Awaited<ReturnType<typeof loadSimulators>>,
  { from = 1, simulator, within }: Bug,
): Promise<Finding | undefined> {
  for (let seed = from; seed < from + within; seed++) {
    const run =
      simulator === 'raft' ? raft.runWorld({ seed, chaosMs: RAFT_CHAOS_MS }) : world.runWorld({ seed });
    const result = await run.catch((error: unknown) => error as Error);
    if (result instanceof Error)
      return { where: `seed ${seed}`, violation: result.message.replace(/^seed \d+: /, '') };
  }
  return undefined;
}

function show(totals: ReadonlyMap<string, number>): string {
  return [...totals].map(([name, total]) => `${name} ${total}`).join(', ');
}
