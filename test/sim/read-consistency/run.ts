/**
 * Runs the read-consistency test: `node test/sim/read-consistency/run.ts [--seed N] [--seeds N] [--processes]
 * [--episode NAME] [--bug NAME] [--bugs] [--logs]`. It stops at the first violation.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { enableCompileCache } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { searchBugs } from '../bug-search.ts';
import { BUGS } from './bugs.ts';
import { HIT_COUNTERS } from './caches.ts';
import { instrument } from './instruments.ts';
import type { Scenario } from './simulator.ts';

const BUG_SEED = 1;

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 1e9) },
    seeds: { type: 'string', default: '1' },
    processes: { type: 'boolean', default: false },
    episode: { type: 'string' },
    bug: { type: 'string' },
    bugs: { type: 'boolean', default: false },
    logs: { type: 'boolean', default: false },
  },
});
const bug = BUGS.find(({ name }) => name === values.bug);
if (bug === undefined && values.bug !== undefined)
  throw new Error(`--bug must be one of ${BUGS.map(({ name }) => name).join(', ')}`);
const driver = bug?.driver ?? (values.processes ? 'processes' : 'simulator');
const log = values.logs ? console.log : undefined;

const folder = mkdtempSync(join(tmpdir(), 'proconsul-reads-'));
process.on('exit', () => rmSync(folder, { recursive: true, force: true }));
const instrumentation = { bug: bug?.name, hitsFile: join(folder, 'hits') };
writeFileSync(instrumentation.hitsFile, '');
// Stripping types takes most of a short run's time. The cache is keyed by the patched source.
process.env.NODE_COMPILE_CACHE ??= join(import.meta.dirname, '../../../node_modules/.cache/read-consistency');
enableCompileCache(process.env.NODE_COMPILE_CACHE);
// With real processes, this only reports an edit that no longer matches before any of them starts.
instrument(instrumentation);

if (values.bugs) await searchSimulatedBugs();
else await runSeeds();
// Readers that were waiting at a violation would keep the process alive.
process.exit();

async function runSeeds(): Promise<void> {
  // Imported late, so that the product is loaded with the instruments.
  const { runScenario } = await import('./scenario.ts');
  const { episode } = values;
  const first = Number(values.seed);
  let total = 0;
  for (let seed = first; seed < first + Number(values.seeds); seed++) {
    const options = { seed, bug, episode, log, hasHitAllCaches };
    const { comparisons, violation } = await runScenario((scenario) => drive(scenario, seed), options);
    if (violation !== undefined) return fail(`seed ${seed}, ${violation}`);
    total += comparisons;
  }
  if (episode === undefined && bug === undefined && !hasHitAllCaches())
    return fail(`no hit in: ${cachesWithoutHit().join(', ')}`);
  console.log(`${values.seeds} seeds from ${first}: no violation in ${total} comparisons`);
}

async function drive(scenario: Scenario, seed: number): Promise<void> {
  if (driver === 'simulator') return (await import('./simulator.ts')).inSimulator(scenario, seed, log);
  // A planted bug needs no follower.
  return (await import('./processes.ts')).inProcesses(scenario, bug ? 1 : 2, instrumentation);
}

function searchSimulatedBugs(): Promise<void> {
  return searchBugs(
    BUGS.filter((each) => each.driver === 'simulator'),
    async () => ({ ...(await import('./scenario.ts')), ...(await import('./simulator.ts')) }),
    async ({ inSimulator, runScenario }, planted) => {
      const options = { seed: BUG_SEED, bug: planted, hasHitAllCaches };
      const { violation } = await runScenario((scenario) => inSimulator(scenario, BUG_SEED), options);
      return violation?.includes('wrong answers') ? { where: `seed ${BUG_SEED}`, violation } : undefined;
    },
  );
}

function hasHitAllCaches(): boolean {
  return cachesWithoutHit().length === 0;
}

function cachesWithoutHit(): string[] {
  const hits = readFileSync(instrumentation.hitsFile, 'utf8').split('\n');
  return HIT_COUNTERS.filter((each) => each.driver === driver && !hits.includes(each.name)).map(
    ({ name }) => name,
  );
}

function fail(message: string): void {
  console.error(message);
  process.exitCode = 1;
}
