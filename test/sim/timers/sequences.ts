/** Generates what happens to one instance over a few minutes: registrations, heartbeats, outages and unrelated writes. */

import { type Random, randomInt } from '../../../shared/env.ts';

/** A silent host responds only once it has another state. */
export type HostState = 'up' | 'failing' | 'silent';

export type Action =
  | HostState
  | 'register'
  | 'register-replacing'
  | 'register-check'
  | 'pass'
  | 'fail'
  | 'patch'
  | 'maintain'
  | 'register-other-check'
  | 'register-without-check';

export interface Sequence {
  readonly id: string;
  /** Of its HTTP check. Undefined for a TTL check. */
  readonly timeoutS: number | undefined;
  readonly status: 'passing' | 'critical';
  /** The field that differs in each registration. */
  readonly varies: 'Notes' | 'Header' | undefined;
  /** Registrations before this time have no removal delay. */
  readonly removableFromS: number;
  /** In order of time. The instance is dead after the last. */
  readonly steps: readonly Step[];
}

type Step = readonly [atS: number, action: Action];

/** Whatever renews a TTL happens at a multiple of `GRID_S`, so that nothing races with an expiry. */
export const TTL_S = 15;
const GRID_S = 10;
export const REMOVAL_DELAY_S = 60;
/** Nothing saves an instance later than this after a registration, so that nothing races with a removal. */
const LONGEST_GAP_S = 40;

export function sequences(random: Random, count: number, timeoutsS: readonly number[]): Sequence[] {
  const pick = <const T>(...items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  return Array.from({ length: count }, (_, at) => {
    const hasTtl = pick(true, false, false);
    const periodS = hasTtl ? pick(10, 10, 20, LONGEST_GAP_S) : pick(2, 4, 10, LONGEST_GAP_S);
    const lastS = pick(0, 40, 80, 80);
    const again = pick('register', 'register', 'register-replacing', 'register-check');
    const deathS = GRID_S * pick(0, 1, randomInt(random, (lastS + LONGEST_GAP_S) / GRID_S));
    const change = () => (hasTtl ? pick('pass', 'pass', 'fail') : pick('up', 'up', 'failing', 'silent'));
    const unrelated = pick('patch', 'maintain', 'register-other-check', 'register-without-check');
    const steps: Step[] = [
      [0, 'register'],
      ...every(periodS, lastS, () => again),
      ...every(GRID_S * pick(1, 3), deathS, change),
      [deathS, hasTtl ? change() : pick('failing', 'silent', 'silent')],
      ...every(GRID_S, pick(0, lastS + REMOVAL_DELAY_S - GRID_S), () => unrelated),
    ];
    return {
      id: `s${at}`,
      timeoutS: hasTtl ? undefined : pick(...timeoutsS),
      status: pick('passing', 'passing', 'critical'),
      varies: pick(undefined, undefined, 'Notes', 'Header'),
      removableFromS: pick(0, 0, lastS),
      steps: steps.sort(([a], [b]) => a - b),
    };
  });
}

function every(periodS: number, untilS: number, action: () => Action): Step[] {
  return Array.from({ length: Math.floor(untilS / periodS) }, (_, n) => [(n + 1) * periodS, action()]);
}
