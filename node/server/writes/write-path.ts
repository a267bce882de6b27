/** Routes writes to the leader and proposes them. Retries a write only if it cannot be applied twice. */

import { type Env, sleep } from '../../../shared/env.ts';
import { ConsulError, messageOf } from '../../../shared/errors.ts';
import { IN_DATACENTER, UNKNOWN_WRITE_SESSION } from '../../../shared/http/request-id.ts';
import { type Caller, TRUSTED } from '../../acl/caller.ts';
import { timePromise } from '../../lib/metric-definitions.ts';
import { traced } from '../../lib/telemetry.ts';
import type { RaftNode } from '../../raft/types.ts';
import { filterWriteResult, isOpen } from '../../rpc/access.ts';
import { aclLogout } from '../../rpc/endpoints.ts';
import type { RpcRequest } from '../../rpc/messages.ts';
import type { Store } from '../../state/store.ts';
import type { Guard } from '../access/guard.ts';
import { type Command, encodeCommand, encodedLength, resultOf } from '../commands/commands.ts';
import type { AnyWriteHandler, HandlerContext } from '../handlers.ts';
import { type HomeRouter, ROUTED_BY_STATE } from '../home-routing.ts';
import { type Leadership, notLeader } from '../leadership.ts';
import { type LevelGate, levelRaised } from '../level-gate.ts';
import type { ServerOperation } from '../local-endpoints.ts';
import { unknownEndpoint } from '../reads/read-path.ts';
import type { Routing } from '../routing.ts';
import type { ServerMetrics } from '../server-metrics.ts';
import { AbandonedWrites } from './abandoned-writes.ts';
import { COMMANDS } from './fsm.ts';
import {
  checkApplied,
  hasSucceeded,
  type KeyedRequest,
  type OnceField,
  onceField,
  requestDigest,
  requestIdOf,
  requireSession,
  storedResultOf,
} from './idempotency.ts';
import { KeyedQueue } from './keyed-queue.ts';
import type { StorageQuota } from './storage-quota.ts';

export interface WritePathOptions {
  readonly handlers: ReadonlyMap<string, AnyWriteHandler>;
  readonly operations: ReadonlyMap<string, ServerOperation>;
  readonly store: Store;
  readonly levels: LevelGate;
  readonly quota: Pick<StorageQuota, 'admit'>;
  readonly context: HandlerContext;
  readonly leadership: Leadership;
  readonly routing: Routing;
  readonly raft: RaftNode;
  readonly env: Env;
  readonly holdMs: number;
  readonly metrics: ServerMetrics;
  /** Selects the datacenter for ACL endpoints. Undefined if all are handled locally. */
  readonly homeRouter: HomeRouter | undefined;
  /** Undefined if ACLs are disabled. */
  readonly guard: Guard | undefined;
  /** Called with the result of each proposed command, also a refused one. */
  readonly onResult?: (applied: unknown) => void;
  /** Called on the leader after each applied write. */
  readonly onApplied: (name: string, args: unknown, result: unknown) => void;
}

type LeaderWrite = Pick<RpcRequest, 'args' | 'callerAddress' | 'name' | 'requestId' | 'writer'> & {
  readonly token?: string;
};

/** Smaller writes do not wait for a congested log. */
const LARGE_WRITE_BYTES = 4096;
const CONGESTION_POLL_MS = 20;
const MAX_CONGESTION_WAIT_MS = 30_000;

export class WritePath {
  readonly #options: WritePathOptions;
  readonly #ownership = new KeyedQueue();
  readonly #retries = new KeyedQueue();
  readonly #congestion = new KeyedQueue();
  readonly #abandoned = new AbandonedWrites();

  constructor(options: WritePathOptions) {
    this.#options = options;
  }

  /** @throws ConsulError */
  async apply(given: RpcRequest): Promise<unknown> {
    const { handlers, homeRouter, operations, raft, routing } = this.#options;
    if (
      homeRouter !== undefined &&
      raft.isNew() &&
      ROUTED_BY_STATE.has(given.name) &&
      routing.isOwn(given.datacenter)
    )
      return this.#routeAtLeader(given);
    // A deleted local token would be looked for in the primary datacenter.
    const call =
      homeRouter === undefined || this.#hasSucceeded(given) ? given : routing.routeHome(given, homeRouter);
    if (!handlers.has(call.name) && !operations.has(call.name)) throw unknownEndpoint(call.name);
    if (!routing.isOwn(call.datacenter)) return this.#toDatacenter(call, call !== given);
    const operation = operations.get(call.name);
    if (operation?.needsLeader === false) {
      await this.#options.guard?.admit(call.name, call.args, call.token);
      // A new server does not know the cluster's level, and these operations log nothing.
      if (!raft.isNew()) this.#options.levels.requireCall(call.name, call.args);
      return operation.run(call.args as never);
    }
    if (call.isForwarded) return await this.asLeader(call);
    return await routing.viaLeader(
      () => this.asLeader(call),
      (address) => this.#forward(address, call, true),
      operation?.isLongPoll
        ? { as: 'read', isBlocking: true }
        : { as: call.requestId === undefined ? 'write' : 'keyed-write' },
    );
  }

