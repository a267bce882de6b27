/**
 * Whether a gateway uses Consul or Proconsul. A migration replaces agents at their addresses, and the gateway must not
 * serve both clusters as one. `cluster-choice.ts` tells Proconsul's clusters apart.
 */

import { inParallel } from '../../shared/async/in-parallel.ts';
import { CLUSTER_HEADER, formatIdentity, WRONG_CLUSTER_STATUS } from '../../shared/cluster-identity.ts';
import { IGNORED, LOOKUP_HEADER } from '../../shared/consumers/header.ts';
import { type Clock, sleep } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { derivedHeaders } from '../http/headers.ts';
import {
  credentials,
  errorText,
  type HeaderList,
  headerOf,
  jsonOf,
  NO_BODY,
  type UpstreamResponse,
  withoutHeaders,
} from '../http/message.ts';
import { FIRST_CHOICE_MS, MAX_EXTRA_AGENTS } from './cluster-survey.ts';
import { fanOutWidth } from './connection-limits.ts';
import type { NodePool } from './node-pool.ts';
import { fieldOf, POOL_PATH, parsePool } from './pool-listing.ts';
import { noteHeld } from './round-trips.ts';
import { PING, type Transport, UpstreamError, type UpstreamRequest } from './transport.ts';

export type Product = 'consul' | 'proconsul';

export interface ProductChoiceOptions {
  /** The product that `-cluster-id` names. The gateway never leaves it. */
  readonly pinned: Product | undefined;
  readonly seeds: readonly string[];
  readonly pool: NodePool;
  readonly transport: Transport;
  readonly token: string;
  readonly isLongRunning: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** `unclear` is a response that proves nothing, such as a 403 or a proxy's 404. */
type Finding = Product | 'unclear' | 'silent';

const NAMES = { consul: 'Consul', proconsul: 'Proconsul' } as const;
/** No cluster has this identity. Consul ignores the header, and Proconsul's agents refuse the request unserved. */
const NO_CLUSTER = '0'.repeat(16);
const CONSUL_FENCE = [
  CLUSTER_HEADER,
  formatIdentity({ id: NO_CLUSTER, createdMs: 0, recoveries: 0, survivors: 0 }),
];
/** Unlike the migration's own endpoint, this read needs no permission. */
const MIGRATION_PATH = '/v1/internal/proconsul/holders/service/consul';
const TIMEOUT_MS = 2000;
/** How long the choice of Proconsul waits for an earlier seed that is likely to be Consul's, which may still have the keys. */
const CONSUL_PATIENCE_MS = 4000;
/** The intervals between reviews of the dropped agents, with and without a leader. */
const REVIEW_MS = 5000;
const LEADERLESS_MS = 500;

const OWN_HEADERS = new Set([CLUSTER_HEADER]);
const withConsulFence = derivedHeaders((headers) => [
  ...CONSUL_FENCE,
  ...withoutHeaders(headers, OWN_HEADERS),
]);

/** Invariant: `#dropped` holds the seeds that last responded as the other product. They get no requests but reviews. */
export class ProductChoice {
  readonly #options: ProductChoiceOptions;
  readonly #dropped = new Set<string>();
  /** From the first choice: the seeds that lack the pool endpoint, and when it stopped waiting for each silent one. */
  readonly #withoutPool = new Set<string>();
  readonly #silentAtMs = new Map<string, number>();
  #product: Product | undefined;
  #reviewedMs = Number.NEGATIVE_INFINITY;
  #isReviewing = false;
  /** Whether the pool endpoint has reported a cluster. Then its absence from an agent is no proxy's doing. */
  #hasIdentity = false;

  constructor(options: ProductChoiceOptions) {
    this.#options = options;
    this.#product = options.pinned;
  }

  get product(): Product | undefined {
    return this.#product;
  }

  /** Resumes the choice from before a restart. */
  resume(product: Product | undefined): void {
    this.#product ??= product;
  }

