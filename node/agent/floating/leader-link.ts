/** Keeps one long poll open at the leader, and replaces it whenever this agent has messages to send. */

import { type Backoff, backoffMs } from '../../../shared/async/backoff.ts';
import type { Env, Timer } from '../../../shared/env.ts';
import { type ConsulError, type ErrorCode, toConsulError } from '../../../shared/errors.ts';
import {
  type ExchangeRequest,
  type ExchangeResponse,
  MAX_BATCH,
  type OpinionRequest,
  type Task,
  type TaskResult,
  type Verdict,
} from '../../rpc/floating-messages.ts';
import type { Contact } from './opinion-requests.ts';

export interface LeaderLinkOptions {
  readonly env: Env;
  readonly send: (request: Omit<ExchangeRequest, 'node'>) => Promise<ExchangeResponse>;
  readonly takeRequests: () => OpinionRequest[];
  /** Called on every failed exchange, and whenever the leader's epoch changes. */
  readonly onContact: (before: Contact | undefined, contact: Contact, error?: ConsulError) => void;
  readonly onVerdict: (verdict: Verdict) => void;
  /** Never rejects. */
  readonly run: (task: Task) => TaskResult | undefined | Promise<TaskResult | undefined>;
}

const BACKOFF: Backoff = { initialMs: 100, maxMs: 2000, jitter: [0.5, 1.5] };
const UNSUPPORTED_BACKOFF: Backoff = { ...BACKOFF, initialMs: 10_000, maxMs: 10_000 };
/** Each exchange ends its predecessor, so more are in flight only while a server hangs. */
const MAX_IN_FLIGHT = 4;
/** The servers understood the request and will not serve it. */
const REFUSALS: readonly ErrorCode[] = ['refused', 'bad-request', 'permission-denied', 'not-found'];

/** Invariant: until `stop`, the newest exchange is in flight, or `#timer` is set to start one. */
export class LeaderLink {
  readonly #options: LeaderLinkOptions;
  readonly #started = new Set<number>();
  readonly #finished: ExchangeRequest['finished'] = [];
  /** Empty without contact, which makes the leader respond at once. */
  #epoch = '';
  #hasResponded = false;
  #contact: Contact | undefined;
  #newest = 0;
  #isPolling = false;
  #inFlight = 0;
  #failures = 0;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: LeaderLinkOptions) {
    this.#options = options;
  }

  /** Whether a leader has ever accepted an exchange. Unlike `contact`, it lasts through an election. */
  get hasResponded(): boolean {
    return this.#hasResponded;
  }

  /** Undefined until the first exchange has ended. */
  get contact(): Contact | undefined {
    return this.#contact;
  }

  /** Sends the messages of this event-loop turn together. */
  flush(): void {
    if (this.#timer === undefined) this.#schedule(0);
  }

  /** Ends a backoff. */
  retry(): void {
    if (this.#epoch === '') this.#schedule(0);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (this.#isStopped) return;
    this.#timer = this.#options.env.clock.setTimer(delayMs, () => {
      this.#timer = undefined;
      void this.#exchange();
    });
  }

  async #exchange(): Promise<void> {
    if (this.#inFlight >= MAX_IN_FLIGHT) return;
    const requests = this.#options.takeRequests();
    const started = [...this.#started];
    const finished = this.#finished.splice(0, MAX_BATCH);
    if (this.#isPolling && requests.length + started.length + finished.length === 0) return;
    this.#started.clear();
    const number = ++this.#newest;
    this.#isPolling = true;
    this.#inFlight++;
    const outcome = await this.#options
      .send({ epoch: this.#epoch, doubts: requests, started, finished })
      .then(
        (response) => ({ response }),
        (error: unknown) => ({ error: toConsulError(error) }),
      );
    this.#inFlight--;
    if (number === this.#newest) this.#isPolling = false;
    if (this.#isStopped) return;
    if ('error' in outcome) this.#onFailure(outcome.error);
    else this.#onResponse(outcome.response);
  }

  #onResponse({ epoch, tasks, verdicts }: ExchangeResponse): void {
    this.#hasResponded = true;
    this.#failures = 0;
    if (epoch !== this.#epoch) {
      this.#reset(epoch);
      this.#setContact('established');
    }
    // A relayed heartbeat must come before the verdict on its expiry.
    for (const { id, task } of tasks) void this.#run(id, task);
    for (const verdict of verdicts) this.#options.onVerdict(verdict);
    this.#schedule(0);
  }

  #onFailure(error: ConsulError): void {
    const isRefused = REFUSALS.includes(error.code);
    this.#reset('');
    // Another exchange in flight may be waiting on the same broken path.
    this.#isPolling = false;
    this.#setContact(isRefused ? 'unsupported' : 'lost', error);
    const backoff = isRefused ? UNSUPPORTED_BACKOFF : BACKOFF;
    this.#schedule(backoffMs(backoff, this.#failures++, this.#options.env.random.next()));
  }

  #setContact(contact: Contact, error?: ConsulError): void {
    const before = this.#contact;
    this.#contact = contact;
    this.#options.onContact(before, contact, error);
  }

  /** The leader ignores the results of an earlier epoch. */
  #reset(epoch: string): void {
    this.#epoch = epoch;
    this.#started.clear();
    this.#finished.length = 0;
  }

  async #run(id: number, task: Task): Promise<void> {
    const epoch = this.#epoch;
    this.#started.add(id);
    const result = await this.#options.run(task);
    if (epoch !== this.#epoch) return;
    this.#started.delete(id);
    this.#finished.push({ id, result: result ?? null });
    this.flush();
  }
}