  /**
   * Proposes a command, stamped with the time and the caller.
   *
   * @param by the token's accessor ID, or '' for the leader itself
   * @param caller the caller's address, for the history
   * @param once makes the command idempotent
   * @returns the result of `apply`
   * @throws ConsulError
   */
  async propose(command: Command, by = '', caller?: string, once?: OnceField): Promise<unknown> {
    const kind = COMMANDS.get(command.type);
    const { levels } = this.#options;
    if (kind !== undefined && kind !== levelRaised && kind.level > levels.level)
      throw levels.errorFor(kind.level, kind.type);
    const nowMs = this.#options.env.clock.nowMs();
    const stamped: { type: string; nowMs: number; by?: string; caller?: string; once?: OnceField } = {
      nowMs,
      ...command,
    };
    if (by !== '') stamped.by ??= by;
    if (caller !== undefined) stamped.caller = caller;
    if (once !== undefined) stamped.once = once;
    const data = encodeCommand(stamped);
    const attributes = { 'consul.command': command.type, 'consul.command.bytes': data.length };
    const { env, metrics } = this.#options;
    metrics.raftApply.add();
    const startMs = env.clock.monotonicMs();
    const applied = await traced('raft.commit', 'internal', attributes, () =>
      this.#options.raft.propose(data),
    );
    metrics.commitTime.add(env.clock.monotonicMs() - startMs);
    this.#options.onResult?.(applied.result);
    return applied.result;
  }

  /**
   * Executes a write locally.
   *
   * @param token undefined for the server's own writes
   * @throws ConsulError `not-leader`
   */
  asLeader(write: LeaderWrite): Promise<unknown> {
    const { guard, handlers, operations } = this.#options;
    const operation = operations.get(write.name);
    const keys =
      operation?.ownershipKeys?.(write.args as never) ??
      (guard && handlers.get(write.name)?.ownershipKeys?.(write.args as never));
    if (keys !== undefined) return this.#ownership.run(keys, () => this.#commit(write));
    // An operation can have effects before it commits, such as spending an OIDC code, so a retry waits for its result.
    if (write.requestId !== undefined && operation?.takesKey)
      return this.#retries.run([write.requestId], () => this.#commit(write));
    return this.#commit(write);
  }

