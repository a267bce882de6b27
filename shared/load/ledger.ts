/** Counts the memory of the connections, requests and responses on all listeners, which is taken before any token is checked. */

import {
  HEAP_SHARES,
  LARGE_REQUEST_BYTES,
  LEVELS,
  LIGHT_CALLERS_PART,
  MAX_UPLOAD_BUDGET_BYTES,
  SHARES,
} from './limits.ts';

export const MEMORY_EXHAUSTED = 'Too much memory is in use for requests, try again later.';

/** The objects that a waiting request needs besides its text. */
const REQUEST_BYTES = 3072;
/** The additional memory of a blocking query while a server holds it or a gateway has sent it upstream. */
const WAIT_BYTES = 4352;
/** The same at a gateway without middleware, whose Hono context and promises end before the wait. */
export const DETACHED_WAIT_BYTES = 2304;
/** What a socket or an HTTP/2 stream buffers. Agents and gateways have a separate budget for the bodies that they read. */
export const MAX_UNREAD_BODY_BYTES = 64 * 1024;
/** A header once it is parsed. */
const FIELD_BYTES = 32;
/** A query parameter is parsed, and then copied into the arguments of a read. */
const FIELDS_PER_SEPARATOR = Object.entries({ '\n': 1, '&': 6 });
/** Fields in a shorter text are not worth counting. */
const SHORT_TEXT_LENGTH = 256;
const WATCH = /[?&](?:index=0*[1-9%]|hash=[^&])|^(?:GET\n)?\/v1\/(?:watch\?|agent\/service\/hold\/)/;

interface Rule {
  /** The part that is on the heap. */
  readonly heap?: number;
  /**
   * For bytes that cannot be refused any more, such as waits that begin after an election. The total counts them only up to this
   * level and share, so that an excess does not get other clients' connections refused.
   */
  readonly countedTo?: { readonly level: number; readonly share: number };
}

const RULES = {
  connection: {},
  stream: { heap: 0.25 },
  request: { heap: 1 },
  largeRequest: {},
  partialRequest: {},
  wait: { heap: 1, countedTo: { level: LEVELS.lightWatch, share: 1 } },
  response: { countedTo: { level: LEVELS.idle, share: SHARES.response } },
  list: { heap: 1 },
  tlsBuffer: {},
  http2Window: {},
} satisfies Record<string, Rule>;

export type Account = keyof typeof RULES;

interface Book {
  bytes: number;
  /** The part of `bytes` that is in the total. */
  countedBytes: number;
  readonly add: (bytes: number) => void;
}

/** Bytes of one account, until they are released. */
export class Charge {
  readonly #book: Book;
  #bytes = 0;

  constructor(book: Book, bytes: number) {
    this.#book = book;
    this.resize(bytes);
  }

  get bytes(): number {
    return this.#bytes;
  }

