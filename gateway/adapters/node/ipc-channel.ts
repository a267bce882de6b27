/** The messages between a gateway's primary process and one of its workers. */

import type { Worker } from 'node:cluster';
import type { RateLimit } from '../../../shared/async/token-bucket.ts';
import type { Clock } from '../../../shared/env.ts';
import type { MetricFamily } from '../../../shared/telemetry/telemetry-export.ts';

export type IpcRequest =
  | { readonly type: 'take'; readonly key: string; readonly limit: RateLimit; readonly wanted: number }
  /** Reports the worker's held requests from an address, and requests the number in all other workers. */
  | { readonly type: 'held'; readonly address: string; readonly count: number }
  | { readonly type: 'get' | 'delete'; readonly key: string }
  | { readonly type: 'set'; readonly key: string; readonly base64: string; readonly ttlMs: number }
  /** Requests the metrics of the whole gateway. */
  | { readonly type: 'total'; readonly own: readonly MetricFamily[] }
  /** Requests the receiving worker's metrics. */
  | { readonly type: 'counts' }
  /** Its empty reply follows all that the primary sends in response to earlier messages. */
  | { readonly type: 'flush' }
  /** Tests the channel. A worker sends it regularly, and the primary responds with its own. */
  | { readonly type: 'ping' };

type Message =
  /** Without an ID, it gets no reply. */
  { readonly id?: number; readonly request: IpcRequest } | { readonly id: number; readonly reply: unknown };

/** Sent by a process when all of its listeners are open. */
export const STARTED = 'started';

export const IPC_TIMEOUT_MS = 1000;
const MAX_MISSED_PINGS = 3;
/** Calls beyond this many pending ones resolve to undefined immediately. */
const MAX_PENDING = 10_000;

/** Bidirectional IPC calls. A call that times out resolves to undefined. */
export class IpcChannel {
  readonly #peer: Worker;
  readonly #clock: Clock;
  readonly #pending = new Map<number, (reply: unknown) => void>();
  #lastId = 0;
  #missedPings = 0;
  #isPinging = false;
  #hasLostMessage = false;

  /** @param peer the worker's handle, in either the primary or the worker itself */
  constructor(peer: Worker, clock: Clock, reply: (request: IpcRequest) => unknown) {
    this.#peer = peer;
    this.#clock = clock;
    // This class sends with a callback, so a failed write was one of the cluster module's.
    peer.on('error', ({ syscall }: NodeJS.ErrnoException) => {
      this.#hasLostMessage ||= syscall === 'write';
    });
    // Node drops a connection for which the worker has no free descriptor, and has no public event for that.
    peer.process.on('internalMessage', ({ cmd }: { readonly cmd: string }) => {
      this.#hasLostMessage ||= cmd === 'NODE_HANDLE_NACK';
    });
    peer.on('message', async (message: Message | typeof STARTED) => {
      if (message === STARTED) return;
      if ('request' in message) {
        const result = await reply(message.request);
        if (message.id !== undefined && !this.#hasLostMessage) this.#send({ id: message.id, reply: result });
        return;
      }
      this.#missedPings = 0;
      this.#pending.get(message.id)?.(message.reply);
    });
  }

  /**
   * Once a message of the cluster module is lost, often without an error, the worker never gets another connection.
   * Call this only after hearing from the peer. A stopped one then misses no pings, and a slow one replies late.
   */
  async isBroken(): Promise<boolean> {
    if (this.#isPinging) return false;
    this.#isPinging = true;
    this.#missedPings++;
    await this.call({ type: 'ping' });
    this.#isPinging = false;
    return this.#hasLostMessage || this.#missedPings >= MAX_MISSED_PINGS;
  }

  call(request: IpcRequest, timeoutMs = IPC_TIMEOUT_MS): Promise<unknown> {
    if (this.#pending.size >= MAX_PENDING) return Promise.resolve(undefined);
    const id = ++this.#lastId;
    return new Promise((resolve) => {
      const settle = (reply: unknown) => {
        this.#pending.delete(id);
        timeout.cancel();
        resolve(reply);
      };
      const timeout = this.#clock.setTimer(timeoutMs, () => settle(undefined));
      this.#pending.set(id, settle);
      this.#send({ id, request });
    });
  }

  /** Expects no reply. Resolves when the request has left this process, or is lost. */
  notify(request: IpcRequest): Promise<void> {
    return new Promise((resolve) => this.#peer.send({ request }, () => resolve()));
  }

  #send(message: Message): void {
    // If the message is lost, its call times out.
    this.#peer.send(message, () => undefined);
  }
}
