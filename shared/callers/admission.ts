/** Counts and queues one HTTP request, DNS query or RPC, from its arrival to the end of its response. */

import type { Cancellation } from '../async/cancellation.ts';
import type { Clock } from '../env.ts';
import { ledger } from '../load/ledger.ts';
import {
  type BodyLimits,
  HEAVY_CALLER_BODIES,
  LIGHT_CALLER_BODIES,
  LIGHT_CALLER_REQUESTS,
  NOTABLE_WAIT_MS,
  OVERLOAD_MS,
  UPLOAD_PARTS,
} from '../load/limits.ts';
import { Flow, type Scheduler, type Task } from '../load/scheduler.ts';
import type { PlannedWait, WaitEnds } from '../load/wait-ends.ts';
import type { UploadGate, UploadPass } from './upload-gate.ts';

/**
 * A caller that exceeds this for `OVERLOAD_MS` has its further uploads queued. Raft replicates at most this much at once,
 * so they would only fill buffers that all callers share.
 */
const MAX_UPLOAD_BYTES = 8 << 20;
/** Smaller bodies, such as renewals and heartbeats, never wait behind uploads. Larger ones are streamed. */
const UPLOAD_BYTES = { min: 16 << 10, max: 1 << 20 };
/** Decoding a body of this size takes microseconds. */
const SMALL_BODY_BYTES = 1024;

/** The usage and queue of one caller, which is identified by its token and client address. */
export class CallerState extends Flow {
  /** The secret, which never leaves the process. */
  readonly token: string;
  /** Since the last report. Counted only where a request enters the cluster. */
  requests = 0;
  bytes = 0;
  /** Since the last report. Counted where a request waits. */
  delayed = 0;
  /** The open blocking queries and streams that entered the cluster here. */
  watchers = 0;
  /** The requests in progress, waiting or not. */
  open = 0;
  seenMs = 0;
  uploadBytes = 0;
  /** The part of `uploadBytes` that has arrived. */
  receivedBytes = 0;
  /** Set from when `receivedBytes` reaches the limit, which slow senders cannot cause, until `uploadBytes` is below it. */
  fullSinceMs: number | undefined;
  waitingUploads = 0;
  /** Those that are being sent, or have their memory reserved. */
  largeResponses = 0;
  readonly #countDelayed: (requests: number) => void;

  constructor(token: string, address: string, countDelayed: (requests: number) => void) {
    super(address);
    this.token = token;
    this.#countDelayed = countDelayed;
  }

  get bodyLimits(): BodyLimits {
    // A light caller's largest bodies must leave half of a small budget.
    const requests = Math.min(LIGHT_CALLER_REQUESTS, ledger.uploadBudgetBytes / 2 / UPLOAD_BYTES.max);
    return this.open - this.watchers < requests ? LIGHT_CALLER_BODIES : HEAVY_CALLER_BODIES;
  }

  /** Whether its next request leaves room in the memory for light callers. The caller responds with 503 if not. */
  admits({ isWatcher, bodyBytes = 0 }: Arrival): boolean {
    const fits = isWatcher
      ? ledger.fitsWatch(this.open < LIGHT_CALLER_REQUESTS)
      : bodyBytes < UPLOAD_BYTES.min || this.#hasFewUploads() || ledger.fitsUpload();
    return fits || (ledger.refuse(true) ?? false);
  }

  /** Under a small budget, uploads wait before they reach `MAX_UPLOAD_BYTES`. */
  #hasFewUploads(): boolean {
    return this.uploadBytes < MAX_UPLOAD_BYTES && this.waitingUploads < LIGHT_CALLER_REQUESTS;
  }

  override onDelayed(requests = 1): void {
    this.delayed += requests;
    this.#countDelayed(requests);
  }
}

