/** Bounds the memory of the requests in progress on all listeners, which is taken before any token is checked. */

export const MEMORY_EXHAUSTED = 'Too much memory is in use for requests, try again later.';

/** The objects that a waiting request needs besides its text. */
const REQUEST_BYTES = 3072;
/** A header or query parameter once it is parsed. */
const FIELD_BYTES = 32;
/** Above a head with a JWT or with many cookies. */
const LARGE_REQUEST_BYTES = 32 * 1024;
/** Fields in a shorter text are not worth counting. */
const SHORT_TEXT_LENGTH = 256;

/** Shares of the process's memory. They are separate, so that one kind of request cannot exclude the others. */
const SHARES = { small: 1 / 3, blocking: 0.3, large: 1 / 8, unparsed: 1 / 16 };
const BLOCKING = /[?&](?:index|hash)=/;

/** Invariant: each counter is the sum of what has been admitted and not yet released. */
export class RequestMemory {
  /** The memory of the process, or this thread's part of it. */
  limitBytes = Number.POSITIVE_INFINITY;
  onRefusal: (() => void) | undefined;
  #smallBytes = 0;
  #largeBytes = 0;
  #unparsedBytes = 0;

  /**
   * @param bytes see `requestBytes`
   * @param target tells blocking queries apart, which leave part of the small requests' share to heartbeats
   * @returns whether the request may start. If so, `release` must follow.
   */
  admit(bytes: number, target: string): boolean {
    if (bytes > LARGE_REQUEST_BYTES) {
      if (this.#largeBytes + bytes > SHARES.large * this.limitBytes) return this.#refuse();
      this.#largeBytes += bytes;
      return true;
    }
    const share = (this.#smallBytes + bytes) / this.limitBytes;
    if (share > SHARES.blocking && (share > SHARES.small || BLOCKING.test(target))) return this.#refuse();
    this.#smallBytes += bytes;
    return true;
  }

  /** For RPCs, which turn out to be blocking queries only after their admission. */
  admitBlocking(): boolean {
    return this.#smallBytes <= SHARES.blocking * this.limitBytes || this.#refuse();
  }

  release(bytes: number): void {
    if (bytes > LARGE_REQUEST_BYTES) this.#largeBytes -= bytes;
    else this.#smallBytes -= bytes;
  }

  /**
   * Records how many bytes of incomplete requests a connection holds.
   *
   * @returns false if the connection must close, and then record 0
   */
  resizeUnparsed(beforeBytes: number, bytes: number): boolean {
    this.#unparsedBytes += bytes - beforeBytes;
    return (
      bytes <= Math.max(beforeBytes, REQUEST_BYTES) ||
      this.#unparsedBytes <= SHARES.unparsed * this.limitBytes ||
      this.#refuse()
    );
  }

  #refuse(): false {
    this.onRefusal?.();
    return false;
  }
}

/** Unlimited until the program's entry point sets `limitBytes`. */
export const requestMemory = new RequestMemory();

/**
 * Estimates a request's memory. Its text counts twice, because caches and forwarding copy it.
 *
 * @param text the target, or a whole head with one field per line
 */
export function requestBytes(text: string, headers: readonly string[] = []): number {
  let [length, fields] = [text.length, headers.length];
  for (const each of headers) length += each.length;
  if (text.length > SHORT_TEXT_LENGTH)
    for (const separator of ['\n', '&'])
      for (let at = text.indexOf(separator); at !== -1; at = text.indexOf(separator, at + 1)) fields++;
  return REQUEST_BYTES + 2 * length + FIELD_BYTES * fields;
}