  /** Whether the first choice has just waited for this seed in vain. */
  wasSilent(url: string): boolean {
    const atMs = this.#silentAtMs.get(url);
    return atMs !== undefined && this.#options.clock.monotonicMs() - atMs < TIMEOUT_MS;
  }

  /** The transport, on which an agent of the other product looks unreachable. */
  fenced(): Transport {
    return { ...this.#options.transport, send: (url, request) => this.#send(url, request) };
  }

  /**
   * Readmits the dropped agents that have returned, or changes over to the other product.
   *
   * @returns whether it has changed over
   */
  async reviewIfDue(hasLeader: boolean): Promise<boolean> {
    const { clock, isLongRunning, pinned, seeds, transport } = this.#options;
    const own = this.#product;
    const isLost = !hasLeader || seeds.every((url) => this.#dropped.has(url));
    const isDue = clock.monotonicMs() - this.#reviewedMs >= (isLost ? LEADERLESS_MS : REVIEW_MS);
    if (own === undefined || this.#dropped.size === 0 || !isDue || this.#isReviewing) return false;
    this.#reviewedMs = clock.monotonicMs();
    // On Workers a request may end before its review does.
    this.#isReviewing = isLongRunning;
    try {
      const urls = isLost ? seeds : [...this.#dropped];
      const found = await inParallel(urls, fanOutWidth(transport), (url) => this.#examine(url));
      if (own !== this.#product) return false;
      const other = otherThan(own);
      const reason = isLost && pinned === undefined && (await this.#reasonToLeave(other, found));
      if (reason) this.#changeOver(other, reason, found);
      else for (const [i, url] of urls.entries()) this.#note(url, found[i]);
      return Boolean(reason);
    } finally {
      this.#isReviewing = false;
    }
  }

  /** Silence is no evidence: an outage of Consul must not send its clients to a cluster that lacks their keys. */
  async #reasonToLeave(other: Product, found: readonly Finding[]): Promise<string | undefined> {
    if (found.every((each) => each === other)) return 'it has every address in GATEWAY_NODES (-nodes)';
    if (other === 'consul' || found.some((each) => each !== other && each !== 'silent')) return undefined;
    const url = this.#options.seeds[found.indexOf(other)];
    return url !== undefined && (await this.#migrationAt(url)) === 'finished'
      ? 'no Consul agent responds, and the migration is finished'
      : undefined;
  }

  /** @returns undefined if the agent cannot tell, as before 0.10.0 */
  async #migrationAt(url: string): Promise<unknown> {
    const response = await this.#ask(url, 'GET', MIGRATION_PATH);
    return response?.status === 200 ? fieldOf(jsonOf(response), 'Migration') : undefined;
  }

  #changeOver(product: Product, reason: string, found: readonly Finding[]): void {
    const { clock, logger, pool, seeds, transport } = this.#options;
    logger.warn(`changing over to ${NAMES[product]}, because ${reason}`);
    this.#product = product;
    for (const url of pool.apply([], clock.monotonicMs())) transport.forget(url);
    for (const [i, url] of seeds.entries()) if (found[i] === product) this.#readmit(url);
    for (const [i, url] of seeds.entries()) if (found[i] !== product) this.#drop(url);
  }

  #send(url: string, request: UpstreamRequest): Promise<UpstreamResponse> {
    const { pool, transport } = this.#options;
    if (this.#dropped.has(url)) return Promise.reject(this.#refusal());
    if (request.target === POOL_PATH && request.method === 'GET' && request.delivery === 'whole')
      return this.#sendPoll(url, request);
    if (this.#product === 'consul') return this.#sendToConsul(url, request);
    // Consul ignores every fence. Only client agents move back, and they stop to do so.
    const node = this.#hasIdentity ? pool.byUrl(url) : undefined;
    const mayHaveMoved = node?.role === 'client' && !(node.isAlive && node.circuit.state === 'closed');
    return mayHaveMoved ? this.#sendIfProconsul(url, request) : transport.send(url, request);
  }

  async #sendPoll(url: string, request: UpstreamRequest): Promise<UpstreamResponse> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    const isConsul = this.#product === 'consul';
    const sent = isConsul ? this.#sendToConsul(url, request) : this.#options.transport.send(url, request);
    if (this.#product === undefined) sent.catch((error: unknown) => this.#noteSilence(url, error));
    const response = await sent;
    this.#hasIdentity ||= headerOf(response.headers, CLUSTER_HEADER) !== undefined;
    if (response.status === (isConsul ? 404 : 200) && this.#product !== undefined) return response;
    const arrivedMs = clock.monotonicMs();
    const found = await this.#classify(url, response);
    if (!isProduct(found)) return response;
    if (this.#product === undefined)
      this.resume((await this.#firstProduct(url, response, clock.monotonicMs() - startMs)) ?? found);
    noteHeld(response, clock.monotonicMs() - arrivedMs);
    if (found === this.#product) return response;
    this.#note(url, found);
    throw this.#refusal();
  }

  #sendToConsul(url: string, request: UpstreamRequest): Promise<UpstreamResponse> {
    const headers = withConsulFence(request.headers);
    return this.#options.transport.send(url, { ...request, headers }).then((response) => {
      if (response.status !== WRONG_CLUSTER_STATUS) return response;
      return errorText(response).then((text) => {
        // A proxy may use this status too.
        if (!text.includes(NO_CLUSTER)) throw new UpstreamError('not-sent', text);
        this.#note(url, 'proconsul');
        throw this.#refusal();
      });
    });
  }

  /** `OPTIONS` needs neither a token nor a server. */
  async #sendIfProconsul(url: string, request: UpstreamRequest): Promise<UpstreamResponse> {
    const { transport } = this.#options;
    const response = await transport
      .send(url, shortRequest('OPTIONS', POOL_PATH, []))
      .catch((error: unknown) => {
        const isInDoubt = error instanceof UpstreamError && ['broken', 'timeout'].includes(error.kind);
        throw isInDoubt ? new UpstreamError('not-sent', error.message, error) : error;
      });
    if ((await this.#classify(url, response)) !== 'consul') return transport.send(url, request);
    this.#note(url, 'consul');
    throw this.#refusal();
  }

  /**
   * The product of the first seed before `url` that responds, so that all gateways and their processes choose alike.
   *
   * @param tookMs how long `url` took. The other seeds may be as distant.
   */
  async #firstProduct(url: string, response: UpstreamResponse, tookMs: number): Promise<Product | undefined> {
    const { clock, isLongRunning, seeds } = this.#options;
    const listed = parsePool(jsonOf(response), url.startsWith('https:'))?.agents ?? [];
    const end = seeds.findIndex(
      (seed) => seed === url || listed.some((each) => each.url === seed && each.isAlive),
    );
    const earlier = seeds.slice(0, end === -1 ? undefined : end);
    const examine = async (seed: string) => {
      const endMs = clock.monotonicMs() + CONSUL_PATIENCE_MS;
      const examined = this.#examine(seed);
      let found = await Promise.race([examined, sleep(clock, FIRST_CHOICE_MS + tookMs)]);
      const isStranger = response.status === 200 && !listed.some((each) => each.url === seed);
      if (!isProduct(found) && isLongRunning && isStranger && (await this.#isLikelyConsul(seed, url))) {
        const again = examined.then((first) => (isProduct(first) ? first : this.#examine(seed)));
        found = await Promise.race([again, sleep(clock, Math.max(0, endMs - clock.monotonicMs()))]);
      }
      // Consul's first listing waits for the request's timeout instead, because a missing agent hides its instances.
      if (found === undefined && response.status === 200) this.#silentAtMs.set(seed, clock.monotonicMs());
      return found;
    };
    if (isLongRunning) return (await Promise.all(earlier.map(examine))).find(isProduct);
    // A Worker has few subrequests.
    for (const seed of earlier.slice(0, MAX_EXTRA_AGENTS)) {
      const found = await examine(seed);
      if (isProduct(found)) return found;
    }
    return undefined;
  }

  /** @param member an agent of Proconsul */
  async #isLikelyConsul(seed: string, member: string): Promise<boolean> {
    const migration = await this.#migrationAt(member);
    return this.#withoutPool.has(seed) || (migration !== 'none' && migration !== 'finished');
  }

  async #examine(url: string): Promise<Finding> {
    const response = await this.#ask(url, 'GET', POOL_PATH);
    // Higher codes come from a proxy or tunnel that cannot reach the agent.
    return response === undefined || response.status >= 502 ? 'silent' : this.#classify(url, response);
  }

  /** @param response to a request for the pool endpoint */
  async #classify(url: string, response: UpstreamResponse): Promise<Finding> {
    if (response.status === 200) return Array.isArray(jsonOf(response)) ? 'proconsul' : 'unclear';
    // A new cluster may not know the token yet. Its agents check the fence first.
    const mayRefuseToken = response.status === 403 && this.#product === 'consul';
    if (response.status !== 404 && !mayRefuseToken) return 'unclear';
    if (this.#product === undefined) this.#withoutPool.add(url);
    // A proxy may hide Proconsul's internal paths, or have no agent behind it.
    const status = (await this.#ask(url, PING.method, PING.target, CONSUL_FENCE))?.status;
    if (status === WRONG_CLUSTER_STATUS) return 'proconsul';
    return status === 200 && !mayRefuseToken ? 'consul' : 'unclear';
  }

  /** @returns undefined if the agent does not respond */
  async #ask(url: string, method: string, target: string, more: HeaderList = []) {
    const { token, transport } = this.#options;
    const headers = [...credentials(token), LOOKUP_HEADER, IGNORED, ...more];
    const isFirstChoice = this.#product === undefined;
    try {
      return await transport.send(url, shortRequest(method, target, headers));
    } catch (error) {
      if (!(error instanceof UpstreamError) || error.kind === 'over-limit') throw error;
      if (isFirstChoice) this.#noteSilence(url, error);
      return undefined;
    }
  }

  #noteSilence(url: string, error: unknown): void {
    if (error instanceof UpstreamError && error.kind === 'timeout')
      this.#silentAtMs.set(url, this.#options.clock.monotonicMs());
  }

  #note(url: string, found: Finding | undefined): void {
    const { logger, seeds } = this.#options;
    if (!isProduct(found) || !seeds.includes(url)) return;
    const isOwn = found === this.#product;
    if (isOwn !== this.#dropped.has(url)) return;
    if (isOwn) {
      logger.info(`agent belongs to ${NAMES[found]} again`, { url });
      this.#readmit(url);
      return;
    }
    logger.warn(
      `dropping an agent that belongs to ${NAMES[found]}, because this gateway uses ${NAMES[otherThan(found)]}. Its instances get no heartbeats or deregistrations from here. List only one cluster in GATEWAY_NODES (-nodes)`,
      { url },
    );
    this.#drop(url);
  }

  #drop(url: string): void {
    this.#dropped.add(url);
    this.#options.pool.drop(url);
  }

  #readmit(url: string): void {
    this.#dropped.delete(url);
    this.#options.pool.readmit(url);
    this.#options.transport.forget(url);
  }

  #refusal(): UpstreamError {
    const other = NAMES[otherThan(this.#product ?? 'proconsul')];
    return new UpstreamError('not-sent', `the agent belongs to ${other}, which this gateway does not use`);
  }
}

export function isProduct(value: unknown): value is Product {
  return value === 'consul' || value === 'proconsul';
}

function otherThan(product: Product): Product {
  return product === 'consul' ? 'proconsul' : 'consul';
}

function shortRequest(method: string, target: string, headers: HeaderList): UpstreamRequest {
  const delivery = 'whole';
  return { method, target, headers, body: NO_BODY, delivery, isBlockingQuery: false, timeoutMs: TIMEOUT_MS };
}
