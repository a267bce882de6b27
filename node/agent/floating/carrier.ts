/** The agent as a carrier of floating services: follows what is placed on it, and commits what is asked of it. */

import { type Env, sleep } from '../../../shared/env.ts';
import { ConsulError, toConsulError } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import {
  CARRIER_FAILED,
  type FloatingCheckChange,
  type FloatingPart,
  type FloatingPlace,
  type PlacedService,
} from '../../../shared/model/floating.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import type { Backend, CallOptions, ReadOptions } from '../../rpc/backend.ts';
import {
  floatingChecks,
  floatingDeregister,
  floatingGet,
  floatingOnNode,
  floatingRegister,
} from '../../rpc/endpoints.ts';
import { follow } from '../../rpc/follow.ts';
import {
  isDenied,
  isNameReserved,
  type NodeEntry,
  registerRequest,
  withAnyToken,
} from '../anti-entropy/messages.ts';
import type { LocalState, ServiceRecord } from '../local/local-state.ts';
import { type CarryOptions, carry, drop } from './carry.ts';
import { Knowledge } from './knowledge.ts';

export interface CarrierOptions extends CarryOptions {
  readonly env: Env;
  readonly log: Logger;
  readonly backend: Backend;
  readonly node: () => NodeEntry;
  readonly agentToken: () => string;
  readonly defaultToken: () => string;
  readonly fileToken?: (() => string) | undefined;
}

type Credentials = Pick<AgentCaller, 'token' | 'requestId'>;

/** One wait for news. Short, so that a server that hangs does not keep them long. */
const WAIT_MS = 15_000;
/** Gathers bursts: a list is as long as there are services here. */
const GATHER_MS = 100;
const FETCHED_AT_ONCE = 256;
/** How long a registration waits for the leader to notice that this agent is back. */
const REVIVAL_MS = 5000;
const REVIVAL_PAUSE_MS = 250;

/**
 * Invariant: the registry carries nothing that `#knowledge` knows to have gone, so that neither a slow server nor a
 * slow call brings it back.
 */
export class Carrier {
  readonly #o: CarrierOptions;
  readonly #controller = new AbortController();
  readonly #knowledge = new Knowledge();
  /** Counts own writes. */
  #writes = 0;
  #isRefreshing = false;
  #refreshAgain = false;

  constructor(options: CarrierOptions) {
    this.#o = options;
  }

  start(): void {
    void follow(this.#o.env, this.#controller.signal, {
      waitMs: WAIT_MS,
      gatherMs: GATHER_MS,
      ask: (blocking) => this.#read({ consistency: 'stale', ...blocking }),
      learn: async ({ meta, value }) => {
        if (!meta.knownLeader) throw new ConsulError('no-leader', 500, 'the queried server has no leader');
        if (this.#knowledge.isOutdated(meta.index)) await this.#ask();
        else await this.#learn(value, meta.index);
      },
      failed: (error) =>
        this.#o.log.debug('failed to watch floating services', { error: toConsulError(error).message }),
    });
  }

  stop(): void {
    this.#controller.abort();
  }

