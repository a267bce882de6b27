/** Treats a new cluster as an outage for the services that its agents have yet to bring from a lost one. */

import { mayHaveName } from '../../shared/collections/name-filter.ts';
import { type Clock, sleep } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { isBuffered, type UpstreamResponse } from '../http/message.ts';
import type { ListedAgent } from './pool-listing.ts';
import { type Dispatch, type Layer, type PoolRequest, withWait } from './request.ts';

/** How long the client agents of a lost cluster get to join its successor. */
const ARRIVAL_MS = 60_000;
/** A blocking query that failed at once would make its client spin. */
const BLOCKING_PAUSE_MS = 1000;
/** An empty list is shorter, even if it is compressed, and an instance is longer. */
const MIN_INSTANCE_BYTES = 64;
/** How long a client may return with the former cluster's index, and the longest wait meanwhile. */
const FORMER_INDEX_MS = 300_000;
const SHORT_WAIT_MS = 30_000;

/** The catalog may lack instances that still run. */
export class IncompleteCatalog extends ConsulError {
  /** The instances that it has, for a gateway that stores no responses. */
  readonly partial: UpstreamResponse | undefined;

  constructor(partial: UpstreamResponse | undefined) {
    super(
      'no-servers',
      503,
      'The servers have lost their data, and not all services are back yet. Run "proconsul doctor".',
    );
    this.partial = partial;
  }
}

function withShortWait<R extends PoolRequest>(request: R): R {
  const isLong = (request.kind.blocking?.waitMs ?? 0) > SHORT_WAIT_MS;
  return isLong ? { ...request, ...withWait(request, SHORT_WAIT_MS) } : request;
}

export class AwaitedServices {
  readonly #limitMs: number;
  readonly #clock: Clock;
  /** The client agents that have not joined the successor. Any service may be theirs. */
  #absent = new Set<string>();
  #holders: readonly ListedAgent[] = [];
  #replacedMs = Number.NEGATIVE_INFINITY;
  /** Undefined while nothing is awaited. */
  #sinceMs: number | undefined;
  #formerIndexesUntilMs = Number.NEGATIVE_INFINITY;

  /** @param limitMs how long a service is awaited at most */
  constructor(limitMs: number, clock: Clock) {
    this.#limitMs = limitMs;
    this.#clock = clock;
  }

  /** The names of the agents that keep floating services of a lost cluster. */
  holders(): readonly string[] {
    return this.#holders.map(({ name }) => name);
  }

  /** Whether services are awaited from a cluster that was still in use at this monotonic time. */
  isFrom(atMs: number): boolean {
    return atMs < this.#replacedMs && this.#isWaiting();
  }

  /** @param clients the names of the lost cluster's live client agents */
  replaced(clients: readonly string[]): void {
    this.#absent = new Set(clients);
    this.#replacedMs = this.#clock.monotonicMs();
    this.#sinceMs = this.#replacedMs;
  }

  /** Call when clients may hold an index of the former cluster. */
  expectFormerIndexes(): void {
    this.#formerIndexesUntilMs = this.#clock.monotonicMs() + FORMER_INDEX_MS;
  }

  listed(agents: readonly ListedAgent[], clusterId: string | undefined): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#replacedMs > ARRIVAL_MS) this.#absent.clear();
    for (const { name, cluster = clusterId } of agents) if (cluster === clusterId) this.#absent.delete(name);
    this.#holders = agents.filter(({ isAlive, orphans }) => isAlive && orphans !== undefined);
    this.#sinceMs = this.#absent.size + this.#holders.length > 0 ? (this.#sinceMs ?? nowMs) : undefined;
  }

  /** Fails the stale reads of awaited services, which then fall back to stored responses. */
  readonly layer: Layer = (next) => (request) =>
    request.kind.maxStaleMs === undefined
      ? next(request)
      : next(request).then((response) =>
          response.status === 200 && this.#concerns(request) ? this.#fail(request, response) : response,
        );

  /** Consul, and releases before 0.11.0, hold a blocking query with another cluster's higher index for its whole wait. */
  readonly shortWaits =
    <R extends PoolRequest>(next: Dispatch<R>): Dispatch<R> =>
    (attempt) =>
      next(
        attempt.kind.blocking !== undefined && this.#clock.monotonicMs() < this.#formerIndexesUntilMs
          ? withShortWait(attempt)
          : attempt,
      );

  #isWaiting(): boolean {
    return this.#sinceMs !== undefined && this.#clock.monotonicMs() - this.#sinceMs < this.#limitMs;
  }

  #concerns({ kind: { operation, subject } }: PoolRequest): boolean {
    if (!this.#isWaiting()) return false;
    if (subject?.kind !== 'service') return operation?.listsServices === true;
    return (
      this.#absent.size > 0 || this.#holders.some(({ orphans = '' }) => mayHaveName(orphans, subject.name))
    );
  }

  async #fail({ kind }: PoolRequest, response: UpstreamResponse): Promise<never> {
    this.expectFormerIndexes();
    // The response is discarded, so a failure to cancel it changes nothing.
    if (!isBuffered(response)) response.body.cancel().catch(() => undefined);
    if (kind.blocking !== undefined) await sleep(this.#clock, BLOCKING_PAUSE_MS);
    const hasInstances =
      kind.subject !== undefined &&
      isBuffered(response) &&
      (response.list !== undefined || response.body.length >= MIN_INSTANCE_BYTES);
    throw new IncompleteCatalog(hasInstances ? response : undefined);
  }
}