  resize(bytes: number): void {
    if (bytes !== this.#bytes) this.#book.add(bytes - this.#bytes);
    this.#bytes = bytes;
  }

  /** Idempotent. */
  release(): void {
    this.resize(0);
  }
}

/** A connection, whose charge for `partialRequest` only `holdPartial` changes. */
export interface PartialHolder {
  readonly partial: Charge;
  destroy(): void;
}

/** Invariant: a book's `bytes` are the sum of its charges, and `#usedBytes` is the sum of all `countedBytes`. */
export class Ledger {
  /** The memory to which the shares refer. */
  limitBytes = Number.POSITIVE_INFINITY;
  /** The memory to which the levels refer. */
  totalBytes = Number.POSITIVE_INFINITY;
  /** The process's heap limit. */
  heapBytes = Number.POSITIVE_INFINITY;
  waitBytes = WAIT_BYTES;
  refusal = MEMORY_EXHAUSTED;
  /** @param isRouted whether the request has passed the middleware, which counts its response */
  onRefusal: ((isRouted?: boolean) => void) | undefined;
  #usedBytes = 0;
  #usedHeapBytes = 0;
  readonly #books = Object.fromEntries(
    Object.entries<Rule>(RULES).map(([account, rule]) => [account, this.#openBook(rule)]),
  ) as Record<Account, Book>;
  /** The holders of more than `REQUEST_BYTES`, and the sum of their excess. */
  readonly #partials = new Set<PartialHolder>();
  #largePartialBytes = 0;
  readonly #shared = new Map<unknown, { holders: number; readonly charge: Charge }>();

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** For the bodies of all unfinished requests. */
  get uploadBudgetBytes(): number {
    return Math.min(MAX_UPLOAD_BUDGET_BYTES, SHARES.upload * this.limitBytes);
  }

  /** Whether idle connections should make room. */
  get isShort(): boolean {
    return !this.fits(0, LEVELS.idle);
  }

  bytesOf(account: Account): number {
    return this.#books[account].bytes;
  }

  /** Counts bytes whether or not they fit. */
  charge(account: Account, bytes = 0): Charge {
    return new Charge(this.#books[account], bytes);
  }

  /** Counts what several holders have in common once, at the largest size that any has given. @returns the release, to call once */
  share(account: Account, key: unknown, bytes: number): () => void {
    const shared = this.#shared.get(key) ?? { holders: 0, charge: this.charge(account) };
    if (shared.holders++ === 0) this.#shared.set(key, shared);
    this.growShared(key, bytes);
    return () => {
      if (--shared.holders > 0) return;
      this.#shared.delete(key);
      shared.charge.release();
    };
  }

  /** Raises what is counted for a key to `bytes`, if it has a holder. */
  growShared(key: unknown, bytes: number): void {
    const charge = this.#shared.get(key)?.charge;
    charge?.resize(Math.max(bytes, charge.bytes));
  }

  /** 0 if the key has no holder. */
  sharedBytes(key: unknown): number {
    return this.#shared.get(key)?.charge.bytes ?? 0;
  }

  fits(bytes: number, level: number): boolean {
    return this.#usedBytes + bytes <= level * this.totalBytes;
  }

  fitsShare(account: Account & keyof typeof SHARES, bytes: number, share = SHARES[account]): boolean {
    return this.#books[account].bytes + bytes <= share * this.limitBytes;
  }

  /**
   * Applies the limits of a light caller, because the caller is not known yet. See `CallerState.admits`.
   *
   * @param bytes see `requestBytes`
   * @param target tells watches apart
   * @returns undefined if the request is refused
   */
  admitRequest(bytes: number, target: string): Charge | undefined {
    const account = bytes > LARGE_REQUEST_BYTES ? 'largeRequest' : 'request';
    const isSmall = account === 'request';
    const fitsWatch = this.#fitsWatch(bytes, 'lightWatch', isSmall);
    const fits = this.fitsShare(account, bytes) && (isSmall || this.fits(bytes, LEVELS.largeRequest));
    return fits && (fitsWatch || !isWatchTarget(target)) ? this.charge(account, bytes) : this.refuse();
  }

  /** Whether a request that has been admitted may go on as a watch. */
  fitsWatch(isLight = false): boolean {
    return this.#fitsWatch(0, isLight ? 'lightWatch' : 'watch', true);
  }

  /** Whether a caller who has many large requests may keep one that has been admitted. */
  fitsUpload(): boolean {
    return this.fitsShare('largeRequest', 0, (1 - LIGHT_CALLERS_PART) * SHARES.largeRequest);
  }

  /** Whether a client may open a TLS connection or an HTTP/2 stream. */
  admitsConnection(bytes: number, level = LEVELS.connection): boolean {
    return this.fits(bytes, level) || (this.refuse() ?? false);
  }

  /** Resizes a holder's charge. Beyond their share, the large holders that have gone longest without completing a request are destroyed. */
  holdPartial(holder: PartialHolder, bytes: number): void {
    const { partial } = holder;
    if (bytes < partial.bytes) this.#partials.delete(holder);
    this.#largePartialBytes +=
      Math.max(0, bytes - REQUEST_BYTES) - Math.max(0, partial.bytes - REQUEST_BYTES);
    partial.resize(bytes);
    if (bytes <= REQUEST_BYTES) return;
    for (const oldest of this.#partials.add(holder)) {
      if (this.#largePartialBytes <= SHARES.partialRequest * this.limitBytes) return;
      this.holdPartial(oldest, 0);
      this.refuse();
      oldest.destroy();
    }
  }

  refuse(isRouted = false): undefined {
    this.onRefusal?.(isRouted);
  }

  #fitsWatch(bytes: number, kind: keyof typeof HEAP_SHARES, isSmall: boolean): boolean {
    const { wait } = this.#books;
    return (
      (!isSmall || this.fitsShare('request', bytes, SHARES[kind])) &&
      this.#usedHeapBytes <= HEAP_SHARES[kind] * this.heapBytes &&
      this.fits(bytes + wait.bytes - wait.countedBytes, LEVELS[kind])
    );
  }

  #openBook({ countedTo, heap = 0 }: Rule): Book {
    const add = (bytes: number): void => {
      const before = book.countedBytes;
      book.bytes += bytes;
      book.countedBytes = book.bytes;
      if (countedTo !== undefined) {
        const roomBytes = Math.max(0, Math.floor(countedTo.level * this.totalBytes) - this.#usedBytes);
        book.countedBytes = Math.min(
          book.bytes,
          before + roomBytes,
          Math.floor(countedTo.share * this.limitBytes),
        );
      }
      this.#usedBytes += book.countedBytes - before;
      this.#usedHeapBytes += heap * bytes;
    };
    const book = { bytes: 0, countedBytes: 0, add };
    return book;
  }
}

/** Unlimited until the program's entry point sets the limits. */
export const ledger = new Ledger();

/**
 * Recognizes blocking queries, and streams that stay open like them, before a request is parsed.
 *
 * @param text the target, or a whole head with one field per line
 */
export function isWatchTarget(text: string): boolean {
  return WATCH.test(text);
}

/**
 * Estimates a request's memory. Its text counts twice, because caches and forwarding copy it.
 *
 * @param text the target, or a whole head with one field per line
 * @param bodyBytes the declared length of its body
 */
export function requestBytes(text: string, headers: readonly string[] = [], bodyBytes = 0): number {
  let [length, fields] = [text.length, headers.length];
  for (const each of headers) length += each.length;
  if (text.length > SHORT_TEXT_LENGTH)
    for (const [separator, weight] of FIELDS_PER_SEPARATOR)
      for (let at = text.indexOf(separator); at !== -1; at = text.indexOf(separator, at + 1))
        fields += weight;
  return REQUEST_BYTES + 2 * length + FIELD_BYTES * fields + Math.min(bodyBytes, MAX_UNREAD_BODY_BYTES);
}
