/** Bounds the memory of the requests and connections on all listeners, which is taken before any token is checked. */

export const MEMORY_EXHAUSTED = 'Too much memory is in use for requests, try again later.';
/** Leaves room for the largest requests. */
export const MIN_MEMORY_LIMIT_BYTES = 128 * 1024 * 1024;

/** The objects that a waiting request needs besides its text. */
const REQUEST_BYTES = 3072;
/** What a blocking query needs further, while a server holds it or a gateway has sent it upstream. */
const WAIT_BYTES = 4352;
/** The same at a gateway without middleware, whose Hono context and promises end before the wait. */
export const DETACHED_WAIT_BYTES = 2304;
/** A header once it is parsed. */
const FIELD_BYTES = 32;
/** A query parameter is parsed, and then copied into the arguments of a read. */
const FIELDS_PER_SEPARATOR = Object.entries({ '\n': 1, '&': 6 });
/** Above a head with a JWT or with many cookies. */
const LARGE_REQUEST_BYTES = 32 * 1024;
/** Fields in a shorter text are not worth counting. */
const SHORT_TEXT_LENGTH = 256;

/** Shares of the process's memory. They are separate, so that one kind of request cannot exclude the others. */
const SHARES = { small: 1 / 3, blocking: 0.3, large: 1 / 8, unparsed: 1 / 16 };
/** Levels of the total, which includes connections. What is needed least is refused first. */
const LEVELS = { idle: 0.905, blocking: 0.91, multiplexedBlocking: 0.92, connection: 0.94, large: 0.96 };
/** Blocking queries are refused beyond this share of the heap. From 0.8, V8 may give up on it. */
const HEAP_SHARE = 0.68;
const WATCH = /[?&](?:index=0*[1-9%]|hash=[^&])|^(?:GET\n)?\/v1\/(?:watch\?|agent\/service\/hold\/)/;

/** Invariant: each counter is the sum of what has been admitted and not yet released, and `#usedBytes` is their sum. */
export class RequestMemory {
  /** The memory to which the requests' shares refer. */
  limitBytes = Number.POSITIVE_INFINITY;
  /** The memory for requests and connections. */
  totalBytes = Number.POSITIVE_INFINITY;
  /** The process's heap limit. */
  heapBytes = Number.POSITIVE_INFINITY;
  /** Must not change after the first wait. */
  waitBytes = WAIT_BYTES;
  refusal = MEMORY_EXHAUSTED;
  /** @param isRouted whether the request has passed the middleware, which counts its response */
  onRefusal: ((isRouted?: boolean) => void) | undefined;
  #usedBytes = 0;
  #smallBytes = 0;
  #otherHeapBytes = 0;
  #largeBytes = 0;
  #unparsedBytes = 0;
  /** The part of the waits that `#usedBytes` leaves out; see `addWaits`. */
  #excessWaitBytes = 0;

  /** Whether idle connections should make room. */
  get isShort(): boolean {
    return !this.#fits(0, LEVELS.idle);
  }

  /** What can be added before anything is closed or refused. Negative while memory is short. */
  get spareBytes(): number {
    return this.#roomBytes(LEVELS.idle);
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /**
   * @param bytes see `requestBytes`
   * @param target tells blocking queries apart, which leave part of the small requests' share to heartbeats
   * @param isMultiplexed whether its connection has other requests, so that a refusal frees little
   * @returns whether the request may start. If so, `release` must follow.
   */
  admit(bytes: number, target: string, isMultiplexed = false): boolean {
    const level = isMultiplexed ? LEVELS.multiplexedBlocking : LEVELS.blocking;
    if (!this.#fitsBlocking(bytes, level) && isWatchTarget(target)) return this.#refuse();
    if (bytes > LARGE_REQUEST_BYTES) {
      if (this.#largeBytes + bytes > SHARES.large * this.limitBytes || !this.#fits(bytes, LEVELS.large))
        return this.#refuse();
      this.#largeBytes += bytes;
    } else {
      const share = (this.#smallBytes + bytes) / this.limitBytes;
      if (share > SHARES.blocking && (share > SHARES.small || isWatchTarget(target))) return this.#refuse();
      this.#smallBytes += bytes;
    }
    this.addToTotal(bytes);
    return true;
  }

  /** For RPCs, which turn out to be blocking queries only after their admission. */
  admitBlocking(): boolean {
    const hasShare = this.#smallBytes <= SHARES.blocking * this.limitBytes;
    return (hasShare && this.#fitsBlocking(0, LEVELS.multiplexedBlocking)) || this.#refuse();
  }

  /** Whether a client may open a TLS connection or an HTTP/2 stream. */
  admitConnection(bytes: number): boolean {
    return this.#fits(bytes, LEVELS.connection) || this.#refuse();
  }

  release(bytes: number): void {
    if (bytes > LARGE_REQUEST_BYTES) this.#largeBytes -= bytes;
    else this.#smallBytes -= bytes;
    this.addToTotal(-bytes);
  }

  /**
   * Counts blocking queries that begin, or with a negative number end, their wait. A wait can begin long after its
   * admission, as after an election. Beyond their level, waits therefore count only against further blocking queries.
   */
  addWaits(count: number): void {
    const bytes = this.#excessWaitBytes + count * this.waitBytes;
    const fittingBytes = Math.min(bytes, Math.max(0, this.#roomBytes(LEVELS.multiplexedBlocking)));
    this.#excessWaitBytes = bytes - fittingBytes;
    this.addToTotal(fittingBytes, count * this.waitBytes);
  }

  /** Counts memory outside the requests' shares. The caller subtracts it again. @param heapBytes the part on the heap */
  addToTotal(bytes: number, heapBytes = 0): void {
    this.#otherHeapBytes += heapBytes;
    this.#usedBytes += bytes;
  }

  /**
   * Records how many bytes of incomplete requests a connection holds.
   *
   * @returns false if the connection must close, and then record 0
   */
  resizeUnparsed(beforeBytes: number, bytes: number): boolean {
    this.#unparsedBytes += bytes - beforeBytes;
    this.addToTotal(bytes - beforeBytes);
    return (
      bytes <= Math.max(beforeBytes, REQUEST_BYTES) ||
      this.#unparsedBytes <= SHARES.unparsed * this.limitBytes ||
      this.#refuse()
    );
  }

  #fits(bytes: number, level: number): boolean {
    return bytes <= this.#roomBytes(level);
  }

  #roomBytes(level: number): number {
    return Math.floor(level * this.totalBytes) - this.#usedBytes;
  }

  #fitsBlocking(bytes: number, level: number): boolean {
    const fitsHeap = this.#smallBytes + this.#otherHeapBytes <= HEAP_SHARE * this.heapBytes;
    return fitsHeap && this.#fits(bytes + this.#excessWaitBytes, level);
  }

  #refuse(): false {
    this.onRefusal?.();
    return false;
  }
}

/** Unlimited until the program's entry point sets the limits. */
export const requestMemory = new RequestMemory();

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
 */
export function requestBytes(text: string, headers: readonly string[] = []): number {
  let [length, fields] = [text.length, headers.length];
  for (const each of headers) length += each.length;
  if (text.length > SHORT_TEXT_LENGTH)
    for (const [separator, weight] of FIELDS_PER_SEPARATOR)
      for (let at = text.indexOf(separator); at !== -1; at = text.indexOf(separator, at + 1))
        fields += weight;
  return REQUEST_BYTES + 2 * length + FIELD_BYTES * fields;
}