export interface Arrival {
  /** Whether a gateway or another agent has counted the request. */
  readonly isForwarded?: boolean;
  readonly isWatcher?: boolean;
  /** Its client may close without waiting for the response, so it is dropped only from a lasting backlog. */
  readonly isWrite?: boolean;
  /** A disconnect would destroy the unread body, so the request is queued only in `bodyReceived`. */
  readonly isBodyPending?: boolean;
  /** The declared length of a body that is still to be read. */
  readonly bodyBytes?: number;
}

/** Watchers with equal keys will share one wait. Called only for a watcher that is queued. */
export type WaitKey = () => string | undefined;

/** The state that the requests of one process share. */
export interface Shared {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly waitEnds: WaitEnds;
  readonly uploads: UploadGate;
}

export class Admission {
  /** Set if the request must wait. Resolves to false if it is dropped first. */
  readonly ready: Promise<boolean> | undefined;
  readonly caller: CallerState;
  readonly #shared: Shared;
  readonly #sinceMs: number;
  readonly #arrival: Arrival;
  #task: Task | undefined;
  #uploadBytes = 0;
  #receivedBytes = 0;
  #pass: UploadPass | undefined;
  #hasEnded = false;
  #holdsResponse = false;
  #wait: PlannedWait | undefined;

  constructor(caller: CallerState, arrival: Arrival, shared: Shared, waitKey?: WaitKey) {
    const { clock, scheduler } = shared;
    const { isForwarded = false, isWatcher = false, bodyBytes = 0 } = arrival;
    this.caller = caller;
    this.#shared = shared;
    this.#sinceMs = caller.seenMs = clock.monotonicMs();
    this.#arrival = arrival;
    caller.open++;
    if (isWatcher && !isForwarded) caller.watchers++;
    if (!isForwarded) caller.requests++;
    this.countBytes(bodyBytes);
    const bytes = bodyBytes < UPLOAD_BYTES.min ? 0 : Math.min(bodyBytes, UPLOAD_BYTES.max);
    const mustWait = bytes > 0 && scheduler.isSharing && (this.#isFull() || !this.#hasRoom(bytes));
    this.ready = mustWait ? this.#afterUploads(bytes) : this.#enqueue(bytes);
    if (!isWatcher || this.ready === undefined) return;
    // Otherwise the memory limit would admit a whole burst before the first of its waits counts.
    const release = ledger.share('wait', waitKey?.() ?? this, ledger.waitBytes);
    void this.ready.then(() => {
      release();
      this.#task = undefined;
    });
  }

  /** The time since the request arrived. */
  get ageMs(): number {
    return this.#shared.clock.monotonicMs() - this.#sinceMs;
  }

  /** Whether the request is late, and one of many that its caller waits for. */
  get isBacklogged(): boolean {
    return (
      this.#shared.scheduler.isSharing &&
      this.caller.open - this.caller.watchers > LIGHT_CALLER_REQUESTS &&
      this.#isLate()
    );
  }

  /** The wait of a blocking query from a client, counted from its arrival. See `WaitEnds.plan`. */
  plannedWaitMs(waitMs: number, subject: string): number {
    if (!this.#hasEnded)
      this.#wait ??= this.#shared.waitEnds.plan(this.#sinceMs, waitMs, subject, this.caller.watchers);
    return this.#wait?.waitMs ?? waitMs;
  }

  /** Queues a blocking query's response too, because one change or timeout can end thousands. */
  paced<T>(response: Promise<T>, gone?: Cancellation): Promise<T> {
    return this.#arrival.isWatcher
      ? this.#shared.scheduler.resumeAfter(response, this.caller, gone)
      : response;
  }

  /** Call when the body has been read. Handling one that is large, or arrived later, is a new task. */
  bodyReceived(): Promise<unknown> | undefined {
    const caller = this.caller;
    if (!this.#hasEnded) caller.receivedBytes += this.#uploadBytes - this.#receivedBytes;
    if (!this.#hasEnded) this.#pass?.received();
    this.#receivedBytes = this.#uploadBytes;
    if (caller.receivedBytes >= MAX_UPLOAD_BYTES) caller.fullSinceMs ??= this.#shared.clock.monotonicMs();
    if (this.#hasEnded || (this.#uploadBytes === 0 && this.#shared.scheduler.current === caller))
      return undefined;
    this.#task = this.#shared.scheduler.enqueue(caller);
    return this.#task?.ready;
  }

  /** Counts a large response for its caller until `end`. Idempotent. */
  holdResponse(): void {
    if (!this.#hasEnded && !this.#holdsResponse) this.caller.largeResponses++;
    this.#holdsResponse = true;
  }

  countBytes(bytes: number): void {
    if (!this.#arrival.isForwarded) this.caller.bytes += bytes;
  }

  /** Call when the response has ended or the client has gone. Idempotent. */
  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    const caller = this.caller;
    caller.open--;
    if (this.#holdsResponse) caller.largeResponses--;
    if (this.#arrival.isWatcher && !this.#arrival.isForwarded) caller.watchers--;
    this.#wait?.release();
    this.#pass?.release();
    if (this.#task !== undefined && (!this.#arrival.isWrite || this.#shared.scheduler.hasLastingBacklog()))
      this.#shared.scheduler.cancel(this.#task);
    if (this.#uploadBytes === 0) return;
    caller.uploadBytes -= this.#uploadBytes;
    caller.receivedBytes -= this.#receivedBytes;
    if (caller.uploadBytes < MAX_UPLOAD_BYTES && caller.waitingUploads === 0) caller.fullSinceMs = undefined;
  }

  #isFull(): boolean {
    return this.#shared.clock.monotonicMs() - (this.caller.fullSinceMs ?? Infinity) > OVERLOAD_MS;
  }

  /** Without these limits, a burst would take the whole budget for bodies, and the rest of it would be refused. */
  #hasRoom(bytes: number): boolean {
    const { clock, uploads } = this.#shared;
    return (
      this.caller.uploadBytes < UPLOAD_PARTS.oneCaller * ledger.uploadBudgetBytes &&
      (bytes <= LIGHT_CALLER_BODIES.smallBytes || uploads.isOpen(clock.monotonicMs()))
    );
  }

  #isLate(): boolean {
    return this.#shared.clock.monotonicMs() - this.#sinceMs > NOTABLE_WAIT_MS;
  }

  #enqueue(uploadBytes: number): Promise<boolean> | undefined {
    this.#uploadBytes = uploadBytes;
    this.caller.uploadBytes += uploadBytes;
    const { bodyBytes = 0, isBodyPending } = this.#arrival;
    if (uploadBytes > 0)
      this.#pass = this.#shared.uploads.enter(uploadBytes, this.#shared.clock.monotonicMs());
    if (isBodyPending) return undefined;
    this.#task =
      bodyBytes > SMALL_BODY_BYTES
        ? this.#shared.scheduler.enqueue(this.caller)
        : this.#shared.scheduler.enqueueSmall(this.caller, this.#sinceMs);
    return this.#task?.ready;
  }

  async #afterUploads(bytes: number): Promise<boolean> {
    const caller = this.caller;
    let queued: Promise<boolean> | undefined;
    const tryStart = (): boolean => {
      if ((this.#isFull() && caller.uploadBytes >= MAX_UPLOAD_BYTES) || !this.#hasRoom(bytes)) return false;
      queued = this.#enqueue(bytes);
      return true;
    };
    caller.waitingUploads++;
    const wait = { tryStart, isCancelled: () => this.#hasEnded, flow: caller };
    const hasStarted = await this.#shared.scheduler.until('upload', wait);
    if (--caller.waitingUploads === 0 && caller.uploadBytes < MAX_UPLOAD_BYTES)
      caller.fullSinceMs = undefined;
    return hasStarted && (queued ?? true);
  }
}

/** A Content-Length that is absent or invalid counts as 0. */
export function declaredBytes(contentLength: string | undefined): number {
  const bytes = Number(contentLength ?? 0);
  return bytes > 0 && bytes < 2 ** 32 ? bytes : 0;
}
