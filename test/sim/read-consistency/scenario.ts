/** The sequence of episodes that one seed of the read-consistency test runs. */

import { shuffle } from '../../../shared/env.ts';
import type { ReadBug } from './bugs.ts';
import { Violation } from './oracle.ts';
import type { Scenario } from './simulator.ts';
import { Workload } from './workload.ts';

/** How often one episode is repeated, and how many steps a run may add to reach every cache. */
const REPEATS = 20;
const BUG_REPEATS = 200;

export interface ScenarioOptions {
  readonly seed: number;
  readonly bug?: ReadBug | undefined;
  /** The only episode to run. Default: the bug's, or else each one once. */
  readonly episode?: string | undefined;
  readonly log?: ((line: string) => void) | undefined;
  readonly hasHitAllCaches: () => boolean;
}

export interface Outcome {
  readonly comparisons: number;
  readonly violation: string | undefined;
}

/** Runs one seed until its first violation. @param drive provides the cluster */
export async function runScenario(
  drive: (scenario: Scenario) => Promise<void>,
  { bug, episode: only = bug?.episode, hasHitAllCaches, log, seed }: ScenarioOptions,
): Promise<Outcome> {
  let comparisons = 0;
  const scenario: Scenario = async (deployment, episodes) => {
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
        throw error instanceof Violation ? new Violation(`${name}: ${error.message}`) : error;
      });
    }
    if (only === undefined)
      for (let left = REPEATS; !workload.hasCoveredAll || (left > 0 && !hasHitAllCaches()); left--)
        await workload.step();
    comparisons = workload.oracle.comparisons;
  };
  try {
    await drive(scenario);
    return { comparisons, violation: undefined };
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    return { comparisons, violation: error.message };
  }
}
