/** Reads a service's instances for DNS. Of a large service it keeps a copy, and reads only the changes. */

import { chain, type MaybePromise } from '../../../shared/async/maybe-promise.ts';
import { entryInterner, type InstanceSummary, summaryOf } from '../../../shared/catalog/instance-lists.ts';
import {
  applyChanges,
  instanceCopy,
  ListCopies,
  type ListCopy,
} from '../../../shared/catalog/list-copies.ts';
import { valueSize } from '../../../shared/collections/value-size.ts';
import type { Clock } from '../../../shared/env.ts';
import { readJsonList } from '../../../shared/formats/json-batches.ts';
import type { InstanceChanges } from '../../../shared/model/catalog.ts';
import { heapLimit } from '../../../shared/node/memory-limit.ts';
import type { Backend, ReadOptions, ReadReply } from '../../rpc/backend.ts';
import { chunksOf } from '../../rpc/chunked-body.ts';
import { type HealthServiceArgs, healthServiceChanges, healthServiceNodes } from '../../rpc/endpoints.ts';

export type DnsBackend = Pick<Backend, 'read' | 'readJson' | 'readLocal' | 'leaderlessMs'>;

type Args = HealthServiceArgs & { readonly kind: 'service' };
type Reply = ReadReply<readonly InstanceSummary[]>;
type ChangesReply = ReadReply<InstanceChanges<InstanceSummary>>;

/** Reading fewer instances again costs no more than applying their changes. */
const MIN_INSTANCES = 128;
const HEAP_SHARE = 1 / 3;
/** An entry whose node, service and checks are those of the server's state. */
const STATE_ENTRY_BYTES = 128;

export class ServiceReads {
  readonly #backend: DnsBackend;
  readonly #clock: Clock;
  readonly #isServer: boolean;
  readonly #copies: ListCopies;
  /** The complete reads in progress. */
  readonly #loads = new Map<string, Promise<Reply>>();

  constructor(backend: DnsBackend, clock: Clock, maxBytes = HEAP_SHARE * heapLimit()) {
    let usedBytes = 0;
    const budget = {
      add(bytes: number) {
        usedBytes += bytes;
      },
      isExceeded: () => usedBytes > maxBytes,
    };
    this.#backend = backend;
    this.#clock = clock;
    this.#isServer = backend.leaderlessMs !== undefined;
    this.#copies = new ListCopies(budget, clock, true, (entry) =>
      'CreateIndex' in entry.Service ? STATE_ENTRY_BYTES : valueSize(entry),
    );
  }

  /** Like `Backend.readLocal`. */
  local(args: Args, token: string): MaybePromise<Reply | undefined> {
    const backend = this.#backend;
    if (!this.#isServer)
      return backend.readLocal(healthServiceNodes, args, token, (options) => this.read(args, options));
    const key = this.#copies.size === 0 ? undefined : keyOf(args, '', token);
    const base = key === undefined ? undefined : this.#usable(key);
    if (key !== undefined && base !== undefined) return this.#localChanges(key, base, args, token);
    return chain(backend.readLocal(healthServiceNodes, args, token), (reply) =>
      reply === undefined || reply.value.length < MIN_INSTANCES
        ? reply
        : this.#localChanges(keyOf(args, '', token), undefined, args, token),
    );
  }

  /** Like `Backend.read`. */
  async read(args: Args, options: ReadOptions): Promise<Reply> {
    const key = keyOf(args, options.datacenter, options.token);
    // A complete read that began earlier may be outdated, but leaves a copy to which the changes apply.
    if (this.#usable(key) === undefined && this.#loads.has(key) && !options.minIndex)
      await this.#loads.get(key)?.catch(() => undefined);
    const base = this.#usable(key);
    if (base === undefined) return this.#load(key, args, options);
    const { minIndex: _index, waitMs: _wait, signal: _signal, ...prompt } = options;
    if (this.#copies.ageOf(base) === 'due') {
      // No lookup waits for a blocking query.
      if (options.minIndex) return this.#load(key, args, prompt);
      // A failure leaves the copy in use until it expires.
      if (!this.#loads.has(key)) this.#load(key, args, prompt).catch(() => undefined);
    }
    const reply = this.#apply(key, base, args, await this.#changes(args, base.index, options));
    return reply ?? this.#load(key, args, prompt);
  }

  #usable(key: string): ListCopy | undefined {
    const copy = this.#copies.get(key);
    return copy !== undefined && this.#copies.ageOf(copy) !== 'expired' ? copy : undefined;
  }

  #localChanges(key: string, base: ListCopy | undefined, args: Args, token: string) {
    const changes = this.#backend.readLocal(
      healthServiceChanges,
      { ...args, since: base?.index ?? 0 },
      token,
    );
    return chain(changes, (reply) => reply && this.#apply(key, base, args, reply));
  }

  #load(key: string, args: Args, options: ReadOptions): Promise<Reply> {
    const loading = this.#changes(args, 0, options).then((reply) => this.#replace(key, args, reply));
    if (options.minIndex) return loading;
    const end = () => this.#loads.get(key) === loading && this.#loads.delete(key);
    this.#loads.set(key, loading);
    loading.then(end, end);
    return loading;
  }

  /** Another machine sends JSON, which unlike MessagePack is rendered and parsed in slices. */
  async #changes(args: Args, since: number, options: ReadOptions): Promise<ChangesReply> {
    if (this.#isServer && options.datacenter === '')
      return this.#backend.read(healthServiceChanges, { ...args, since }, options);
    const compact = { ...options, pretty: false };
    const { meta, body } = await this.#backend.readJson(healthServiceChanges, { ...args, since }, compact);
    const intern = entryInterner(this.#copies.listsOf(args.service));
    let last: InstanceSummary | undefined;
    const keep = (entry: InstanceSummary) => {
      last = intern(summaryOf(entry, last));
      return last;
    };
    const { envelope, items } = await readJsonList(chunksOf(body), { keep });
    // The endpoint fixes the type of its result.
    return { meta, value: { ...envelope, Nodes: items } as InstanceChanges<InstanceSummary> };
  }

  /** @returns undefined if the changes do not apply, because the token's permissions have changed */
  #apply(key: string, base: ListCopy | undefined, args: Args, reply: ChangesReply): Reply | undefined {
    if (reply.value.Since === 0) return this.#replace(key, args, reply);
    const { meta, value } = reply;
    const applied = applyChanges(base, value, meta.index);
    if (base === undefined || applied === undefined) return void this.#copies.delete(key);
    if (applied.copy !== base) this.#copies.advance(key, base, applied.copy, applied.difference);
    return { meta, value: applied.copy.items };
  }

  #replace(key: string, { service }: Args, { meta, value }: ChangesReply): Reply {
    if (value.Nodes.length < MIN_INSTANCES) {
      this.#copies.delete(key);
      return { meta, value: value.Nodes };
    }
    const entries = value.Nodes.map(entryInterner(this.#copies.listsOf(service)));
    const copy = instanceCopy(entries, meta.index, value.Visibility, this.#clock.monotonicMs());
    this.#copies.set(key, service, copy);
    return { meta, value: copy.items };
  }
}

function keyOf({ service, tags }: Args, datacenter: string, token: string): string {
  return JSON.stringify([service, tags, datacenter, token]);
}
