/** Limits check output: probes keep the tail, and TTL updates keep the head. */

const decoder = new TextDecoder();

/**
 * A ring buffer of the last `limit` bytes, allocated on first use.
 *
 * Invariant: once full, `#next` is the position of the oldest byte.
 */
export class OutputBuffer {
  readonly #limit: number;
  #ring: Uint8Array | undefined;
  #next = 0;
  #total = 0;

  /** @param limit bytes, ≥ 1 */
  constructor(limit: number) {
    this.#limit = Math.max(1, limit);
  }

  /** Total bytes written, including dropped ones. */
  get totalBytes(): number {
    return this.#total;
  }

  get isTruncated(): boolean {
    return this.#total > this.#limit;
  }

  write(chunk: Uint8Array): void {
    this.#total += chunk.length;
    this.#ring ??= new Uint8Array(this.#limit);
    const retained = chunk.length > this.#limit ? chunk.subarray(chunk.length - this.#limit) : chunk;
    const untilEnd = this.#limit - this.#next;
    this.#ring.set(retained.subarray(0, untilEnd), this.#next);
    if (retained.length > untilEnd) this.#ring.set(retained.subarray(untilEnd), 0);
    this.#next = (this.#next + retained.length) % this.#limit;
  }

  bytes(): Uint8Array {
    if (this.#ring === undefined) return new Uint8Array();
    if (!this.isTruncated) return this.#ring.subarray(0, this.#total);
    const ordered = new Uint8Array(this.#limit);
    ordered.set(this.#ring.subarray(this.#next), 0);
    ordered.set(this.#ring.subarray(0, this.#next), this.#limit - this.#next);
    return ordered;
  }

  /** Decodes the buffered bytes. A split character becomes U+FFFD. */
  text(): string {
    return decoder.decode(this.bytes());
  }

  /** Like `text`, with Consul's truncation heading. Used by script checks. */
  textWithHeading(): string {
    if (!this.isTruncated) return this.text();
    return `Captured ${this.#limit} of ${this.#total} bytes\n...\n${this.text()}`;
  }
}

/** Truncates a TTL update's output to `limit` bytes and appends Consul's note. */
export function truncateTtlOutput(output: string, limit: number): string {
  // A UTF-16 code unit takes at most three UTF-8 bytes, so short strings need not be encoded.
  if (output.length * 3 <= limit) return output;
  const bytes = new TextEncoder().encode(output);
  if (bytes.length <= limit) return output;
  return `${decoder.decode(bytes.subarray(0, limit))} ... (captured ${limit} of ${bytes.length} bytes)`;
}

/** The output of a check whose TTL has expired. */
export function expiredTtlOutput(lastOutput: string): string {
  return lastOutput === ''
    ? 'TTL expired'
    : `TTL expired (last output before timeout follows): ${lastOutput}`;
}
