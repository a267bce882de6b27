/** Delivers the leader's tasks and verdicts to agents through their long polls, and collects the results. */

import { type Env, randomUuid, type Timer } from '../../../../shared/env.ts';
import { REPOLL_MS } from '../../../../shared/floating/floating-timing.ts';
import {
  type ExchangeRequest,
  type ExchangeResponse,
  MAX_BATCH,
  type Task,
  type TaskResult,
  type Verdict,
} from '../../../rpc/floating-messages.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import { notLeader } from '../../leadership.ts';

/** An idle poll lasts between this and twice this. Keepalives on the connection detect a dead peer sooner. */
const POLL_MS = 60_000;
/** Per agent, for unfinished tasks and for undelivered verdicts. */
const MAX_PENDING = 4096;

interface PendingTask {
  readonly task: Task;
  readonly onStarted: (() => void) | undefined;
  readonly finish: (result: TaskResult | undefined) => void;
}

interface Mailbox {
  epoch: string;
  readonly tasks: Map<number, PendingTask>;
  readonly unsent: Set<number>;
  readonly verdicts: Verdict[];
  poll: (PromiseWithResolvers<ExchangeResponse> & { readonly timer: Timer }) | undefined;
  lastResponseMs: number;
  isFlushScheduled: boolean;
}

/**
 * A message is sent at most once. Invariant: each agent has at most one waiting poll, and every task is finished by its
 * time limit.
 */
export class Mailboxes {
  readonly #env: Env;
  readonly #mailboxes = new Map<string, Mailbox>();
  #lastTask = 0;
  #isStopped = false;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Takes an agent's results, and resolves with its next messages. Rejects when leadership ends. */
  exchange({ epoch, finished, node, started }: ExchangeRequest): Promise<ExchangeResponse> {
    if (this.#isStopped) return Promise.reject(notLeader());
    const mailbox = this.#mailboxOf(node);
    this.#respond(mailbox, { epoch: mailbox.epoch, tasks: [], verdicts: [] });
    const { clock, random } = this.#env;
    const timer = clock.setTimer(POLL_MS * (1 + random.next()), () => this.#flush(mailbox));
    const poll = { ...Promise.withResolvers<ExchangeResponse>(), timer };
    mailbox.poll = poll;
    if (epoch === mailbox.epoch) {
      for (const id of started) mailbox.tasks.get(id)?.onStarted?.();
      for (const { id, result } of finished) mailbox.tasks.get(id)?.finish(result ?? undefined);
    }
    if (epoch !== mailbox.epoch || mailbox.unsent.size > 0 || mailbox.verdicts.length > 0)
      this.#scheduleFlush(mailbox);
    return poll.promise;
  }

  /** Resolves with undefined if the agent cannot run the task or has no result within the limit. */
  ask(node: string, task: Task, limitMs: number, onStarted?: () => void): Promise<TaskResult | undefined> {
    const mailbox = this.#mailboxOf(node);
    if (this.#isStopped || mailbox.tasks.size >= MAX_PENDING) return Promise.resolve(undefined);
    const { promise, resolve } = Promise.withResolvers<TaskResult | undefined>();
    const id = ++this.#lastTask;
    const finish = (result?: TaskResult) => {
      timer.cancel();
      mailbox.tasks.delete(id);
      mailbox.unsent.delete(id);
      resolve(result);
    };
    const timer = this.#env.clock.setTimer(limitMs, () => {
      // A follower that repeats the agent's poll hides the gap, after which TTL checks need a grace period.
      if (task.kind === 'heartbeat') mailbox.epoch = randomUuid(this.#env.random);
      finish();
    });
    mailbox.tasks.set(id, { task, onStarted, finish });
    mailbox.unsent.add(id);
    this.#scheduleFlush(mailbox);
    return promise;
  }

  /** An agent repeats a request whose verdict is lost. */
  tell(node: string, verdict: Verdict): void {
    const mailbox = this.#mailboxOf(node);
    if (mailbox.verdicts.length < MAX_PENDING) mailbox.verdicts.push(verdict);
    this.#scheduleFlush(mailbox);
  }

  /** Whether the request continues an unbroken contact, so that its messages count. */
  isCurrent({ epoch, node }: ExchangeRequest): boolean {
    return this.#mailboxes.get(nameKey(node))?.epoch === epoch;
  }

  /** Whether the agent is polling, as far as the leader can tell. */
  isResponsive(node: string): boolean {
    const mailbox = this.#mailboxes.get(nameKey(node));
    if (mailbox === undefined) return false;
    return mailbox.poll !== undefined || this.#env.clock.monotonicMs() - mailbox.lastResponseMs < REPOLL_MS;
  }

  /** Drops the mailboxes of agents that no longer poll. */
  prune(): void {
    for (const [key, { tasks }] of this.#mailboxes)
      if (tasks.size === 0 && !this.isResponsive(key)) this.#mailboxes.delete(key);
  }

  stop(): void {
    this.#isStopped = true;
    for (const { poll, tasks } of this.#mailboxes.values()) {
      poll?.timer.cancel();
      poll?.reject(notLeader());
      for (const { finish } of tasks.values()) finish(undefined);
    }
    this.#mailboxes.clear();
  }

  #mailboxOf(node: string): Mailbox {
    const mailbox = this.#mailboxes.get(nameKey(node)) ?? {
      epoch: randomUuid(this.#env.random),
      tasks: new Map(),
      unsent: new Set(),
      verdicts: [],
      poll: undefined,
      lastResponseMs: Number.NEGATIVE_INFINITY,
      isFlushScheduled: false,
    };
    this.#mailboxes.set(nameKey(node), mailbox);
    return mailbox;
  }

  /** The messages of one event-loop turn share a response. */
  #scheduleFlush(mailbox: Mailbox): void {
    if (mailbox.isFlushScheduled || mailbox.poll === undefined) return;
    mailbox.isFlushScheduled = true;
    this.#env.clock.setTimer(0, () => {
      mailbox.isFlushScheduled = false;
      this.#flush(mailbox);
    });
  }

  #flush(mailbox: Mailbox): void {
    if (mailbox.poll === undefined) return;
    const tasks: ExchangeResponse['tasks'] = [];
    for (const id of mailbox.unsent) {
      if (tasks.length === MAX_BATCH) break;
      mailbox.unsent.delete(id);
      const task = mailbox.tasks.get(id)?.task;
      if (task !== undefined) tasks.push({ id, task });
    }
    this.#respond(mailbox, { epoch: mailbox.epoch, tasks, verdicts: mailbox.verdicts.splice(0, MAX_BATCH) });
  }

  #respond(mailbox: Mailbox, response: ExchangeResponse): void {
    mailbox.poll?.timer.cancel();
    mailbox.poll?.resolve(response);
    mailbox.poll = undefined;
    mailbox.lastResponseMs = this.#env.clock.monotonicMs();
  }
}
