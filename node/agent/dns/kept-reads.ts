/** A DNS worker's cache of state reads. Misses and invalidated entries are fetched from the main thread. */

import { DelegatedQuery } from '../../../shared/dns/lookups.ts';
import type { Clock } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { LruCache } from '../../../shared/lru-cache.ts';
import type { Backend, ReadMeta, ReadOptions, ReadReply } from '../../rpc/backend.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import type { CacheValidityView, ValidityCheck } from '../../rpc/standing.ts';
import type { Failure, Found, Question, TooLong } from './messages.ts';

const MAX_VALUES = 8192;
/** Limit on serialized size. Parsed values use several times as much memory. */
const MAX_BYTES = 8 << 20;
/** How long an oversized read is delegated to the main thread before it is tried again. */
const TOO_LONG_MS = 10_000;

interface Kept {
  readonly value: unknown;
  readonly meta: ReadMeta;
  readonly version: number;
  readonly bytes: number;
  /** Undefined if the value is not cacheable. */
  readonly stands: ValidityCheck | undefined;
}

type Ask = (question: Question, version: number) => Promise<Found | Failure | TooLong>;

/** The part of `Backend` that DNS needs. Throws `DelegatedQuery` if a result is too large to cache. */
export class KeptReads implements Pick<Backend, 'read' | 'readLocal'> {
  readonly #standing: CacheValidityView;
  readonly #clock: Clock;
  readonly #ask: Ask;
  readonly #values = new LruCache<string, Kept>(MAX_VALUES, {
    maxBytes: MAX_BYTES,
    bytesOf: ({ bytes }, key) => key.length + bytes,
  });
  /** Oversized reads, with the time until which each is delegated. */
  readonly #tooLong = new LruCache<string, { readonly bytes: number; readonly untilMs: number }>(MAX_VALUES, {
    maxBytes: MAX_BYTES,
    bytesOf: ({ bytes }, key) => key.length + bytes,
  });
  readonly #underWay = new Map<string, Promise<Kept>>();

  /** @param ask reads from the main thread; `version` is that of the cached value, or 0 */
  constructor(standing: CacheValidityView, clock: Clock, ask: Ask) {
    this.#standing = standing;
    this.#clock = clock;
    this.#ask = ask;
  }

  readLocal<Args, Result>({ name }: ReadEndpoint<Args, Result>, args: Args): ReadReply<Result> | undefined {
    const key = keyOf({ name, args, datacenter: '', consistency: 'stale' });
    this.#passOn(key);
    const kept = this.#values.get(key);
    return kept && this.#again(kept);
  }

  async read<Args, Result>(
    { name }: ReadEndpoint<Args, Result>,
    args: Args,
    { consistency, datacenter, maxStaleMs }: ReadOptions,
  ): Promise<ReadReply<Result>> {
    const question = { name, args, datacenter, consistency, maxStaleMs };
    const key = keyOf(question);
    // A read already in flight may predate this call, so its result is usable only if it is still valid.
    const earlier = await this.#underWay.get(key)?.catch(() => undefined);
    const reply = earlier && this.#again<Result>(earlier);
    if (reply !== undefined && reply.meta.lastContactMs <= (maxStaleMs ?? Number.POSITIVE_INFINITY))
      return reply;
    this.#passOn(key);
    // Any read in flight now started after this call, so it is fresh enough to share.
    const { meta, value } = await (this.#underWay.get(key) ?? this.#begin(key, question));
    return { meta, value: value as Result };
  }

  #passOn(key: string): void {
    const found = this.#tooLong.get(key);
    if (found !== undefined && this.#clock.monotonicMs() < found.untilMs) throw new DelegatedQuery();
  }

  #begin(key: string, question: Question): Promise<Kept> {
    const asked = this.#fetch(key, question).finally(() => this.#underWay.delete(key));
    this.#underWay.set(key, asked);
    return asked;
  }

  #again<Result>({ meta, stands, value }: Kept): ReadReply<Result> | undefined {
    if (stands?.() !== true) return undefined;
    // The key includes the endpoint name, which determines the result type.
    return { meta: { ...meta, lastContactMs: this.#standing.lastContactMs() }, value: value as Result };
  }

  /** Rejects with a ConsulError. */
  async #fetch(key: string, question: Question): Promise<Kept> {
    const taken = this.#standing.capture(true);
    const known = this.#values.get(key);
    const found = await this.#ask(question, known?.version ?? 0);
    if ('isTooLong' in found) {
      this.#values.delete(key);
      this.#tooLong.set(key, { bytes: 0, untilMs: this.#clock.monotonicMs() + TOO_LONG_MS });
      throw new DelegatedQuery();
    }
    if ('code' in found) throw new ConsulError(found.code, found.status, found.message);
    const { meta, terms, text, version } = found;
    const stands = terms === undefined ? undefined : taken(terms);
    const kept: Kept =
      text === undefined && known !== undefined
        ? { ...known, meta, stands }
        : { value: parse(text), meta, version, bytes: text?.length ?? 0, stands };
    this.#values.set(key, kept);
    return kept;
  }
}

function keyOf({ args, consistency, datacenter, name }: Omit<Question, 'maxStaleMs'>): string {
  return `${name} ${consistency} ${datacenter} ${JSON.stringify(args)}`;
}

function parse(text: Uint8Array | undefined): unknown {
  if (text === undefined) return undefined;
  return JSON.parse(Buffer.from(text.buffer, text.byteOffset, text.length).toString());
}
