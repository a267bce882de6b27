/** A query result with its rendered JSON bodies, shared by identical requests. */

import { isEmptyJson } from '../../../shared/formats/json.ts';
import { compactBytes } from '../../../shared/http/body.ts';
import type { Flow } from '../../../shared/load/scheduler.ts';
import { type RenderedPart, renderInParts } from '../../lib/json-parts.ts';
import { LazyList } from '../../lib/lazy-list.ts';
import { runToCompletion, type Steps } from '../../lib/steps.ts';
import type { JsonReply, ReadMeta, ReadReply } from '../../rpc/backend.ts';
import { CHUNK_LENGTH, ChunkedBody, type JsonBody, SEGMENT_BYTES } from '../../rpc/chunked-body.ts';
import { wholeValue } from '../../rpc/whole-replies.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { TimeSlicer } from './time-slicer.ts';

type Parts = Generator<RenderedPart, undefined>;

/** The rendered bodies of one value. They survive an index change that leaves the value unchanged. */
interface Texts {
  compact: JsonBody | undefined;
  pretty: JsonBody | undefined;
  /** Only a short body is cached at its first rendering, and none after one has turned out too long. */
  maxCachedBytes: number;
}

/** The hooks of the cache that owns a result. */
export interface CacheHooks {
  readonly slices: TimeSlicer;
  /** Reports the approximate size of a newly rendered body. */
  rendered(bytes: number): void;
}

/**
 * Invariant: the value, index and bodies are consistent. Promises with leader metadata are memoized, so that
 * the most common read allocates nothing.
 */
export class CachedResult {
  readonly found: QueryResult<unknown>;
  readonly #texts: Texts;
  readonly #hooks: CacheHooks;
  readonly #leaderMeta: ReadMeta;
  #leaderRead: Promise<ReadReply<unknown>> | undefined;
  readonly #leaderJson: {
    compact?: Promise<JsonReply> | undefined;
    pretty?: Promise<JsonReply> | undefined;
  } = {};
  #isEmpty: boolean | undefined;

  constructor(
    found: QueryResult<unknown>,
    index: number,
    hooks: CacheHooks,
    texts: Texts = { compact: undefined, pretty: undefined, maxCachedBytes: CHUNK_LENGTH },
  ) {
    this.found = found;
    this.#texts = texts;
    this.#hooks = hooks;
    const { isFiltered } = found;
    this.#leaderMeta = { index, knownLeader: true, lastContactMs: 0, ...(isFiltered && { isFiltered }) };
  }

  /** ≥ 1. */
  get index(): number {
    return this.#leaderMeta.index;
  }

  /** The same value at another index. */
  at(index: number): CachedResult {
    return new CachedResult(this.found, index, this.#hooks, this.#texts);
  }

  /** @throws ConsulError like `wholeValue` */
  read(meta: ReadMeta): ReadReply<unknown> {
    return { meta, value: wholeValue(this.found.value) };
  }

  json(meta: ReadMeta, pretty: boolean): JsonReply {
    const { value } = this.found;
    this.#isEmpty ??= value instanceof LazyList ? value.length === 0 : isEmptyJson(value);
    return { meta, body: this.#text(pretty), isEmpty: this.#isEmpty };
  }

  /** Like `read`, with leader metadata. Always returns the same promise. */
  leaderRead(): Promise<ReadReply<unknown>> {
    this.#leaderRead ??= Promise.resolve(this.read(this.#leaderMeta));
    return this.#leaderRead;
  }

  /** Like `json`, with leader metadata. Returns the same promise unless the body is long. */
  leaderJson(pretty: boolean): Promise<JsonReply> {
    const form = pretty ? 'pretty' : 'compact';
    const known = this.#leaderJson[form];
    if (known !== undefined) return known;
    const json = this.json(this.#leaderMeta, pretty);
    if (!(json.body instanceof Uint8Array) || json.body !== this.#texts[form]) return Promise.resolve(json);
    const reply = Promise.resolve(json);
    this.#leaderJson[form] = reply;
    return reply;
  }

  /** Renders the whole body if that is quick. Otherwise the rest is rendered on demand. */
  #text(pretty: boolean): JsonBody {
    const form = pretty ? 'pretty' : 'compact';
    const texts = this.#texts;
    const known = texts[form];
    if (known !== undefined) return known instanceof ChunkedBody ? known.addReaders(1) : known;
    const { rendered, slices } = this.#hooks;
    const { value } = this.found;
    const parts = renderInParts(value, pretty);
    const partial: PartialBody = { text: '', lengthLeft: 0 };
    slices.tryOnce(renderInto(partial, parts, Number.POSITIVE_INFINITY));
    // A short body exceeds its time slice only under CPU starvation, so finish it anyway.
    if (partial.text.length + partial.lengthLeft <= CHUNK_LENGTH)
      runToCompletion(renderInto(partial, parts, CHUNK_LENGTH));
    const isWhole = partial.lengthLeft === 0;
    const bytes = compactBytes(Buffer.from(partial.text));
    const length = bytes.length + partial.lengthLeft;
    let isCached = length <= texts.maxCachedBytes;
    texts.maxCachedBytes &&= SEGMENT_BYTES;
    const { caller } = slices;
    let madeBytes = bytes.length;
    const renderNext = async () => {
      // Only readers that started together share the stream. Later ones render their own.
      if (!isCached) texts[form] = undefined;
      const chunk = await nextChunk(parts, slices, caller);
      // The estimate is far too low if the first items are the shortest.
      const countedBytes = Math.max(length, madeBytes);
      madeBytes += chunk?.length ?? 0;
      if (madeBytes > SEGMENT_BYTES) [isCached, texts.maxCachedBytes] = [false, 0];
      if (isCached && madeBytes > countedBytes) rendered(madeBytes - countedBytes);
      return chunk;
    };
    const text = isWhole ? bytes : new ChunkedBody(bytes, renderNext, isCached ? undefined : 1);
    if (text instanceof ChunkedBody) {
      text.expectedBytes = Math.min(length, SEGMENT_BYTES);
      text.renderAgain = () => {
        const again = renderInParts(value, pretty);
        return () => nextChunk(again, slices, caller);
      };
    }
    if (isCached || !isWhole) texts[form] = text;
    if (isCached) rendered(length);
    return text;
  }
}

interface PartialBody {
  text: string;
  lengthLeft: number;
}

async function nextChunk(
  parts: Parts,
  slices: TimeSlicer,
  caller: Flow | undefined,
): Promise<Uint8Array | undefined> {
  const chunk: PartialBody = { text: '', lengthLeft: 0 };
  await slices.resume(renderInto(chunk, parts, CHUNK_LENGTH), caller);
  return chunk.text === '' ? undefined : Buffer.from(chunk.text);
}

function* renderInto(partial: PartialBody, parts: Parts, length: number): Steps<void> {
  while (partial.text.length < length) {
    const { done, value } = parts.next();
    if (done === true) return;
    partial.text += value.text;
    partial.lengthLeft = value.lengthLeft;
    yield;
  }
}
