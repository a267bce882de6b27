/** The server as its own agent uses it: reads and writes that bypass the RPC port, within the request limits. */

import { chain } from '../../shared/async/maybe-promise.ts';
import { toConsulError } from '../../shared/errors.ts';
import type { BackupReport } from '../../shared/model/backup-report.ts';
import type { CallerResolver } from '../acl/caller-resolver.ts';
import type { RaftNode } from '../raft/types.ts';
import type { CallOptions, JsonReply, ReadOptions, ReadReply } from '../rpc/backend.ts';
import type { ReadEndpoint, WriteEndpoint } from '../rpc/endpoint.ts';
import { floatingExchange } from '../rpc/endpoints.ts';
import { requestOf } from '../rpc/messages.ts';
import { serverMember } from '../rpc/server-members.ts';
import type { SavedSnapshot, SnapshotOptions } from '../rpc/snapshots.ts';
import type { Server, ServerOptions, ServerStats } from './options.ts';
import type { ReadRpcReply } from './reads/read-path.ts';
import { type CountCall, createRequestLimits } from './request-limits.ts';
import type { ServerCore } from './server-core.ts';
import { ServerLifecycle } from './server-lifecycle.ts';
import { consulSection, raftSection } from './stats.ts';

/** Makes a server; nothing is opened before `start`. */
export function createServer(options: ServerOptions): Server {
  return new RunningServer(options);
}

class RunningServer implements Server {
  readonly #options: ServerOptions;
  readonly #lifecycle: ServerLifecycle;
  #count: CountCall;
  #limits: ServerOptions['requestLimits'];

  constructor(options: ServerOptions) {
    this.#options = options;
    this.#limits = options.requestLimits;
    this.#count = createRequestLimits({ ...options, isLeader: () => this.isLeader() });
    this.#lifecycle = new ServerLifecycle(options, (...call) => this.#count(...call));
  }

  get raft(): RaftNode {
    return this.#core().raft;
  }

  start(): Promise<void> {
    return this.#lifecycle.start();
  }

  stop(): Promise<void> {
    return this.#lifecycle.stop();
  }

  async checkLeave(): Promise<void> {
    await this.#lifecycle.checkLeave();
  }

  hasLeft(): boolean {
    return this.#lifecycle.hasLeft;
  }

  leave(): Promise<void> {
    return this.#lifecycle.leave();
  }

  callers(secret: string): ReturnType<CallerResolver> {
    return this.#core().callers(secret);
  }

  rpcAddress(): string {
    return this.#lifecycle.running().address;
  }

  isLeader(): boolean {
    return this.#lifecycle.core?.leadership.isLeader ?? false;
  }

  backups(): BackupReport | undefined {
    return this.#core().backups.report();
  }

  clusterLevel(): number {
    return this.#core().levels.level;
  }

  sharedCheckIndex(): number | undefined {
    return this.#lifecycle.core?.sharedCheckIndex;
  }

  stats(): ServerStats {
    const { datacenters, leadership, raft } = this.#core();
    return {
      consul: consulSection({
        bootstrap: this.#options.bootstrap && !this.#options.isDev,
        datacenters: datacenters.names().length,
        isAclEnabled: this.#options.acl.enabled,
        isLeader: leadership.isLeader,
        leaderAddress: leadership.leaderAddress,
      }),
      raft: raftSection(raft.status(), this.#options.nodeId),
    };
  }

  read<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions,
  ): Promise<ReadReply<Result>> {
    try {
      this.#count('read', endpoint.name);
      const { reads } = this.#core();
      const cached = reads.fast(endpoint.name, args, options);
      const reply =
        (cached && chain(cached, (known) => known.leaderRead())) ??
        reads
          .serve({
            ...requestOf('read', endpoint.name, args, options),
            signal: options.signal,
            requester: options.requester,
          })
          .then(replyIn);
      // The endpoint's name fixes the type of its result.
      return reply as Promise<ReadReply<Result>>;
    } catch (error) {
      return Promise.reject(toConsulError(error));
    }
  }

  readJson<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions & { readonly pretty: boolean },
  ): Promise<JsonReply> {
    try {
      this.#count('read', endpoint.name);
      const { reads } = this.#core();
      const cached = reads.fast(endpoint.name, args, options);
      if (cached instanceof Promise) return cached.then((known) => known.leaderJson(options.pretty));
      if (cached !== undefined) return cached.leaderJson(options.pretty);
      const request = requestOf('json', endpoint.name, args, options, options.pretty);
      return reads
        .serve({ ...request, signal: options.signal, requester: options.requester })
        .then(replyIn) as Promise<JsonReply>;
    } catch (error) {
      return Promise.reject(toConsulError(error));
    }
  }

  readLocal<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    token: string,
  ): ReadReply<Result> | undefined {
    const reply = this.#lifecycle.core?.reads.local(endpoint.name, args, token);
    // The endpoint's name fixes the type of its result.
    return reply as ReadReply<Result> | undefined;
  }

  leaderlessMs(): number | undefined {
    const contact = this.#lifecycle.core?.leadership.contact();
    return contact?.knownLeader === false ? Math.trunc(contact.ms ?? 0) : undefined;
  }

  async write<Args, Result>(
    endpoint: WriteEndpoint<Args, Result>,
    args: Args,
    options: CallOptions,
  ): Promise<Result> {
    this.#count('write', endpoint.name, options.isInterruptible ? args : undefined);
    if (options.isInterruptible && this.#syncsThroughPeers(endpoint.name))
      return this.#lifecycle.peers.write(endpoint, args, options);
    const request = requestOf('write', endpoint.name, args, options);
    // The endpoint's name fixes the type of its result.
    return (await this.#core().writes.apply(request)) as Result;
  }

  setStorageQuota(maxBytes: number): void {
    this.#core().quota.setLimit(maxBytes);
  }

  setRequestLimits(requestLimits: ServerOptions['requestLimits']): void {
    // An unrelated reload must not grant a new burst.
    if (JSON.stringify(requestLimits) === JSON.stringify(this.#limits)) return;
    this.#limits = requestLimits;
    this.#count = createRequestLimits({ ...this.#options, requestLimits, isLeader: () => this.isLeader() });
  }

  async saveSnapshot(options: SnapshotOptions): Promise<SavedSnapshot> {
    return this.#core().snapshots.saveSnapshot(options);
  }

  async restoreSnapshot(options: SnapshotOptions, archive: AsyncIterable<Uint8Array>): Promise<string[]> {
    return this.#core().snapshots.restoreSnapshot(options, archive);
  }

  /** A server that is cut off from the leader must lose its long poll, so that its floating services move away. */
  #syncsThroughPeers(name: string): boolean {
    if (this.isLeader() || this.#lifecycle.peers.knownServers() === 0 || name === floatingExchange.name)
      return false;
    // A copy of a live server gets no contact with the leader, and must not rewrite that server's node another way.
    const configured = this.#lifecycle.configuredAddressOf(this.#options.nodeId);
    return configured === undefined || configured === serverMember(this.#options.lan.localMember())?.address;
  }

  #core(): ServerCore {
    return this.#lifecycle.running().core;
  }
}

function replyIn({ reply }: ReadRpcReply): ReadRpcReply['reply'] {
  return reply;
}
