/**
 * A run's fault schedule. It is generated from the seed up front, so that it can be shrunk after a failure.
 */

import { type Random, randomInt } from '../../../shared/env.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { HEALTHY_NETWORK, type NetworkConditions } from './links.ts';

/** A server, selected by its current role or by index. */
export type Target = 'leader' | 'follower' | number;

/** Every fault heals after `forMs` or when its process restarts. */
export type Fault = { readonly atMs: number } & (
  | { readonly kind: 'crash'; readonly target: Target; readonly downMs: number; readonly losesPower: boolean }
  | { readonly kind: 'crash-all'; readonly downMs: number; readonly losesPower: boolean }
  | { readonly kind: 'crash-agent'; readonly agent: number; readonly downMs: number }
  | { readonly kind: 'crash-gateway'; readonly gateway: number; readonly downMs: number }
  | { readonly kind: 'pause'; readonly target: Target; readonly forMs: number }
  /**
   * Isolates the target from all other servers. `out` drops only its outgoing traffic, and `in` only its
   * incoming traffic.
   */
  | {
      readonly kind: 'isolate';
      readonly target: Target;
      readonly direction: 'both' | 'out' | 'in';
      readonly forMs: number;
    }
  /** Cuts the link between two machines. All others can reach both. */
  | {
      readonly kind: 'cut';
      readonly from: number;
      readonly to: number;
      readonly isOneWay: boolean;
      readonly forMs: number;
    }
  /** Splits all machines, including client agents and gateways, into two sides. */
  | { readonly kind: 'partition'; readonly side: readonly number[]; readonly forMs: number }
  | {
      readonly kind: 'clog';
      readonly from: number;
      readonly to: number;
      readonly extraMs: number;
      readonly forMs: number;
    }
  | { readonly kind: 'weather'; readonly weather: NetworkConditions; readonly forMs: number }
  | { readonly kind: 'skew'; readonly machine: number; readonly error: number }
  | { readonly kind: 'jump'; readonly machine: number; readonly byMs: number }
  | {
      readonly kind: 'slow-disk';
      readonly target: Target;
      readonly maxDelayMs: number;
      readonly forMs: number;
    }
  /** Every sync on every server takes between these times. */
  | { readonly kind: 'slow-disks'; readonly minMs: number; readonly maxMs: number; readonly forMs: number }
  /** Each command takes this much CPU time to apply, in slices, as a large one does. */
  | {
      readonly kind: 'slow-apply';
      readonly target: Target;
      readonly commandMs: number;
      readonly forMs: number;
    }
  /** Agents execute writes, but their responses are lost. */
  | { readonly kind: 'lose-responses'; readonly forMs: number }
  | { readonly kind: 'full-disk'; readonly target: Target; readonly leftBytes: number }
  | { readonly kind: 'failing-sync'; readonly target: Target; readonly afterSyncs: number }
  /**
   * Stops the server, flips a bit in one of its files and restarts it. It is replaced if it refuses to start.
   */
  | { readonly kind: 'bit-flip'; readonly target: Target; readonly at: number; readonly downMs: number }
  | { readonly kind: 'transfer' }
  | { readonly kind: 'snapshot'; readonly target: Target }
  | { readonly kind: 'remove-server'; readonly target: Target }
  | { readonly kind: 'add-server' }
);

/**
 * The maximum drift of one clock. Two clocks differ by at most twice this, which is within the lease's 10 %
 * allowance.
 */
const CLOCK_ERROR = 0.045;
const MAX_FAULTS = 22;

export interface Machines {
  readonly servers: number;
  readonly agents: number;
  readonly gateways: number;
}

/** Machines are numbered: servers first, then client agents, then gateways. */
export function planFaults(seed: number, chaosMs: number, machines: Machines): readonly Fault[] {
  if (seed % 10 === 0) return [{ atMs: 0, kind: 'slow-disks', minMs: 1000, maxMs: 2000, forMs: chaosMs }];
  const random = new SeededRandom(seed * 7919 + 3);
  const all = machines.servers + machines.agents + machines.gateways;
  const count = 4 + randomInt(random, MAX_FAULTS - 4);
  // Some runs favour one fault kind, so that faults of that kind overlap.
  const favourite = random.next() < 0.4 ? pick(random, KINDS) : undefined;
  const faults: Fault[] = Array.from({ length: all }, (_, machine) => ({
    atMs: 0,
    kind: 'skew',
    machine,
    error: CLOCK_ERROR * (2 * random.next() - 1),
  }));
  for (let i = 0; i < count; i++) {
    const kind = favourite !== undefined && random.next() < 0.5 ? favourite : pick(random, KINDS);
    faults.push({ atMs: random.next() * chaosMs, ...kind(random, machines, all) } as Fault);
  }
  for (const kind of CLUSTER_WIDE_KINDS)
    if (random.next() < 0.4)
      faults.push({ atMs: random.next() * chaosMs, ...kind(random, machines, all) } as Fault);
  return faults.sort((a, b) => a.atMs - b.atMs);
}

/** Whether the faults may only delay writes: no read may fail or wait, no write may fail, and the leader must stay. */
export function delaysOnlyWrites(faults: readonly Fault[]): boolean {
  return faults.length > 0 && faults.every(({ kind }) => kind === 'slow-disks');
}

type FaultBody = Fault extends infer F ? (F extends Fault ? Omit<F, 'atMs'> : never) : never;
type MakeFault = (random: Random, machines: Machines, all: number) => FaultBody;