  async #routeAtLeader(call: RpcRequest): Promise<unknown> {
    const { raft, routing } = this.#options;
    if (call.isForwarded) throw notLeader();
    return routing.viaLeader(
      () => (raft.isNew() ? Promise.reject(notLeader()) : this.apply(call)),
      (address) => this.#forward(address, call, true),
      { as: call.requestId === undefined ? 'write' : 'keyed-write' },
    );
  }

  async #commit(write: LeaderWrite, startMs = this.#options.env.clock.monotonicMs()): Promise<unknown> {
    const { args, callerAddress, name, token } = write;
    const { context, env, guard, leadership, metrics, raft, store } = this.#options;
    // Validation reads the state, so a new leader must first apply all committed entries.
    if (!leadership.isReady) await this.#untilReady();
    if (!leadership.isReady) throw notLeader();
    // Renewals, heartbeats, refusals and writes that change nothing get their response without a log entry.
    if (!leadership.canReadUnderLease()) await leadership.confirm();
    const keyed = this.#keyedRequest(write);
    const skipsAuthorization = guard === undefined || token === undefined || isOpen(name);
    let caller: Caller | undefined;
    try {
      caller = skipsAuthorization ? undefined : await guard.callers(token);
    } catch (error) {
      if (name === aclLogout.name && this.#hasSucceeded(write)) return true;
      throw error;
    }
    this.#options.levels.requireCall(name, args);
    const handler = this.#options.handlers.get(name);
    const shown = (result: unknown) =>
      caller === undefined
        ? result
        : filterWriteResult(name, handler?.redact?.(result, context, token ?? '') ?? result, caller);
    // Check for a retry before validating, since the original write may have changed the state.
    const known = keyed && storedResultOf(store, keyed, caller);
    if (known !== undefined) return shown(resultOf(known.applied));
    const refused = caller && guard?.authorize(name, args, caller).response;
    if (refused !== undefined) return refused;
    // Leadership and permissions can change during the wait, so the write starts over.
    if (token !== undefined && raft.isCongested() && isLarge(write))
      return this.#untilLogHasRoom(startMs).then(() => this.#commit(write, startMs));
    if (write.writer !== undefined) this.#abandoned.admit(write.writer);
    const commit = (command: Command): Promise<unknown> => {
      // The leader's own writes record membership and health, which must stay true.
      if (token !== undefined) this.#options.quota.admit(command);
      if (keyed === undefined) return this.propose(command, caller?.accessor, callerAddress);
      requireSession(store, keyed, caller);
      const once = onceField(keyed, caller, env.clock.nowMs());
      return this.propose(command, caller?.accessor, callerAddress, once).then((applied) =>
        checkApplied(store, keyed, applied),
      );
    };
    const requester = { caller: caller ?? TRUSTED, token: token ?? '', address: callerAddress ?? '' };
    // The endpoint's name fixes the type of its arguments.
    const operation = this.#options.operations.get(name);
    if (operation !== undefined) {
      const [running, time] = [
        operation.run(args as never, caller?.accessor, commit, requester),
        metrics.write(name),
      ];
      if (time !== undefined) timePromise(time, env.clock, startMs, running);
      return running;
    }
    if (handler === undefined) throw unknownEndpoint(name);
    const settled = handler.settled?.(args as never, context, store.tables);
    if (settled !== undefined) return settled;
    const result = resultOf(await commit(handler.command(args as never, context, store.tables, requester)));
    metrics.write(name)?.add(env.clock.monotonicMs() - startMs);
    this.#options.onApplied(name, args, result);
    return shown(result);
  }

  /**
   * @returns undefined if the write has no key, or its endpoint ignores keys
   * @throws ConsulError 400
   */
  #keyedRequest({ args, name, requestId, token = '' }: LeaderWrite): KeyedRequest | undefined {
    if (requestId === undefined) return undefined;
    const { handlers, operations } = this.#options;
    if (!handlers.has(name) && !operations.get(name)?.takesKey) return undefined;
    return { id: requestIdOf(requestId), name, args, digest: requestDigest(token, name, args) };
  }

  #hasSucceeded(write: LeaderWrite): boolean {
    const keyed = this.#keyedRequest(write);
    return keyed !== undefined && hasSucceeded(this.#options.store, keyed);
  }

  /** @param isRedirected whether this server chose the datacenter, so that the caller cannot know it */
  async #toDatacenter(call: RpcRequest, isRedirected: boolean): Promise<unknown> {
    const send = (address: string) => this.#forward(address, call, false);
    try {
      return await this.#options.routing.viaDatacenter(call.datacenter, send, { as: 'write' });
    } catch (error) {
      if (!isRedirected || !messageOf(error).endsWith(UNKNOWN_WRITE_SESSION)) throw error;
      throw new ConsulError('conflict', 409, UNKNOWN_WRITE_SESSION + IN_DATACENTER + call.datacenter);
    }
  }

  /** Lets one write go per turn, so that the next one sees its bytes. @throws ConsulError 503 */
  #untilLogHasRoom(startMs: number): Promise<void> {
    const { env, raft } = this.#options;
    return this.#congestion.run(['log'], async () => {
      await sleep(env.clock, 0);
      while (raft.isCongested()) {
        if (env.clock.monotonicMs() - startMs > MAX_CONGESTION_WAIT_MS)
          throw new ConsulError('rate-limited', 503, 'too many large writes are waiting for the raft log');
        await sleep(env.clock, CONGESTION_POLL_MS);
      }
    });
  }

  async #untilReady(): Promise<void> {
    const { env, leadership } = this.#options;
    // Wait for half the hold timeout, so that a remote caller has time to retry.
    const endMs = env.clock.monotonicMs() + this.#options.holdMs / 2;
    while (leadership.isLeader && !leadership.isReady) {
      const leftMs = endMs - env.clock.monotonicMs();
      if (leftMs <= 0) return;
      await leadership.changed(leftMs);
    }
  }

  async #forward(address: string, call: RpcRequest, isForwarded: boolean): Promise<unknown> {
    const reply = await this.#options.routing.forward(address, call, isForwarded);
    if (reply.kind !== 'write') throw new ConsulError('internal', 500, 'unexpected response from peer');
    return reply.result;
  }
}

function isLarge({ name, args }: LeaderWrite): boolean {
  const command = { type: name, args };
  return encodedLength(command) > LARGE_WRITE_BYTES;
}
