/**
 * Runs the read-consistency test: `node test/sim/read-consistency/run.ts [--seed N] [--seeds N] [--processes]
 * [--episode NAME] [--bug NAME] [--logs]`. It stops at the first violation.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { enableCompileCache } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { BUGS } from './bugs.ts';
import { HIT_COUNTERS } from './caches.ts';
import { instrument } from './instruments.ts';
import type { Scenario } from './simulator.ts';

/** How often one episode is repeated, and how many steps a run may add to reach every cache. */
const REPEATS = 20;
const BUG_REPEATS = 200;

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 1e9) },
    seeds: { type: 'string', default: '1' },
    processes: { type: 'boolean', default: false },
    episode: { type: 'string' },
    bug: { type: 'string' },
    logs: { type: 'boolean', default: false },
  },
});
const bug = BUGS.find(({ name }) => name === values.bug);
if (bug === undefined && values.bug !== undefined)
  throw new Error(`--bug must be one of ${BUGS.map(({ name }) => name).join(', ')}`);
const driver = bug?.driver ?? (values.processes ? 'processes' : 'simulator');
const only = values.episode ?? bug?.episode;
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
// Imported late, so that the product is loaded with the instruments.
const { shuffle } = await import('../../../shared/env.ts');
const { Violation } = await import('./oracle.ts');
const { Workload } = await import('./workload.ts');

function cachesWithoutHit(): string[] {
  const hits = readFileSync(instrumentation.hitsFile, 'utf8').split('\n');
  return HIT_COUNTERS.filter((each) => each.driver === driver && !hits.includes(each.name)).map(
    ({ name }) => name,
  );
}

let comparisons = 0;
const scenarioOf =
  (seed: number): Scenario =>
  async (deployment, episodes) => {
    const workload = await Workload.start(deployment, { seed, log, focus: bug?.caughtBy });
    const names =
      only === undefined
        ? shuffle(workload.random, Object.keys(episodes))
        : Array(bug ? BUG_REPEATS : REPEATS).fill(only);
    for (const name of names) {
      const episode = episodes[name];
      if (episode === undefined)
        throw new Error(`--episode must be one of ${Object.keys(episodes).join(', ')}`);
      workload.trace(`episode ${name}`);
      await episode(workload).catch((error: unknown) => {
        throw error instanceof Violation ? new Violation(`seed ${seed}, ${name}: ${error.message}`) : error;
      });
    }
    if (only === undefined)
      for (let left = REPEATS; !workload.hasCoveredAll || (left > 0 && cachesWithoutHit().length > 0); left--)
        await workload.step();
    comparisons += workload.oracle.comparisons;
  };

try {
  const first = Number(values.seed);
  for (let seed = first; seed < first + Number(values.seeds); seed++) {
    if (driver === 'simulator')
      await (await import('./simulator.ts')).inSimulator(scenarioOf(seed), seed, log);
    // A planted bug needs no follower.
    else await (await import('./processes.ts')).inProcesses(scenarioOf(seed), bug ? 1 : 2, instrumentation);
  }
  const unused = only === undefined ? cachesWithoutHit() : [];
  if (unused.length > 0) throw new Violation(`no hit in: ${unused.join(', ')}`);
  console.log(`${values.seeds} seeds from ${first}: no violation in ${comparisons} comparisons`);
} catch (error) {
  if (!(error instanceof Violation)) throw error;
  console.error(error.message);
  process.exitCode = 1;
}
// Readers that were waiting at a violation would keep the process alive.
process.exit();
