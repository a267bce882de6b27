/**
 * Simulates a large gossip pool on the agent's SWIM code with the default LAN timers, without and with packet loss.
 * Times are simulated, so the results depend only on the seed. 5,000 members need 6 GB of memory and 17 minutes.
 *
 * The one-way delay is 1 ms. A stable period is followed by five joins and five crashes. Loss is independent for each
 * packet, and a TCP ping fails if any of its four segments is lost. State exchanges always succeed. Sizes are compressed
 * and encrypted, and UDP sizes include the IP and UDP headers. User events and queries are not simulated.
 *
 * npm run bench:gossip -- [--members 5000] [--loss 5] [--seconds 120] [--seed 1]
 */

import type { SwimEffect } from '../../node/gossip/swim/context.ts';
import { pushPullIntervalMs } from '../../node/gossip/swim/swim.ts';
import { LAN_TIMERS } from '../../node/gossip/types.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { median } from '../harness/workloads.ts';
import { GossipNetwork, type Member } from './gossip-network.ts';

const TRIALS = 5;
const TRIAL_GAP_MS = 5000;
/** Every member announces itself when it starts. */
const WARM_UP_MS = 10_000;
const CONVERGENCE_LIMIT_MS = 30 * LAN_TIMERS.pushPullIntervalMs;

/** A join or crash, and the members that have yet to learn of it. */
interface Change {
  readonly kind: 'joined' | 'gone';
  readonly subject: Member;
  readonly startMs: number;
  readonly unaware: Set<Member>;
  convergedAfterMs: number;
}

const flags = parseFlags({
  members: { type: 'string', default: '5000' },
  loss: { type: 'string', default: '5' },
  seconds: { type: 'string', default: '120' },
  seed: { type: 'string', default: '1' },
});
for (const [flag, value] of Object.entries(flags))
  if (!/^[1-9]\d*$/.test(value)) exitWithUsageError(`--${flag} must be a positive integer`);
if (Number(flags.loss) >= 100) exitWithUsageError('--loss must be a percentage below 100');
if (Number(flags.members) <= 4 * TRIALS) exitWithUsageError(`--members must exceed ${4 * TRIALS}`);

let changes: Change[] = [];
let refutations = 0;
/** Running members that another member declared dead. */
const falselyFailed = new Set<string>();
const network = new GossipNetwork(Number(flags.members), Number(flags.seed), observe);
network.clock.advance(WARM_UP_MS);
for (const lossPercent of [0, Number(flags.loss)]) {
  network.loss = lossPercent / 100;
  console.log(`${flags.members} members, ${lossPercent}% packet loss`);
  for (const [name, value] of measure()) console.log(`  ${name.padEnd(52)}${value}`);
}

function measure(): Map<string, string> {
  const { clock, stateBytes, udpBytes } = network;
  const startMs = clock.monotonicMs();
  refutations = 0;
  falselyFailed.clear();
  clock.advance(Number(flags.seconds) * 1000);
  const { length } = network.running;
  const udpPerMs = (network.udpBytes - udpBytes) / length / (clock.monotonicMs() - startMs);
  // In each interval a member starts one exchange and, on average, responds to one.
  const tcpPerMs = (2 * stateBytes) / pushPullIntervalMs(LAN_TIMERS.pushPullIntervalMs, length);
  const report = new Map([
    ['Sent per member in a stable pool: UDP, kB/s', udpPerMs.toFixed(2)],
    ['Sent per member in a stable pool: TCP, kB/s', tcpPerMs.toFixed(2)],
  ]);
  joinAndCrash();
  return report
    .set('A join reaches every member, s', convergence('joined'))
    .set('Every member declares a crashed one dead, s', convergence('gone'))
    .set('Simulated time, s', ((clock.monotonicMs() - startMs) / 1000).toFixed(0))
    .set('Suspicions that a running member refuted', String(refutations))
    .set('Running members declared dead', String(falselyFailed.size));
}

/** @throws Error if the pool does not converge */
function joinAndCrash(): void {
  const { clock } = network;
  changes = [];
  const track = (kind: Change['kind'], subject: Member) => {
    const unaware = new Set(network.running.filter((member) => member !== subject));
    changes.push({ kind, subject, startMs: clock.monotonicMs(), unaware, convergedAfterMs: 0 });
  };
  for (let trial = 0; trial < TRIALS; trial++) {
    const victim = network.randomMember();
    victim.isRunning = false;
    for (const { unaware } of changes) unaware.delete(victim);
    track('gone', victim);
    const contact = network.randomMember();
    const joiner = network.add();
    track('joined', joiner);
    network.exchangeState(joiner, contact);
    clock.advance(TRIAL_GAP_MS);
  }
  for (let waitedMs = 0; changes.some(({ unaware }) => unaware.size > 0); waitedMs += 1000) {
    if (waitedMs > CONVERGENCE_LIMIT_MS) throw new Error('the pool did not converge');
    clock.advance(1000);
  }
}

function observe(member: Member, effect: SwimEffect): void {
  if (effect.kind === 'log' && effect.message.startsWith('Refuting a suspect')) refutations++;
  if (effect.kind !== 'joined' && effect.kind !== 'gone') return;
  const { host, name } = effect.node;
  if (effect.kind === 'gone' && network.isRunning(host)) falselyFailed.add(name);
  const change = changes.find(({ kind, subject }) => kind === effect.kind && subject.self.name === name);
  if (change?.unaware.delete(member)) change.convergedAfterMs = network.clock.monotonicMs() - change.startMs;
}

/** The median and range. */
function convergence(kind: Change['kind']): string {
  const seconds = changes.filter((each) => each.kind === kind).map((each) => each.convergedAfterMs / 1000);
  const [middle, least, most] = [median(seconds), Math.min(...seconds), Math.max(...seconds)];
  return `${middle.toFixed(1)} (${least.toFixed(1)}–${most.toFixed(1)})`;
}
