/** Sends random inputs and checks the processes for crashes, internal errors, stalls and memory growth. */

import { Dice } from './dice.ts';
import { dnsInput } from './dns-inputs.ts';
import { gossipInput } from './gossip-inputs.ts';
import { httpInput, rawHttpInput } from './http-inputs.ts';
import type { Input } from './input.ts';
import { rpcInputs } from './rpc-inputs.ts';
import { loopTimeMs, MAX_MB, residentMb, type Target, UNEXPECTED } from './target.ts';

/** The number of inputs sent concurrently. */
const BATCH = 40;
/**
 * How long one input may block an event loop. It is measured in CPU time to exclude other load on the
 * machine.
 */
const MAX_LOOP_MS = 100;

export const PROTOCOLS = ['http', 'raw', 'rpc', 'gossip', 'dns'] as const;

export interface FuzzOptions {
  readonly seed: number;
  /** A batch is determined by the seed and its number, so it can be replayed alone. */
  readonly batches: { readonly first: number; readonly count: number };
  readonly protocols: readonly (typeof PROTOCOLS)[number][];
  readonly tell?: (line: string) => void;
}

/**
 * @returns the problems found, with the inputs that caused them
 * @throws Error if a process exits or hangs
 */
export async function fuzz(target: Target, options: FuzzOptions): Promise<readonly string[]> {
  const { batches, seed, tell = () => undefined, protocols } = options;
  const { dns, gateway, gossip, gossipKey, http, processes, token } = target;
  /** `turn` increments with each input, so that generators cycle through all operations. */
  const inputs: Readonly<Record<(typeof PROTOCOLS)[number], (dice: Dice, turn: number) => Input>> = {
    http: (dice, turn) => httpInput(dice, turn, dice.one(http), token),
    raw: (dice) => rawHttpInput(dice, dice.one(http), token),
    rpc: rpcInputs(target),
    gossip: (dice) => gossipInput(dice, dice.one(gossip), gossipKey),
    dns: (dice) => dnsInput(dice, dice.one(dns), gateway),
  };
  const problems: string[] = [];
  for (let batch = batches.first; batch < batches.first + batches.count; batch++) {
    const dice = new Dice(seed * 1_000_003 + batch);
    const protocol = protocols[batch % protocols.length] ?? 'http';
    const round = Math.floor(batch / protocols.length);
    const sent = Array.from({ length: BATCH }, (_, i) => inputs[protocol](dice, round * BATCH + i));
    const listed = sent.map(({ what }) => `  ${what.slice(0, 300)}`).join('\n');
    const name = `${protocol}, --seed ${seed} --first ${batch}`;

    const { errors, tookMs } = await send(target, sent).catch((cause: unknown) => {
      throw new Error(`${name}: ${cause}\nafter\n${listed}`, { cause });
    });
    const heldMb = processes.map((each) => Math.round(residentMb(each)));

    const found = [
      ...errors.flatMap((error, i) => (UNEXPECTED.test(error) ? [`${error}\n  ${sent[i]?.what}`] : [])),
      ...target.loggedErrors(),
      ...(Math.max(...tookMs) > MAX_LOOP_MS ? await findStalls(target, sent) : []),
      ...(Math.max(...heldMb) > MAX_MB ? [`resident memory is ${heldMb} MB\n${listed}`] : []),
    ].map((problem) => `${name}: ${problem.slice(0, 20_000)}`);
    problems.push(...found);
    for (const line of found) tell(line);
    tell(`${batch} ${protocol}: ${tookMs} ms, ${heldMb} MB`);
  }
  return problems;
}

/** Sends the inputs concurrently and waits until all processes respond again. */
async function send(target: Target, inputs: readonly Input[]) {
  const beforeMs = target.processes.map(loopTimeMs);
  const errors = await Promise.all(inputs.map((input) => input.send()));
  await target.alive();
  return {
    errors,
    tookMs: target.processes.map((each, i) => Math.round(loopTimeMs(each) - (beforeMs[i] ?? 0))),
  };
}

/** Finds the inputs that reproducibly block an event loop for too long when sent alone. */
async function findStalls(target: Target, inputs: readonly Input[]): Promise<readonly string[]> {
  const found: string[] = [];
  for (const input of inputs) {
    let tookMs: readonly number[] = [];
    for (let left = 3; left > 0; left--) {
      ({ tookMs } = await send(target, [input]));
      if (Math.max(...tookMs) <= MAX_LOOP_MS) break;
      if (left === 1) found.push(`event loops were blocked for ${tookMs} ms by\n  ${input.what}`);
    }
  }
  return found;
}
