/** An in-process socket pair for tests. Written data arrives one event-loop turn later. */

import type { WireSocket } from '../connection.ts';

const HIGH_WATER_BYTES = 64 * 1024;

type Listener = (value?: never) => void;

export class PipeEnd implements WireSocket {
  destroyed = false;
  writableLength = 0;
  /** The number of write system calls that a real socket would have made. */
  writes = 0;
  /** The bandwidth limit of this direction. */
  bytesPerTurn = Number.POSITIVE_INFINITY;
  /** Silently stops all delivery to the other end. */
  isCut = false;
  #far: PipeEnd | undefined;
  readonly #listeners = new Map<string, Listener[]>();
  #outgoing: Uint8Array[] = [];
  #isCorked = false;
  #isPaused = false;
  #isMoving = false;
  #isEnded = false;
  #arrived: Buffer[] = [];

  static pair(): [PipeEnd, PipeEnd] {
    const ends: [PipeEnd, PipeEnd] = [new PipeEnd(), new PipeEnd()];
    ends[0].#far = ends[1];
    ends[1].#far = ends[0];
    return ends;
  }

  write(bytes: Uint8Array): boolean {
    if (this.destroyed) return false;
    this.#outgoing.push(Uint8Array.from(bytes));
    this.writableLength += bytes.length;
    if (!this.#isCorked) this.writes++;
    this.#move();
    return this.writableLength < HIGH_WATER_BYTES;
  }

  cork(): void {
    this.#isCorked = true;
    this.writes++;
  }

  uncork(): void {
    this.#isCorked = false;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#flow();
  }

  end(): void {
    this.#isEnded = true;
    this.#move();
  }

  destroy(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    setImmediate(() => {
      this.emit('close');
      if (!this.isCut) this.#far?.destroy();
    });
  }

  fail(error: Error): void {
    this.emit('error', error);
    this.destroy();
  }

  on(event: string, listener: (value: never) => void): this {
    this.#listeners.set(event, [...(this.#listeners.get(event) ?? []), listener as Listener]);
    if (event === 'data') setImmediate(() => this.#flow());
    return this;
  }

  emit(event: string, value?: unknown): void {
    for (const listener of this.#listeners.get(event) ?? []) listener(value as never);
  }

  #move(): void {
    if (this.#isMoving) return;
    this.#isMoving = true;
    setImmediate(() => {
      this.#isMoving = false;
      const wasFull = this.writableLength >= HIGH_WATER_BYTES;
      let left = this.isCut ? 0 : this.bytesPerTurn;
      while (left > 0 && this.#outgoing.length > 0) {
        const bytes = this.#outgoing.shift() as Uint8Array;
        const part = bytes.subarray(0, left);
        if (part.length < bytes.length) this.#outgoing.unshift(bytes.subarray(left));
        left -= part.length;
        this.writableLength -= part.length;
        this.#far?.receive(Buffer.from(part));
      }
      if (this.#outgoing.length > 0 && this.bytesPerTurn > 0 && !this.isCut) this.#move();
      else if (this.#outgoing.length === 0 && this.#isEnded) this.#far?.emit('end');
      if (wasFull && this.writableLength < HIGH_WATER_BYTES) this.emit('drain');
    });
  }

  receive(bytes: Buffer): void {
    this.#arrived.push(bytes);
    this.#flow();
  }

  #flow(): void {
    while (!this.#isPaused && !this.destroyed && this.#listeners.has('data')) {
      const bytes = this.#arrived.shift();
      if (bytes === undefined) return;
      this.emit('data', bytes);
    }
  }
}
