/**
 * Keeps the floating services of a lost cluster running, and offers them to the cluster that replaced it.
 *
 * Gateways learn the orphans' names from a Bloom filter in a gossip tag, which needs no `service:read`. The filter matches
 * names approximately and across datacenters, so some other services also get stored responses.
 */

import type { ClusterIdentity } from '../../../shared/cluster-identity.ts';
import { nameFilter } from '../../../shared/collections/name-filter.ts';
import { type Env, repeat, type Timer } from '../../../shared/env.ts';
import { messageOf, SERVICE_MODIFIED } from '../../../shared/errors.ts';
import type { FloatingPart } from '../../../shared/model/floating.ts';
import { isDenied, withAnyToken } from '../anti-entropy/messages.ts';
import { sharingOf } from '../local/local-state.ts';
import {
  applyPlacement,
  isOrphan,
  ORPHANED,
  type PlacementOptions,
  removePlacement,
} from './apply-placement.ts';
import type { OrphanStore, SavedPart } from './orphan-file.ts';

export interface OrphansOptions extends PlacementOptions {
  readonly env: Env;
  readonly store: OrphanStore;
  readonly cluster?: (() => ClusterIdentity | undefined) | undefined;
  /** The cluster that the agent has last left. */
  readonly formerClusterId?: (() => string | undefined) | undefined;
  /** Registers the service unless its ID is placed. Rejects with a ConsulError. */
  readonly offer: (parts: FloatingPart[], token: string, reclaimedFrom?: string) => Promise<void>;
  /** Tried for a service whose registering token the agent does not have, or the new cluster refuses. */
  readonly ownTokens: () => readonly string[];
  /** The node on which the cluster has placed the ID, or null. Rejects with a ConsulError. */
  readonly assignedAgentOf: (id: string) => Promise<string | null>;
  /** Called with a filter of the orphans' service names, or undefined once there are none. */
  readonly onOrphans?: ((names: string | undefined) => void) | undefined;
}

const OFFER_INTERVAL_MS = 2000;
const PARALLEL_OFFERS = 32;
/** Bounds the load of services that wait for a restore. The others get their turn in later rounds. */
const MAX_FAILURES_PER_ROUND = 64;

/** Invariant: `#queue` holds every orphan in the registry, in the order of their next offers. */
export class Orphans {
  readonly #options: OrphansOptions;
  readonly #queue = new Set<string>();
  /** The successor in the loaded file, until a server's response shows in which cluster the agent has started. */
  #savedFor: ClusterIdentity | undefined;
  #timer: Timer | undefined;
  #isSaved = true;
  #isStopped = false;
  #hasWarned = false;

  constructor(options: OrphansOptions) {
    this.#options = options;
  }

  /** Resumes the orphans from before a restart. @throws Error if their file is damaged */
  async load(): Promise<void> {
    const { nodeName: node, registry, store } = this.#options;
    const { orphans, successor } = await store.load();
    this.#savedFor = successor;
    for (const parts of orphans) {
      const id = parts[0]?.service.ID ?? '';
      this.#queue.add(id);
      if (parts.every(({ service }) => registry.state.service(service.ID) === undefined))
        applyPlacement(this.#options, {
          ...parts[0]?.sharing,
          id,
          node,
          generation: ORPHANED,
          since: ORPHANED,
          parts,
        });
    }
    if (this.#queue.size > 0) await this.settle();
  }

