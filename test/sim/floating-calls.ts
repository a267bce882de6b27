/** Simulates agent-to-server RPCs over a network that delays, drops, duplicates and reorders them. */

import type { Backend, CallOptions, ReadOptions, ReadReply } from '../../node/rpc/backend.ts';
import type { ReadEndpoint, WriteEndpoint } from '../../node/rpc/endpoint.ts';
import { catalogDeregister, catalogRegister } from '../../node/rpc/endpoints.ts';
import { WRITE_HANDLERS } from '../../node/server/endpoints/all.ts';
import type { HandlerContext, WriteHandler } from '../../node/server/handlers.ts';
import type { ReadCache } from '../../node/server/reads/read-cache.ts';
import { readHandler } from '../../node/server/testing/harness.ts';
import { resultOf } from '../../node/server/writes/commands.ts';
import { type Env, randomInt, sleep } from '../../shared/env.ts';
import { ConsulError, noClusterLeader, toConsulError } from '../../shared/errors.ts';
import type { ReplicatedLog } from './floating-log.ts';

const HOLD_MS = 7000;
const RETRY_MS = 300;
const LOST_AFTER_MS = 2000;

export interface CallsOptions {
  readonly log: ReplicatedLog;
  readonly env: Env;
  /** Whether the agent is currently partitioned from all servers. */
  readonly isCutOff: () => boolean;
  /** Lets a planted bug modify a request before the server handles it. */
  readonly tamper: (endpoint: string, args: unknown) => unknown;
  /** The percentage of calls that are lost. */
  readonly lossPercent: number;
}

/** Runs a write handler on the leader. Rejects with a ConsulError. */
export async function writeAt<Args, Result>(
  log: ReplicatedLog,
  env: Env,
  endpoint: WriteEndpoint<Args, Result>,
  args: Args,
  term: number,
): Promise<Result> {
  const found = WRITE_HANDLERS.find((known) => known.endpoint.name === endpoint.name);
  if (found === undefined) throw new Error(`no handler for ${endpoint.name}`);
  // The endpoint's name fixes the types.
  const handler = found as unknown as WriteHandler<Args, Result>;
  const store = log.leader === undefined ? undefined : log.replicas[log.leader]?.store;
  if (store === undefined) throw noClusterLeader();
  return resultOf(await log.propose(handler.command(args, contextOf(env), store.tables), term)) as Result;
}

/** Creates the backend for one incarnation of an agent. */
export function createCalls(options: CallsOptions): Backend {
  const { log, env, isCutOff, tamper, lossPercent } = options;
  const { clock, random } = env;
  const chance = (percent: number) => random.next() * 100 < percent;
  const travel = () => sleep(clock, chance(5) ? 100 + random.next() * 1400 : 1 + random.next() * 20);
  const lost = async (): Promise<never> => {
    await sleep(clock, LOST_AFTER_MS * (0.5 + random.next()));
    throw new ConsulError('outcome-unknown', 500, 'connection lost', { applied: 'unknown' });
  };
  const arrives = () => !isCutOff() && !chance(lossPercent / 2);

  const apply = async <Args, Result>(endpoint: WriteEndpoint<Args, Result>, args: Args): Promise<Result> => {
    const endMs = clock.monotonicMs() + HOLD_MS;
    for (;;) {
      try {
        return await writeAt(log, env, endpoint, tamper(endpoint.name, args) as Args, log.term);
      } catch (error) {
        if (toConsulError(error).code !== 'no-leader' || clock.monotonicMs() > endMs) throw error;
        await sleep(clock, RETRY_MS);
      }
    }
  };

  const readCacheOf = async (isStale: boolean): Promise<ReadCache> => {
    const endMs = clock.monotonicMs() + HOLD_MS;
    for (;;) {
      const server = isStale ? randomInt(random, log.replicas.length) : log.leader;
      const readCache = server === undefined ? undefined : log.replicas[server]?.readCache;
      if (readCache !== undefined) return readCache;
      if (clock.monotonicMs() > endMs) throw noClusterLeader();
      await sleep(clock, RETRY_MS);
    }
  };

  return {
    async read<Args, Result>(
      endpoint: ReadEndpoint<Args, Result>,
      args: Args,
      read: ReadOptions,
    ): Promise<ReadReply<Result>> {
      await travel();
      if (!arrives()) return lost();
      const readCache = await readCacheOf(read.consistency === 'stale');
      const { minIndex = 0, waitMs = 0, signal } = read;
      const block = { minIndex, waitMs: minIndex > 0 ? waitMs : 0, needsLeader: false, signal };
      const result = await readCache.block(readHandler(endpoint), args, block);
      const meta = { index: result.index, knownLeader: log.leader !== undefined, lastContactMs: 0 };
      await travel();
      // The endpoint's name fixes the type of its result.
      return arrives() ? (result.read(meta) as ReadReply<Result>) : lost();
    },
    readJson: () => Promise.reject(noClusterLeader()),
    readLocal: () => undefined,
    async write<Args, Result>(
      endpoint: WriteEndpoint<Args, Result>,
      args: Args,
      _options: CallOptions,
    ): Promise<Result> {
      await travel();
      if (!arrives()) return lost();
      // Only idempotent catalog writes are duplicated.
      const repeats = endpoint.name === catalogRegister.name || endpoint.name === catalogDeregister.name;
      if (repeats && chance(5))
        clock.setTimer(random.next() * 3000, () => void apply(endpoint, args).catch(() => undefined));
      const result = await apply(endpoint, args);
      await travel();
      return arrives() ? result : lost();
    },
  };
}

function contextOf(env: Env): HandlerContext {
  return { env, datacenter: 'dc1', nodeName: 's1', sessionTtlMinMs: 10_000 };
}
