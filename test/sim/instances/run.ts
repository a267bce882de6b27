/**
 * Searches for lost, duplicated and undead instances, and for leaked tokens:
 * `node test/sim/instances/run.ts [--seeds A-B] [--only KIND,...] [--shrink RUNS] [--logs]`.
 */

import { parseArgs } from 'node:util';
import { shrink } from '../shrink.ts';
import { PROPERTIES, type Violation } from './oracle.ts';
import { randomSteps } from './random-steps.ts';
import { describeStep, type Step } from './steps.ts';
import { runSteps } from './world.ts';

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '1-10' },
    only: { type: 'string', default: Object.keys(PROPERTIES).join(',') },
    shrink: { type: 'string', default: '30' },
    logs: { type: 'boolean', default: false },
  },
});

const [first = Number.NaN, last = first] = values.seeds.split('-').map(Number);
if (!(first <= last)) throw new Error('--seeds must be a number or a range, such as 1-100');
const kinds = values.only.split(',');
if (!kinds.every((kind) => kind in PROPERTIES))
  throw new Error(`--only must name some of ${Object.keys(PROPERTIES).join(', ')}`);

let failures = 0;
for (let seed = first; seed <= last; seed++) {
  const steps = randomSteps(seed);
  const { violations } = await runSteps(seed, steps);
  const found = Map.groupBy(violations, ({ kind }) => kind);
  const shown = [...found.values()].flatMap(([one]) => (one && kinds.includes(one.kind) ? [one] : []));
  for (const violation of shown) await explain(seed, steps, violation);
  if (shown.length > 0) failures++;
}
const { system, user } = process.cpuUsage();
const summary = failures === 0 ? 'no violation' : `${failures} with violations`;
console.log(`seeds ${first}-${last} in ${((system + user) / 1e6).toFixed(1)} s of CPU time: ${summary}`);
if (failures > 0) process.exitCode = 1;

/** Prints a violation with the fewest steps that were found to cause one of its kind. */
async function explain(seed: number, steps: readonly Step[], { kind, text }: Violation): Promise<void> {
  const attempt = async ({ faults }: { faults: readonly Step[] }) =>
    (await runSteps(seed, faults)).violations.find((violation) => violation.kind === kind)?.text;
  const maxRuns = Number(values.shrink);
  // Most violations need only the steps of their own ID.
  const words = text.split(/[ :]/);
  const own = steps.filter((step) => !('id' in step) || words.includes(step.id));
  const ownText = maxRuns > 0 ? await attempt({ faults: own }) : undefined;
  const whole = { faults: ownText === undefined ? steps : own, operations: 0 };
  const { failure, faults } = await shrink(whole, ownText ?? text, attempt, (runs) => runs < maxRuns);
  if (values.logs) await runSteps(seed, faults, console.log);
  console.log(`seed ${seed}, ${kind}. ${PROPERTIES[kind]}:\n  ${failure}`);
  if (maxRuns > 0) for (const step of withWaitsJoined(faults)) console.log(`    ${describeStep(step)}`);
}

function withWaitsJoined(steps: readonly Step[]): Step[] {
  const joined: Step[] = [];
  for (const step of steps) {
    const before = joined.at(-1);
    if (step.kind === 'wait' && before?.kind === 'wait')
      joined.splice(-1, 1, { ...step, ms: before.ms + step.ms });
    else joined.push(step);
  }
  return joined;
}