  /** Makes an orphan of every floating service on this agent. */
  keepAll(): void {
    const { registry } = this.#options;
    for (const placement of [...registry.state.placements()]) {
      const { id } = placement;
      this.#queue.add(id);
      const floating = { ...placement, generation: ORPHANED, since: ORPHANED };
      for (const record of this.#recordsOf(id)) registry.setFloatingService({ ...record, floating });
    }
    if (this.#queue.size === 0) return;
    this.#isSaved = false;
    this.#hasWarned = false;
    void this.settle();
  }

  /** Offers every orphan with an operator's token. Rejects with the first failure, after trying all. */
  async reclaim(token: string): Promise<void> {
    const [failure] = await this.#offerAll(token, Number.POSITIVE_INFINITY);
    if (failure !== undefined) throw failure;
  }

  /** Saves and announces the remaining orphans. Call after removing one. Never rejects. */
  async settle(): Promise<void> {
    const { cluster, env, log, onOrphans, store } = this.#options;
    if (this.#isStopped) return;
    for (const id of this.#queue) if (!this.#has(id) && this.#queue.delete(id)) this.#isSaved = false;
    const ids = [...this.#queue];
    if (ids.length === 0) this.#savedFor = undefined;
    const names = new Set(ids.flatMap((id) => this.#recordsOf(id).map(({ service }) => service.Service)));
    onOrphans?.(ids.length === 0 ? undefined : nameFilter(names));
    this.#timer ??= repeat(env.clock, OFFER_INTERVAL_MS, () => this.#round(), 0);
    if (this.#isSaved) return;
    this.#isSaved = true;
    const orphans = ids.map((id) => this.#savedPartsOf(id));
    await store.save({ orphans, successor: this.#savedFor ?? cluster?.() }).catch((error: unknown) => {
      this.#isSaved = false;
      log.error('failed to save orphaned floating services', { error: messageOf(error) });
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #round(): Promise<void> {
    if (this.#queue.size === 0 && this.#isSaved) return;
    const denial = (await this.#offerAll(undefined, MAX_FAILURES_PER_ROUND)).find(isDenied);
    if (denial === undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    this.#options.log.warn(
      'the new cluster refuses floating services of the lost one: restore a snapshot, or run "proconsul services reclaim"',
      { services: this.#queue.size, error: messageOf(denial) },
    );
  }

  /** @param token undefined offers each service with the token that registered it, and the agent's own @returns the failures */
  async #offerAll(token: string | undefined, maxFailures: number): Promise<unknown[]> {
    const failures: unknown[] = [];
    await this.#setAsideStrays().catch((error: unknown) => failures.push(error));
    const ids = (failures.length > 0 ? [] : [...this.#queue]).values();
    const work = async (): Promise<void> => {
      for (const id of ids) {
        if (failures.length >= maxFailures || this.#isStopped) return;
        if (this.#queue.delete(id)) this.#queue.add(id);
        await this.#offer(id, token).catch((error: unknown) => failures.push(error));
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_OFFERS }, work));
    await this.settle();
    return failures;
  }

  /**
   * Moves the saved services to a separate file if the agent has started in a cluster older than the one they were saved
   * for. That happens after a recovery drill, or when the original disks return, and they must not be registered there.
   */
  async #setAsideStrays(): Promise<void> {
    const { assignedAgentOf, cluster, log, registry, store } = this.#options;
    const [first] = this.#queue;
    if (this.#savedFor === undefined || first === undefined) return;
    // An offer would wait for a server, and reach whichever cluster the agent joins meanwhile.
    await assignedAgentOf(first).catch((error: unknown) => {
      if (!isDenied(error)) throw error;
    });
    const [savedFor, createdMs] = [this.#savedFor, cluster?.()?.createdMs];
    const ids = [...this.#queue].filter((id) => this.#has(id));
    if (savedFor && createdMs && createdMs < savedFor.createdMs && ids.length > 0) {
      await store.setAside(
        ids.map((id) => this.#savedPartsOf(id)),
        savedFor.id,
      );
      for (const id of ids) if (this.#has(id)) removePlacement(registry, id);
      log.warn(
        `set aside floating services that were kept for another cluster. To register them here, stop the agent and rename orphaned-services.${savedFor.id} to orphaned-services in its data directory`,
        { services: ids.length },
      );
    }
    this.#savedFor = undefined;
  }

  /** A placement from a restore or a later registration wins. */
  async #offer(id: string, token: string | undefined): Promise<void> {
    const { assignedAgentOf, formerClusterId, nodeName, offer, ownTokens, registry } = this.#options;
    if (!this.#has(id)) return;
    const parts = this.#partsOf(id);
    try {
      if (token === undefined)
        await withAnyToken([parts[0]?.token || [], ownTokens()].flat(), (each) => offer(parts, each));
      else await offer(parts, token, formerClusterId?.());
    } catch (error) {
      const mayExist = isDenied(error) || messageOf(error).endsWith(SERVICE_MODIFIED);
      const assigned = mayExist ? await assignedAgentOf(id) : null;
      if (assigned === null) throw error;
      if (assigned.toLowerCase() !== nodeName.toLowerCase() && this.#has(id)) removePlacement(registry, id);
    }
  }

  #has(id: string): boolean {
    return isOrphan(this.#options.registry.state.placement(id));
  }

  /** The service, then its sidecar. */
  #recordsOf(id: string) {
    const { state } = this.#options.registry;
    const records = [...state.placedIds(id)].flatMap((serviceId) => state.service(serviceId) ?? []);
    return records.sort((a, b) => Number(a.isSidecar) - Number(b.isSidecar));
  }

  #savedPartsOf(id: string): SavedPart[] {
    const sharing = sharingOf(this.#options.registry.state.placement(id) ?? {});
    return this.#partsOf(id).map((part) => ({ ...part, sharing }));
  }

  #partsOf(id: string): FloatingPart[] {
    const { state } = this.#options.registry;
    return this.#recordsOf(id).map(({ service, token, isSidecar }) => {
      const records = [...state.checkIdsOf(service.ID)].flatMap((checkId) => state.check(checkId) ?? []);
      const checks = records.map(({ check, definition, forbidden }) => ({
        check,
        definition: definition ?? forbidden ?? null,
      }));
      return { service, token, isSidecar, checks };
    });
  }
}
