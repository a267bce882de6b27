/** The loop of blocking queries that every watch runs: in agents, gateways, the client, the CLI and the web UI. */

import { type Env, pause } from '../env.ts';
import { type Backoff, backoffMs } from './backoff.ts';

/** The outcome of a successful query. */
export interface Round<Index, Item = never> {
  /** The index that the next query blocks on. Undefined does not block. */
  readonly index: Index | undefined;
  /** The delay before the next query. Default: none. */
  readonly pauseMs?: number;
  /** Yielded before the delay. */
  readonly item?: Item | undefined;
  /** The response does not prove a recovery, so the next failure continues the backoff. */
  readonly keepsBackoff?: boolean;
}

export interface BlockingLoop<Reply, Index, Item = never> {
  /** @param index undefined after a failure, because the next server may have an older state and would block */
  readonly query: (index: Index | undefined) => Promise<Reply>;
  /** Receives every response, including timeouts, with the index of its query. An exception is a failure. */
  readonly onReply: (
    reply: Reply,
    index: Index | undefined,
  ) => Round<Index, Item> | Promise<Round<Index, Item>>;
  /**
   * Called before each retry. An exception ends the loop.
   *
   * @param failures consecutive failures, including this one
   */
  readonly onFailure: (error: unknown, delayMs: number, failures: number) => void;
  readonly backoff: Backoff;
  /** Ends the loop. No callback runs afterwards; `query` must abort its own request. */
  readonly signal: AbortSignal | undefined;
  /** The index of the first query. Default: it does not block. */
  readonly index?: Index | undefined;
  /** Whether a delay keeps the process alive. Default: false. */
  readonly keepsAlive?: boolean;
}

/** Yields the items of the rounds. The next query waits until the caller asks for another item. */
export async function* blockingLoop<Reply, Index, Item>(
  { clock, random }: Env,
  { query, onReply, onFailure, backoff, signal, index, keepsAlive = false }: BlockingLoop<Reply, Index, Item>,
): AsyncGenerator<Item, void, void> {
  // In a function of its own, so that the suspended loop does not retain the last response.
  const runRound = async (from: Index | undefined) => {
    const reply = await query(from);
    return signal?.aborted ? { index: from } : onReply(reply, from);
  };
  let round: Round<Index, Item> = { index };
  for (let failures = 0; !signal?.aborted;) {
    try {
      round = await runRound(round.index);
      if (!round.keepsBackoff) failures = 0;
    } catch (error) {
      if (signal?.aborted) return;
      const delayMs = backoffMs(backoff, failures++, random.next());
      onFailure(error, delayMs, failures);
      round = { index: undefined, pauseMs: delayMs };
    }
    const { item, pauseMs = 0 } = round;
    if (item !== undefined) yield item;
    if (pauseMs > 0) await pause(clock, pauseMs, signal, keepsAlive);
  }
}

/** Runs a loop that reports only through its callbacks, until it ends. */
export async function runBlockingLoop<Reply, Index>(
  env: Env,
  loop: BlockingLoop<Reply, Index>,
): Promise<void> {
  await blockingLoop(env, loop).next();
}