const crash: MakeFault = (random, { servers }) => ({
  kind: 'crash',
  target: someTarget(random, servers),
  downMs: 50 + random.next() * 3000,
  losesPower: random.next() < 0.4,
});
const crashAll: MakeFault = (random) => ({
  kind: 'crash-all',
  downMs: 50 + random.next() * 1500,
  losesPower: random.next() < 0.7,
});
const isolate: MakeFault = (random, { servers }) => ({
  kind: 'isolate',
  target: someTarget(random, servers),
  direction: pick(random, ['both', 'both', 'out', 'in']),
  forMs: 200 + random.next() * 4000,
});
const pause: MakeFault = (random, { servers }) => ({
  kind: 'pause',
  target: someTarget(random, servers),
  forMs: 50 + random.next() * 3000,
});
const weather: MakeFault = (random) => ({
  kind: 'weather',
  weather: {
    minDelayMs: HEALTHY_NETWORK.minDelayMs,
    maxDelayMs: pick(random, [2, 20, 80, 250]),
    loss: pick(random, [0, 0.02, 0.1, 0.3]),
    duplication: pick(random, [0, 0.05, 0.3]),
    reordering: random.next() < 0.6,
  },
  forMs: 500 + random.next() * 4000,
});

const KINDS: readonly [MakeFault, ...MakeFault[]] = [
  crash,
  crash,
  crash,
  crashAll,
  isolate,
  isolate,
  pause,
  weather,
  weather,
  (random, { agents }) => ({
    kind: 'crash-agent',
    agent: randomInt(random, agents),
    downMs: random.next() * 2000,
  }),
  (random, { gateways }) => ({
    kind: 'crash-gateway',
    gateway: randomInt(random, gateways),
    downMs: random.next() * 1000,
  }),
  (random, _machines, all) => ({
    kind: 'cut',
    ...twoOf(random, all),
    isOneWay: random.next() < 0.5,
    forMs: 200 + random.next() * 4000,
  }),
  (random, _machines, all) => ({
    kind: 'partition',
    side: Array.from({ length: all }, (_, i) => i).filter(() => random.next() < 0.4),
    forMs: 200 + random.next() * 4000,
  }),
  (random, _machines, all) => ({
    kind: 'clog',
    ...twoOf(random, all),
    extraMs: 10 + random.next() * 800,
    forMs: 500 + random.next() * 3000,
  }),
  (random, _machines, all) => ({
    kind: 'jump',
    machine: randomInt(random, all),
    byMs: (random.next() - 0.5) * 120_000,
  }),
  (random, { servers }) => ({
    kind: 'slow-disk',
    target: someTarget(random, servers),
    maxDelayMs: pick(random, [5, 40, 300]),
    forMs: 500 + random.next() * 3000,
  }),
  (random, { servers }) => ({
    kind: 'full-disk',
    target: someTarget(random, servers),
    leftBytes: randomInt(random, 4000),
  }),
  (random, { servers }) => ({
    kind: 'failing-sync',
    target: someTarget(random, servers),
    afterSyncs: randomInt(random, 10),
  }),
  (random, { servers }) => ({
    kind: 'bit-flip',
    target: someTarget(random, servers),
    at: random.next(),
    downMs: 100 + random.next() * 1000,
  }),
  () => ({ kind: 'transfer' }),
  (random, { servers }) => ({ kind: 'snapshot', target: someTarget(random, servers) }),
  (random, { servers }) => ({ kind: 'remove-server', target: someTarget(random, servers) }),
  () => ({ kind: 'add-server' }),
];

/** Each slows down all clients, so a run has at most one of a kind. */
const CLUSTER_WIDE_KINDS: readonly MakeFault[] = [
  (random) => ({
    kind: 'slow-disks',
    minMs: pick(random, [200, 1000]),
    maxMs: 2000,
    forMs: 500 + random.next() * 3000,
  }),
  (random) => ({
    kind: 'slow-apply',
    target: 'leader',
    commandMs: pick(random, [12, 60]),
    forMs: 500 + random.next() * 3000,
  }),
  (random) => ({ kind: 'lose-responses', forMs: 200 + random.next() * 2000 }),
];

/** One line for a trace. */
export function describeFault({ atMs, kind, ...rest }: Fault): string {
  const details = Object.entries(rest).map(([name, value]) => `${name} ${showValue(value)}`);
  return `${atMs.toFixed(0).padStart(6)} ms: ${kind}${details.length > 0 ? ` (${details.join(', ')})` : ''}`;
}

function showValue(value: unknown): string {
  if (typeof value === 'number') return Number.isInteger(value) ? String(value) : value.toFixed(3);
  return typeof value === 'object' ? JSON.stringify(value) : String(value);
}

/** Favours the leader, where faults have the most effect. */
function someTarget(random: Random, servers: number): Target {
  const choice = random.next();
  if (choice < 0.45) return 'leader';
  return choice < 0.65 ? 'follower' : randomInt(random, servers);
}

function twoOf(random: Random, all: number): { readonly from: number; readonly to: number } {
  const from = randomInt(random, all);
  return { from, to: (from + 1 + randomInt(random, all - 1)) % all };
}

function pick<T>(random: Random, items: readonly [T, ...T[]] | readonly T[]): T {
  return items[randomInt(random, items.length)] as T;
}
