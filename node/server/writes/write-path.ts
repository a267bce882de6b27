/** Routes writes to the leader and proposes them. Retries a write only if it cannot be applied twice. */

import type { Env } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { RequestId } from '../../../shared/request-id.ts';
import { traced } from '../../lib/telemetry.ts';
import type { RaftNode } from '../../raft/types.ts';
import { filterWriteResult, isOpen } from '../../rpc/access.ts';
import type { RpcRequest } from '../../rpc/messages.ts';
import type { Store } from '../../state/store.ts';
import type { Guard } from '../access/guard.ts';
import type { AclRouter } from '../acl-routing.ts';
import type { AnyWriteHandler, HandlerContext } from '../handlers.ts';
import { type Leadership, notLeader } from '../leader/leadership.ts';
import { type LevelGate, levelRaised } from '../level-gate.ts';
import type { ServerOperation } from '../local-endpoints.ts';
import { unknownEndpoint } from '../reads/read-path.ts';
import type { Routing } from '../routing.ts';
import type { ServerMetrics } from '../server-metrics.ts';
import { type Command, encodeCommand, resultOf } from './commands.ts';
import { COMMANDS } from './fsm.ts';
import { checkApplied, type OnceField, onceField, requestIdOf, storedResultOf } from './idempotency.ts';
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
  readonly aclRouter: AclRouter | undefined;
  /** Undefined if ACLs are disabled. */
  readonly guard: Guard | undefined;
  /** Called on the leader after each applied write. */
  readonly onApplied: (name: string, args: unknown, result: unknown) => void;
}

type LeaderWrite = Pick<RpcRequest, 'args' | 'name' | 'requestId'> & { readonly token?: string };

export class WritePath {
  readonly #o: WritePathOptions;
  readonly #ownership = new KeyedQueue();

  constructor(options: WritePathOptions) {
    this.#o = options;
  }

  /** @throws ConsulError */
  async apply(given: RpcRequest): Promise<unknown> {
    const { handlers, aclRouter, operations, routing } = this.#o;
    const call = routing.routeAcl(given, aclRouter);
    if (!handlers.has(call.name) && !operations.has(call.name)) throw unknownEndpoint(call.name);
    if (!routing.isOwn(call.datacenter))
      return routing.viaDatacenter(call.datacenter, (address) => this.#forward(address, call, false), {
        as: 'write',
      });
    const operation = operations.get(call.name);
    if (operation?.needsLeader === false) {
      await this.#o.guard?.admit(call.name, call.args, call.token);
      this.#o.levels.requireCall(call.name, call.args);
      return operation.run(call.args as never);
    }
    if (call.isForwarded) return await this.asLeader(call);
    return await routing.viaLeader(
      () => this.asLeader(call),
      (address) => this.#forward(address, call, true),
      { as: call.requestId === undefined ? 'write' : 'read' },
    );
  }

  /**
   * Proposes a command, stamped with the time and the caller.
   *
   * @param by the token's accessor ID, or '' for the leader itself
   * @param id makes the command idempotent
   * @returns the result of `apply`
   * @throws ConsulError
   */
  async propose(command: Command, by = '', id?: RequestId): Promise<unknown> {
    const kind = COMMANDS.get(command.type);
    if (kind !== undefined && kind !== levelRaised) this.#o.levels.require(kind.level, kind.type);
    const nowMs = this.#o.env.clock.nowMs();
    const stamped: { type: string; nowMs: number; by?: string; once?: OnceField } = { nowMs, ...command };
    if (by !== '') stamped.by ??= by;
    if (id !== undefined) stamped.once = onceField(id, nowMs);
    const data = encodeCommand(stamped);
    const attributes = { 'consul.command': command.type, 'consul.command.bytes': data.length };
    const { env, metrics } = this.#o;
    metrics.raftApply.add();
    const startMs = env.clock.monotonicMs();
    const applied = await traced('raft.commit', 'internal', attributes, () => this.#o.raft.propose(data));
    metrics.commitTime.add(env.clock.monotonicMs() - startMs);
    return applied.result;
  }

  /**
   * Executes a write locally.
   *
   * @param token undefined for the server's own writes
   * @throws ConsulError `not-leader`
   */
  asLeader(write: LeaderWrite): Promise<unknown> {
    const { guard, handlers } = this.#o;
    const keys = guard && handlers.get(write.name)?.ownershipKeys?.(write.args as never);
    return keys === undefined ? this.#commit(write) : this.#ownership.run(keys, () => this.#commit(write));
  }

  async #commit({ args, name, requestId, token }: LeaderWrite): Promise<unknown> {
    const { context, env, guard, leadership, metrics, store } = this.#o;
    const startMs = env.clock.monotonicMs();
    // Validation reads the state, so a new leader must first apply all committed entries.
    if (!leadership.isReady) await this.#untilReady();
    if (!leadership.isReady) throw notLeader();
    const skipsAuthorization = guard === undefined || token === undefined || isOpen(name);
    const caller = skipsAuthorization ? undefined : await guard.callers(token);
    this.#o.levels.requireCall(name, args);
    const operation = this.#o.operations.get(name);
    if (operation !== undefined) {
      if (caller !== undefined) guard?.authorize(name, args, caller);
      return operation.run(args as never, caller?.accessor);
    }
    const handler = this.#o.handlers.get(name);
    if (handler === undefined) throw unknownEndpoint(name);
    const id = requestId === undefined ? undefined : requestIdOf(requestId);
    // Check for a retry before validating, since the original write may have changed the state.
    const known = id === undefined ? undefined : storedResultOf(store, id);
    const shown = (result: unknown) =>
      caller === undefined ? result : filterWriteResult(name, result, caller);
    if (known !== undefined) return shown(resultOf(known.applied));
    const refused = caller && guard?.authorize(name, args, caller).response;
    if (refused !== undefined) return refused;
    // The endpoint's name fixes the type of its arguments.
    const settled = handler.settled?.(args as never, context, store.tables);
    if (settled !== undefined) return settled;
    const command = handler.command(args as never, context, store.tables);
    // The leader's own writes record membership and health, which must stay true.
    if (token !== undefined) this.#o.quota.admit(command);
    const applied = await this.propose(command, caller?.accessor, id);
    const result = resultOf(id === undefined ? applied : checkApplied(applied));
    metrics.write(name)?.add(env.clock.monotonicMs() - startMs);
    this.#o.onApplied(name, args, result);
    return shown(result);
  }

  async #untilReady(): Promise<void> {
    const { env, leadership } = this.#o;
    // Wait for half the hold timeout, so that a remote caller has time to retry.
    const endMs = env.clock.monotonicMs() + this.#o.holdMs / 2;
    while (leadership.isLeader && !leadership.isReady) {
      const leftMs = endMs - env.clock.monotonicMs();
      if (leftMs <= 0) return;
      await leadership.changed(leftMs);
    }
  }

  async #forward(address: string, call: RpcRequest, isForwarded: boolean): Promise<unknown> {
    const reply = await this.#o.routing.forward(address, call, isForwarded);
    if (reply.kind !== 'write') throw new ConsulError('internal', 500, 'unexpected response from peer');
    return reply.result;
  }
}