  /** Resolves when the service is placed here and known here. @throws ConsulError, by rejection */
  async register(parts: readonly FloatingPart[], replaceChecks: boolean, caller: Credentials): Promise<void> {
    const { backend, env } = this.#o;
    const node = registerRequest(this.#o.node(), undefined, [], true);
    const options = this.#callFor(caller);
    const endMs = env.clock.monotonicMs() + REVIVAL_MS;
    for (;;) {
      try {
        const placed = await backend.write(floatingRegister, { node, parts, replaceChecks }, options);
        this.#placed(placed);
        return;
      } catch (error) {
        const isReviving = toConsulError(error).message.includes(CARRIER_FAILED) || isNameReserved(error);
        if (!isReviving || env.clock.monotonicMs() >= endMs) throw error;
        await sleep(env.clock, REVIVAL_PAUSE_MS);
      }
    }
  }

  /** Changes checks of a service that is carried here. @throws ConsulError, by rejection */
  async changeChecks(
    id: string,
    change: Partial<Pick<FloatingCheckChange, 'set' | 'remove'>>,
    caller: Credentials,
  ): Promise<void> {
    const wanted = { id, node: this.#o.node().nodeName, set: [], remove: [], ...change };
    this.#placed(await this.#o.backend.write(floatingChecks, wanted, this.#callFor(caller)));
  }

  /** Removes a floating service wherever it is placed. @returns whether there was one */
  async deregister(id: string, caller: Credentials): Promise<boolean> {
    return this.#deregister(id, 0, false, caller);
  }

  /**
   * Removes a service that has been critical for too long, unless its placement has changed.
   *
   * @param registeredWith the fallback for 0.2.0 servers, which do not accept the agent's token
   */
  async reap(id: string, generation: number, registeredWith: string): Promise<void> {
    await withAnyToken([this.#o.agentToken(), registeredWith], (token) =>
      this.#deregister(id, generation, false, { token }),
    );
  }

  /** Makes a service that is carried here this agent's own. */
  async release(id: string, token: string): Promise<void> {
    await this.#deregister(id, 0, true, { token });
  }

  /** Something that was believed to be carried here is not: asks at once. */
  refresh(): void {
    if (this.#isRefreshing) {
      this.#refreshAgain = true;
      return;
    }
    this.#isRefreshing = true;
    void this.#refresh();
  }

  async #refresh(): Promise<void> {
    do {
      this.#refreshAgain = false;
      try {
        await this.#ask();
      } catch (error) {
        // The one who follows will learn it as soon as a server answers.
        this.#o.log.debug('failed to refresh floating services', { error: toConsulError(error).message });
      }
    } while (this.#refreshAgain && !this.#isStopped());
    this.#isRefreshing = false;
  }

  async #deregister(id: string, generation: number, release: boolean, caller: Credentials): Promise<boolean> {
    const request = { id, generation, release };
    const index = await this.#o.backend.write(floatingDeregister, request, this.#callFor(caller));
    if (index === 0) return false;
    this.#writes++;
    // A released service is dropped, or made the agent's own, by whoever asked for it.
    if (!this.#knowledge.removed(id, index) || release) return true;
    const floating = this.#o.registry.state.service(id)?.floating;
    if (floating?.id === id) drop(this.#o.registry, id);
    else if (floating !== undefined) this.#o.registry.dropCarried(id);
    return true;
  }

  /** Asks the leader, whose answer counts even when it is of an earlier index: then the state is another. */
  async #ask(): Promise<void> {
    const writes = this.#writes;
    const { value, meta } = await this.#read({ consistency: 'default' });
    if (this.#knowledge.isOutdated(meta.index) && writes !== this.#writes) return;
    await this.#learn(value, meta.index);
  }

  #read(options: Pick<ReadOptions, 'consistency' | 'minIndex' | 'waitMs'>) {
    const { nodeName } = this.#o.node();
    const { signal } = this.#controller;
    const call = { ...this.#call(this.#o.agentToken()), ...options, signal };
    return this.#o.backend.read(floatingOnNode, { node: nodeName }, call);
  }

  async #learn(places: readonly FloatingPlace[], index: number): Promise<void> {
    if (this.#isStopped()) return;
    const { log, registry } = this.#o;
    this.#knowledge.list(places, index);
    const plan = planCarriage(registry.state, places);
    for (const id of plan.drop) {
      log.info('floating service is no longer placed on this agent', { service: id });
      drop(registry, id);
    }
    for (let at = 0; at < plan.fetch.length; at += FETCHED_AT_ONCE)
      await this.#fetch(plan.fetch.slice(at, at + FETCHED_AT_ONCE));
  }

  async #fetch(places: readonly FloatingPlace[]): Promise<void> {
    const { backend } = this.#o;
    const { signal } = this.#controller;
    const options: ReadOptions = { ...this.#call(this.#o.agentToken()), consistency: 'default', signal };
    const { nodeName: node } = this.#o.node();
    const { value } = await backend.read(floatingGet, { node, ids: places.map(({ id }) => id) }, options);
    for (const placed of value) this.#take(placed);
  }

  /** News, or the answer to an own write; what was learnt meanwhile may be newer. */
  #take(placed: PlacedService): void {
    const { log, registry } = this.#o;
    if (this.#isStopped() || !this.#knowledge.isCurrent(placed)) return;
    const known = registry.state.service(placed.id)?.floating;
    if (known !== undefined && known.id === placed.id && known.generation >= placed.generation) return;
    const [own] = ownServices(registry.state, placed);
    if (own !== undefined) {
      void this.#giveUp(placed, own);
      return;
    }
    if (known === undefined) log.info('floating service placed on this agent', { service: placed.id });
    carry(this.#o, placed);
  }

  /** The agent's own service with this ID replaces the placement if its token allows that, and yields otherwise. */
  async #giveUp(placed: PlacedService, own: ServiceRecord): Promise<void> {
    const { backend, fileToken, log, registry } = this.#o;
    const { id, generation } = placed;
    const token = own.token || (own.source === 'file' ? (fileToken?.() ?? '') : '');
    try {
      await backend.write(floatingDeregister, { id, generation, release: true }, this.#call(token));
    } catch (error) {
      const fields = { service: id, error: toConsulError(error).message };
      if (!isDenied(error) || registry.state.service(own.service.ID) !== own) {
        log.warn('failed to release floating service', fields);
        return;
      }
      log.warn('removing local service whose ID belongs to a floating service', fields);
      registry.forgetService(own.service.ID);
      this.#take(placed);
    }
  }

  #placed(placed: PlacedService): void {
    this.#writes++;
    this.#knowledge.wrote(placed.generation);
    this.#take(placed);
  }

  #callFor({ token, requestId }: Credentials): CallOptions {
    return { ...this.#call(token), ...(requestId !== undefined && { requestId }) };
  }

  #call(token: string): CallOptions {
    return { datacenter: this.#o.node().datacenter, token: token || this.#o.defaultToken() };
  }

  #isStopped(): boolean {
    return this.#controller.signal.aborted;
  }
}

interface Plan {
  /** New here, or changed since. */
  readonly fetch: readonly FloatingPlace[];
  /** Carried on grounds that are gone: IDs of floating services. */
  readonly drop: readonly string[];
}

/** @param places everything that is placed on this agent, newer than all that `state` carries */
function planCarriage(state: Pick<LocalState, 'carriages'>, places: readonly FloatingPlace[]): Plan {
  const carried = new Map([...state.carriages()].map(({ id, generation }) => [id, generation]));
  const wanted = new Map(places.map(({ id, generation }) => [id, generation]));
  return {
    fetch: places.filter(({ id, generation }) => carried.get(id) !== generation),
    // A restore can bring back an earlier generation.
    drop: [...carried].flatMap(([id, generation]) => ((wanted.get(id) ?? 0) < generation ? id : [])),
  };
}

/** The agent's own services that have one of the placement's IDs. */
function ownServices(state: Pick<LocalState, 'service'>, { parts }: PlacedService): ServiceRecord[] {
  return parts
    .flatMap(({ service }) => state.service(service.ID) ?? [])
    .filter(({ floating }) => floating === undefined);
}
