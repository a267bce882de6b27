/** A test harness that runs endpoints directly against a private state machine. */

import { ConsulError } from '../../../shared/errors.ts';
import { silentLogger } from '../../../shared/log.ts';
import { validationError } from '../../../shared/model/schema.ts';
import { expectSync } from '../../../shared/testing/expect-sync.ts';
import type { SimulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { SUPPORTED_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { materialize } from '../../lib/lazy-list.ts';
import { runToCompletion } from '../../lib/steps.ts';
import type { LogIndex, StateMachine, Term } from '../../raft/types.ts';
import type { AnyEndpoint, ReadEndpoint, WriteEndpoint } from '../../rpc/endpoint.ts';
import { Store } from '../../state/store.ts';
import type { Topic } from '../../state/topics.ts';
import { ClockGuard } from '../clock-guard.ts';
import { type Command, encodeCommand, resultOf } from '../commands/commands.ts';
import { READ_HANDLERS, WRITE_HANDLERS } from '../endpoints/all.ts';
import type { AnyReadHandler, HandlerContext, WriteHandler } from '../handlers.ts';
import { levelRaised } from '../level-gate.ts';
import { ReadCache } from '../reads/read-cache.ts';
import { createStateMachine } from '../writes/fsm.ts';

const TERM = 1 as Term;

interface Found<Result> {
  readonly value: Result;
  readonly index: number;
  readonly topics: readonly Topic[];
}

/** A real log starts with a configuration and a no-op, so no command has index 1. */
export const BEFORE_FIRST = 10;

export class Harness {
  readonly env: SimulatedEnv;
  readonly store = new Store();
  readonly machine: StateMachine = createStateMachine(this.store);
  /** The encoded commands applied so far, for replay on a second state machine. */
  readonly log: Uint8Array[] = [];
  readonly context: HandlerContext;
  readonly readCache: ReadCache;
  /** The accessor ID attributed to writes. */
  by = '';

  constructor(seed = 1) {
    this.env = simulatedEnv(seed);
    this.readCache = new ReadCache(this.store, this.env);
    const clockGuard = new ClockGuard(this.env.clock, silentLogger, () => []);
    this.context = { env: this.env, clockGuard, datacenter: 'dc1', nodeName: 'n1', sessionTtlMinMs: 10_000 };
  }

  /** A harness starts at the base level, like the log of an old data directory. */
  raiseLevel(): this {
    this.apply(levelRaised({ level: SUPPORTED_LEVEL }));
    return this;
  }

  get index(): number {
    return BEFORE_FIRST + this.log.length;
  }

  /** @throws ConsulError */
  read<Args, Result>(endpoint: ReadEndpoint<Args, Result>, args: Args): Found<Result> {
    const { found, index } = expectSync(this.readCache.current(readHandler(endpoint), args));
    return { value: validated(endpoint, materialize(found.value)), index, topics: found.topics };
  }

  value<Args, Result>(endpoint: ReadEndpoint<Args, Result>, args: Args): Result {
    return this.read(endpoint, args).value;
  }

  /** @throws ConsulError */
  write<Args, Result>(endpoint: WriteEndpoint<Args, Result>, args: Args): Result {
    const found = WRITE_HANDLERS.find((handler) => handler.endpoint.name === endpoint.name);
    if (found === undefined) throw new Error(`no handler for ${endpoint.name}`);
    const handler = found as WriteHandler<Args, Result>;
    const settled = handler.settled?.(args, this.context, this.store.tables);
    if (settled !== undefined) return settled;
    return validated(endpoint, resultOf(this.apply(handler.command(args, this.context, this.store.tables))));
  }

  /** Like `write`, but returns the error as a string. */
  refusal<Args, Result>(endpoint: WriteEndpoint<Args, Result>, args: Args): string | undefined {
    try {
      this.write(endpoint, args);
      return undefined;
    } catch (thrown) {
      if (thrown instanceof ConsulError) return `${thrown.status} ${thrown.message}`;
      throw thrown;
    }
  }

  /** Applies a command with the timestamp and accessor that the leader would add. */
  apply(command: Command): unknown {
    const stamp = { nowMs: this.env.clock.nowMs(), ...(this.by !== '' && { by: this.by }) };
    const bytes = encodeCommand({ ...stamp, ...command });
    this.log.push(bytes);
    return runToCompletion(this.machine.apply(bytes, this.index as LogIndex, TERM));
  }

  /** The whole state as bytes. */
  async snapshot(): Promise<Buffer> {
    const view = this.machine.snapshot();
    const chunks: Uint8Array[] = [];
    for await (const chunk of view.chunks()) chunks.push(Buffer.from(chunk));
    view.release();
    return Buffer.concat(chunks);
  }
}

/** @throws Error if the value does not match the endpoint's result schema */
function validated<Result>({ name, result }: Pick<AnyEndpoint, 'name' | 'result'>, value: unknown): Result {
  const problem = validationError(result, value);
  if (problem !== undefined)
    throw new Error(`${name} returned a value that does not match its schema: ${problem}`);
  return value as Result;
}

/** Finds an endpoint's untyped read handler. */
export function readHandler(endpoint: { readonly name: string }): AnyReadHandler {
  const found = READ_HANDLERS.find((handler) => handler.endpoint.name === endpoint.name);
  if (found === undefined) throw new Error(`no handler for ${endpoint.name}`);
  return found;
}

/** Streams bytes in chunks. */
export async function* streamOf(bytes: Uint8Array, pieceBytes = 10_000): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += pieceBytes) yield bytes.subarray(at, at + pieceBytes);
}
