/** Sends heartbeats and rechecks to the agent that the leader has named, and remembers it, so that they need no leader. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { ConsulError } from '../../../shared/errors.ts';
import {
  agentKey,
  type GatewayView,
  GENERATION_HEADER,
  type NamedAgent,
  PLACED_HEADER,
  Placed,
  subjectOf,
  undeterminedText,
} from '../../../shared/http/virtual-agent.ts';
import { validationError } from '../../../shared/model/schema.ts';
import { tokenOf } from '../../http/caller.ts';
import { callerOf, derivedHeaders } from '../../http/headers.ts';
import { headerOf, parseJson, type UpstreamResponse, withoutHeaders } from '../../http/message.ts';
import { decodeField } from '../../http/target.ts';
import { canOwn, type PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { isLeadershipLost } from '../../upstream/retry-rules.ts';
import type { Context } from './agents.ts';
import { outcomeOf, truthfully, withEffects } from './outcome.ts';
import { deliverFloating } from './relay.ts';
import { retrying } from './retry.ts';
import { directionIn, nodeNamed, poolView, type ToLeader } from './to-leader.ts';
import { asSearch, type Subject, undetermined, unlessOrphaned, withoutServers } from './unresolved.ts';

/** Where one caller's heartbeats for one ID go. */
interface Route {
  /** Undefined if the gateway does not use the agent. */
  readonly node: PoolNode | undefined;
  /** The agent's `deaths` at that time. One that has been reported dead may still accept updates for what has moved away. */
  readonly deaths: number;
  /** The generation that a floating service's agent has yet to confirm, or 0. Undefined for an agent's own service. */
  generation: number | undefined;
  /** The stored ID, if it is not the requested one. */
  readonly id?: string | undefined;
  /** A monotonic time before the leader was asked. */
  readonly namedMs: number;
}

const MAX_ROUTES = 50_000;
/** An agent still accepts updates if it has missed a service's move. */
const MAX_AGE_MS = 60_000;
/** How long to wait for a leader that was not known to be gone. */
const LOOKUP_RETRY_MS = 2000;
/** A silent leader must not use up a short TTL. */
const LOOKUP_LIMIT_MS = 1000;
/** The `namedMs` of a route that was found without the servers. It serves until there is a leader to ask. */
const FOUND_BY_SEARCH = Number.NEGATIVE_INFINITY;
const INTERNAL: ReadonlySet<string> = new Set([PLACED_HEADER]);

const withoutGeneration = derivedHeaders((headers) => [...headers, GENERATION_HEADER, '0']);

export class Heartbeats {
  readonly #context: Context;
  readonly #toLeader: ToLeader;
  /** The token is part of the key, because an agent gets it only after the leader has authorized it. */
  readonly #routes = new LruCache<string, Route>(MAX_ROUTES);
  /** Drawn on first use, because Workers have no randomness in their global scope. */
  #idPrefix: string | undefined;
  #sent = 0;

  constructor(context: Context, toLeader: ToLeader) {
    this.#context = context;
    this.#toLeader = toLeader;
  }

  async send(given: PoolRequest, kind: 'service' | 'check', id: string): Promise<UpstreamResponse> {
    const { poller, random } = this.#context;
    this.#idPrefix ??= random.next().toString(36).slice(2);
    // The ID lets an agent ignore an abandoned attempt that arrives after the relayed one.
    const request = withEffects({
      ...given,
      requestId: `${this.#idPrefix}-${++this.#sent}`,
      headers: poller.named(given.headers),
    });
    const subject = { kind, id };
    const attempt = async () => outcomeOf(request, await this.#attempt(request, subject));
    const response = await truthfully(request, retrying(this.#context, request, attempt), true);
    return response.status === 404 ? unlessOrphaned(this.#context, request, subject, response) : response;
  }

  /** Notes where the heartbeats of a service go that the request has changed. @returns the response for the caller */
  learnFrom(request: PoolRequest, response: UpstreamResponse): UpstreamResponse {
    const header = headerOf(response.headers, PLACED_HEADER);
    if (header === undefined) return response;
    const value = parseJson(decodeField(header) ?? '');
    if (validationError(Placed, value) === undefined) {
      // The schema has just been checked.
      const placed = value as Placed;
      for (const id of placed.Checks)
        this.#remember(keyOf(request, { kind: 'check', id }), this.#routeTo(placed, this.#nowMs()));
      for (const id of placed.Shared ?? []) this.#routes.delete(keyOf(request, { kind: 'check', id }));
    }
    return { ...response, headers: withoutHeaders(response.headers, INTERNAL) };
  }

  async #attempt(request: PoolRequest, subject: Subject): Promise<UpstreamResponse> {
    const { poller } = this.#context;
    const key = keyOf(request, subject);
    const route = this.#routes.get(key);
    const wasDegraded = poller.isDegraded();
    // Only a leader moves a service.
    const isUsable = route !== undefined && (this.#isCurrent(route) || wasDegraded);
    const first = isUsable ? await this.#deliver(request, route) : undefined;
    if (first !== undefined && first.status !== 404 && first.status !== 403) return first;
    // Without servers, nothing else would know the stored ID.
    if (first?.status === 404 && route?.id === undefined) this.#routes.delete(key);
    const ask = () => (poller.isOutage() ? undefined : this.#ask(request, subject, key, {}));
    const response =
      (await ask()) ??
      (route !== undefined && !isUsable ? unlessUnknown(await this.#deliver(request, route)) : undefined) ??
      // If the leader has been lost meanwhile, any server responds now.
      (!wasDegraded && poller.isDegraded() ? await ask() : undefined);
    if (response !== undefined) return response;
    // An agent's own check does not move, and another agent's may have the same ID.
    if (first === undefined && route !== undefined && isAgentLocal(route)) return this.#undetermined(subject);
    return this.#search(request, subject, key, route);
  }

  /** Finds the agent without the servers. @param known the route that has failed */
  async #search(
    request: PoolRequest,
    subject: Subject,
    key: string,
    known: Route | undefined,
  ): Promise<UpstreamResponse> {
    const {
      node,
      response,
      id = known?.id,
    } = await withoutServers(
      this.#context,
      withStoredId(request, known?.id),
      { ...subject, id: known?.id ?? subject.id },
      known !== undefined,
    );
    if (node === undefined) return response.status === 503 ? this.#undetermined(subject) : response;
    if (response.status === 200)
      this.#remember(key, { node, deaths: node.deaths, generation: undefined, id, namedMs: FOUND_BY_SEARCH });
    return response;
  }

  /** @throws ConsulError that is retried, if the servers may only be stalling. A Worker has too few subrequests to find out. */
  #undetermined(subject: Subject): UpstreamResponse {
    const { isLongRunning, poller, settings } = this.#context;
    if (isLongRunning && !poller.isOutage(settings.retryDeadlineMs))
      throw retryable(undeterminedText(subjectOf(subject)));
    return undetermined(subject);
  }

  /** Asks the leader, and delivers to the agents that it names. @returns undefined if the servers cannot tell */
  async #ask(
    request: PoolRequest,
    subject: Subject,
    key: string,
    view: GatewayView,
  ): Promise<UpstreamResponse | undefined> {
    const { poller, pool } = this.#context;
    const askedMs = this.#nowMs();
    const lookup = {
      ...request,
      requestId: undefined,
      retryForMs: LOOKUP_RETRY_MS,
      limitMs: LOOKUP_LIMIT_MS,
    };
    const reply = await this.#toLeader(lookup, {
      ...poolView(this.#context),
      ...view,
      ...(poller.isDegraded() && { isLeaderless: true }),
    }).catch((error: unknown) => (error instanceof ConsulError ? undefined : Promise.reject(error)));
    if (reply === undefined || (await isLeadershipLost(reply))) return undefined;
    const { Agents: agents, ID } = directionIn(reply) ?? {};
    if (agents === undefined) {
      this.#routes.delete(key);
      return reply;
    }
    let response = reply;
    for (const agent of agents) {
      if (agent.Generation === undefined && nodeNamed(this.#context, agent.Name) === undefined)
        await poller.refresh();
      const isListedAsDead =
        poller.backend().kind === 'proconsul' && pool.byName(agent.Name)?.isAlive === false;
      if (agent.Generation !== undefined && isListedAsDead) throw pending(subject);
      const route = { ...this.#routeTo(agent, askedMs), id: ID };
      const delivered = await this.#deliver(request, route);
      if (agent.Generation !== undefined && (delivered === undefined || delivered.status === 404))
        throw pending(subject);
      if (delivered === undefined)
        return this.#ask(request, subject, key, {
          unreachable: [...(view.unreachable ?? []), agentKey(agent.Name)],
        });
      if (delivered.status !== 200) return delivered;
      // Each copy of an instance gets each heartbeat, so these always ask the leader.
      if (agents.length === 1) this.#remember(key, route);
      else this.#routes.delete(key);
      response = delivered;
    }
    return response;
  }

  /** @returns undefined if the agent did not get it @throws ConsulError if that is unknown, and no relay can tell */
  async #deliver(given: PoolRequest, route: Route): Promise<UpstreamResponse | undefined> {
    const { generation, id, node } = route;
    const request = withStoredId(given, id);
    const headers = generation
      ? [...request.headers, GENERATION_HEADER, `${generation}`]
      : withoutGeneration(request.headers);
    if (generation !== undefined) {
      const response = await deliverFloating(this.#context, node, request, headers);
      if (response?.status === 200) route.generation = 0;
      return response;
    }
    if (node === undefined || !canOwn(node, this.#nowMs())) return undefined;
    try {
      return await this.#context.sendTo(node, {
        ...request,
        headers: route.namedMs === FOUND_BY_SEARCH ? asSearch(headers) : headers,
      });
    } catch (error) {
      if (error instanceof ConsulError && error.applied === 'no' && error.code !== 'rate-limited')
        return undefined;
      throw error;
    }
  }

  #isCurrent({ deaths, namedMs, node }: Route): boolean {
    const isRecent = this.#nowMs() - namedMs < MAX_AGE_MS && namedMs >= this.#context.poller.sharedCheckMs();
    return isRecent && (node === undefined || (node.isAlive && node.deaths === deaths));
  }

  #routeTo({ Generation, Name }: NamedAgent, namedMs: number): Route {
    const node = nodeNamed(this.#context, Name);
    return { node, deaths: node?.deaths ?? 0, generation: Generation, namedMs };
  }

  /** Copies the key, because a substring would retain its whole request. */
  #remember(key: string, route: Route): void {
    this.#routes.set(structuredClone(key), route);
  }

  #nowMs(): number {
    return this.#context.clock.monotonicMs();
  }
}

function keyOf(request: PoolRequest, { id, kind }: Subject): string {
  const token = tokenOf(request.target, request.headers);
  return `${kind} ${callerOf(request)} ${token.length} ${token}${id}`;
}

/** An agent also denies having a check that another host has taken over. Only the servers can say that an ID is unknown. */
function unlessUnknown(response: UpstreamResponse | undefined): UpstreamResponse | undefined {
  return response?.status === 404 ? undefined : response;
}

function isAgentLocal({ generation, namedMs }: Route): boolean {
  return generation === undefined && namedMs !== FOUND_BY_SEARCH;
}

/** @param request for `/v1/agent/KIND/VERB/ID`, with or without a query */
function withStoredId(request: PoolRequest, id: string | undefined): PoolRequest {
  if (id === undefined) return request;
  const target = request.target.replace(
    /^((?:\/[^/?]*){4}\/)[^?]*/,
    (_, start: string) => start + encodeURIComponent(id.toWellFormed()),
  );
  return { ...request, target };
}

function pending(subject: Subject): ConsulError {
  return retryable(`The agent of ${subjectOf(subject)} is unavailable, and no other has taken it over yet.`);
}

function retryable(text: string): ConsulError {
  return new ConsulError('timeout', 503, text, { applied: 'no' });
}
