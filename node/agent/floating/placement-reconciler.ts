/**
 * Reconciles the agent with the floating services placed on it, and commits API changes to them.
 *
 * A new generation does not mean a registration, since patches and maintenance raise it too. A registration leaves its index
 * in the placement's `renewals`, unless this agent has committed it.
 */

import { resultWithin } from '../../../shared/async/result-within.ts';
import { keyRefusalIn } from '../../../shared/catalog/meta-keys.ts';
import { type Env, sleep } from '../../../shared/env.ts';
import {
  badRequest,
  ConsulError,
  SERVICE_MODIFIED,
  serviceModified,
  toConsulError,
} from '../../../shared/errors.ts';
import { BURST_DEBOUNCE_MS } from '../../../shared/floating/floating-timing.ts';
import type { Logger } from '../../../shared/log.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import type { ItemKind } from '../../../shared/model/final-removals.ts';
import {
  AGENT_NOT_ALIVE,
  type FloatingCheck,
  type FloatingCheckChange,
  type FloatingDeregistration,
  type FloatingPart,
  type FloatingPlace,
  type FloatingRegistration,
  HIDDEN_TOKEN,
  NODE_RESERVED,
  type PlacedService,
} from '../../../shared/model/floating.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';
import { maintenanceCheck } from '../../definitions/maintenance.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { follow } from '../../lib/follow.ts';
import type { Backend, CallOptions, ReadOptions } from '../../rpc/backend.ts';
import {
  catalogHolders,
  floatingChecks,
  floatingDecline,
  floatingDeregister,
  floatingGet,
  floatingPatch,
} from '../../rpc/endpoints.ts';
import type { OwnChange } from '../../rpc/virtual-agent-messages.ts';
import {
  isDenied,
  isNameReserved,
  type NodeEntry,
  registerRequest,
  withAnyToken,
} from '../anti-entropy/messages.ts';
import type { LocalState, ServiceRecord } from '../local/local-state.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { PlacementProgress } from '../previous-release/placement-progress.ts';
import {
  applyPlacement,
  isOrphan,
  ORPHANED,
  type PlacementOptions,
  removePlacement,
} from './apply-placement.ts';
import { orphanFile } from './orphan-file.ts';
import { Orphans, type OrphansOptions } from './orphans.ts';
import { PlacementCache } from './placement-cache.ts';
import { type Listing, PlacementReader } from './placement-reader.ts';
import { PlacementWriter } from './placement-writer.ts';

export interface PlacementReconcilerOptions
  extends PlacementOptions,
    Pick<OrphansOptions, 'cluster' | 'formerClusterId' | 'onOrphans'> {
  readonly dataDir?: string | undefined;
  readonly manifest?: Manifest | undefined;
  readonly env: Env;
  readonly log: Logger;
  readonly backend: Backend;
  readonly node: () => NodeEntry;
  readonly agentToken: () => string;
  readonly defaultToken: () => string;
  readonly fileToken?: (() => string) | undefined;
  /** The catalog has room again for an own service. */
  readonly onDeclined?: () => void;
  /** Called with the gateway through which a service has been registered. */
  readonly onRegistered?: (id: string, gateway: string) => void;
}

type Credentials = Pick<AgentCaller, 'token' | 'address' | 'requestId' | 'needsUniqueChecks'>;

interface RegistrationConditions extends Pick<FloatingRegistration, 'stays' | 'reclaimedFrom'> {
  /** The expected generation. */
  readonly cas?: number | undefined;
}

/** Blocking query timeout, kept short so that a hung server does not delay updates for long. */
const WAIT_MS = 15_000;
const DEBOUNCE_MS = 100;
/** After this many of the agent's own writes between two lists, the next one would mostly repeat its writes. */
const BURST_WRITES = 8;
const FETCH_BATCH_SIZE = 256;
/** Below the time after which a gateway or the leader gives up on a heartbeat. */
const REACH_MS = 1000;
/** How long a registration waits for the leader to notice that this agent is back. */
const REVIVAL_MS = 5000;
const REVIVAL_PAUSE_MS = 250;

/**
 * Invariant: the registry holds no placement that `#placements` records as removed, so neither a stale server
 * nor a late response can resurrect one.
 */
export class PlacementReconciler {
  readonly orphans: Orphans;
  readonly progress: PlacementProgress;
  readonly #options: PlacementReconcilerOptions;
  readonly #controller = new AbortController();
  readonly #placements = new PlacementCache();
  readonly #reader: PlacementReader;
  readonly #writer: PlacementWriter;
  /** By ID: the `since` of the placements that the last reload has registered over. */
  #replacedByFiles: ReadonlyMap<string, number> = new Map();
  /** The number of writes that this agent has committed. */
  #writes = 0;
  #refreshing: Promise<void> | undefined;
  #refreshAgain = false;
  #watch = new AbortController();
  #isWatchFailing = false;

  constructor(options: PlacementReconcilerOptions) {
    this.#options = options;
    this.#reader = new PlacementReader(options.backend, options.env.clock, options.registry.state);
    this.#writer = new PlacementWriter(options.backend);
    this.progress = new PlacementProgress(options.env.clock, () => this.refresh());
    this.orphans = new Orphans({
      ...options,
      store: orphanFile(options.dataDir, options.manifest),
      offer: (parts, token, reclaimedFrom) =>
        this.register(parts, true, { token }, { cas: 0, ...(reclaimedFrom && { reclaimedFrom }) }),
      ownTokens: () => [options.agentToken(), options.defaultToken()],
      assignedAgentOf: (id) => this.#assignedAgentOf(id, options.agentToken()),
    });
  }

  /** Keeps the floating services, and forgets the indexes of the lost cluster. */
  clusterReplaced(): void {
    this.orphans.keepAll();
    this.#placements.list([], 0);
    this.#reader.invalidate();
    this.#isWatchFailing = true;
    this.reconnect();
  }

  start(): void {
    let listedWrites = 0;
    void follow(this.#options.env, this.#watch.signal, {
      waitMs: WAIT_MS,
      gatherMs: DEBOUNCE_MS,
      query: (blocking) => this.#read({ consistency: 'stale', ...blocking }),
      onReply: async ({ meta, value }) => {
        this.#isWatchFailing = false;
        if (!meta.knownLeader) throw new ConsulError('no-leader', 500, 'the queried server has no leader');
        if (this.#placements.isOutdated(meta.index)) await this.#readFromLeader();
        else await this.#reconcile(value, meta.index);
        const isBurst = this.#writes - listedWrites >= BURST_WRITES;
        listedWrites = this.#writes;
        if (isBurst) await sleep(this.#options.env.clock, BURST_DEBOUNCE_MS, this.#controller.signal);
      },
      failed: (error) => {
        this.#isWatchFailing = true;
        this.#options.log.debug('failed to watch floating services', { error: toConsulError(error).message });
      },
    });
  }

  /** Ends the watch's backoff, because its cause may be gone. */
  reconnect(): void {
    if (!this.#isWatchFailing || this.#isStopped()) return;
    this.#isWatchFailing = false;
    this.#watch.abort();
    this.#watch = new AbortController();
    this.start();
  }

  stop(): void {
    this.orphans.stop();
    this.#watch.abort();
    this.#controller.abort();
  }

  /** Applies what the leader has done at this agent's request, without waiting for the watch. Never rejects. */
  async changed({ id, index, placement }: OwnChange): Promise<void> {
    if (placement !== undefined) return this.#placed(placement, []);
    this.#writes++;
    if (this.#placements.removed(id, index)) this.#remove(id);
  }

  /** Makes one bounded attempt to apply the generation that a request presupposes. Never rejects. */
  reach(kind: ItemKind, id: string, generation: number): Promise<void> | undefined {
    const { env, registry } = this.#options;
    const service = kind === 'service' ? registry.state.service(id) : registry.state.serviceOfCheck(id);
    if ((service?.floating?.generation ?? 0) >= generation) return undefined;
    return resultWithin(env.clock, this.refresh(), REACH_MS, undefined);
  }

  /** A file's definition is a direct registration, so it makes a running floating service agent-local. */
  reloading(reload: () => void): void {
    const { state } = this.#options.registry;
    const before = [...state.placements()];
    reload();
    const replaced = before.filter(({ id }) => state.placement(id) === undefined);
    this.#replacedByFiles = new Map(replaced.map(({ id, since }) => [id, since]));
  }

  /** Resolves once the placement is committed and applied locally. Rejects with a ConsulError. */
  async register(
    parts: FloatingPart[],
    replaceChecks: boolean,
    caller: Credentials,
    { cas: generation, stays, reclaimedFrom }: RegistrationConditions = {},
  ): Promise<void> {
    const { env } = this.#options;
    const node = registerRequest(this.#options.node(), undefined, [], true);
    const cas = generation !== undefined && { cas: { generation } };
    const registration = {
      node,
      parts,
      replaceChecks,
      ...cas,
      ...(stays && { stays }),
      ...(reclaimedFrom && { reclaimedFrom }),
    };
    let options = this.#callFor(caller);
    const endMs = env.clock.monotonicMs() + REVIVAL_MS;
    for (;;) {
      try {
        const placed = await this.#writer.register(registration, options, caller.needsUniqueChecks);
        // An edit or the offer of an orphan is no sign of life.
        const renewed = cas ? [] : parts.flatMap(({ checks }) => checks);
        if (!stays || placed.node.toLowerCase() === node.Node.toLowerCase())
          await this.#placed(placed, renewed);
        return;
      } catch (error) {
        const { message } = toConsulError(error);
        if (message.endsWith(SERVICE_MODIFIED)) throw serviceModified();
        // Consul's agents refuse a key themselves, so their text has no prefix.
        const keyRefusal = keyRefusalIn(message);
        if (keyRefusal !== undefined) throw badRequest(`Invalid Service Meta: ${keyRefusal}`);
        const isReviving = message.includes(AGENT_NOT_ALIVE) || isNameReserved(error);
        if (!isReviving || env.clock.monotonicMs() >= endMs) throw error;
        // The servers would only replay a logged refusal for this key.
        if (!message.endsWith(NODE_RESERVED)) options = { ...options, requestId: undefined };
        await sleep(env.clock, REVIVAL_PAUSE_MS);
      }
    }
  }

  /** Changes the checks of a service placed on this agent. Rejects with a ConsulError. */
  async changeChecks(
    id: string,
    change: Partial<Pick<FloatingCheckChange, 'set' | 'remove' | 'maintenanceMs'>>,
    caller: Credentials,
  ): Promise<void> {
    const wanted = { id, node: this.#options.node().nodeName, set: [], remove: [], ...change };
    await this.#placed(
      await this.#writer.changeChecks(wanted, this.#callFor(caller), caller.needsUniqueChecks),
      wanted.set,
    );
  }

  /** Patches a service wherever it is placed. @returns whether there is one */
  async patch(update: ServiceUpdate, caller: Credentials): Promise<boolean> {
    const { backend, registry } = this.#options;
    const generation = await backend.write(floatingPatch, update, this.#callFor(caller));
    this.#writes++;
    // The patch is committed, so the watch makes up for a failed read.
    if (registry.state.service(update.id)?.floating) await this.#fetch([update]).catch(() => undefined);
    return generation !== 0;
  }

  /**
   * Sets the maintenance mode of a service placed on another agent.
   *
   * @returns its checks afterwards, or undefined if there is no such service
   */
  async setMaintenanceElsewhere(
    id: string,
    enable: boolean,
    reason: string,
    caller: Credentials,
    forMs?: number,
  ): Promise<readonly HealthCheck[] | undefined> {
    const { backend } = this.#options;
    const node = await this.#assignedAgentOf(id, caller.token);
    if (node === null) return undefined;
    // The servers fill in the service's name and tags.
    const check = maintenanceCheck(node, { ID: id, Service: '', Tags: [] }, reason);
    const set = enable ? [{ check, definition: null }] : [];
    const change = { id, node, set, remove: [check.CheckID], ...(forMs && { maintenanceMs: forMs }) };
    const { parts } = await backend.write(floatingChecks, change, this.#callFor(caller));
    return parts.flatMap(({ checks }) => checks.map((each) => each.check));
  }

  async #assignedAgentOf(id: string, token: string): Promise<string | null> {
    const options: ReadOptions = { ...this.#call(token), consistency: 'default' };
    return (await this.#options.backend.read(catalogHolders, { kind: 'service', id }, options)).value.Carrier;
  }

  /** Rejects with ConsulError 409 unless the placement has this generation. */
  async deregisterGeneration(id: string, generation: number, caller: Credentials): Promise<void> {
    const request = { id, generation, release: false, isRequested: true };
    if (generation === 0 || !(await this.#deregister(request, caller))) throw serviceModified();
  }

  /** Removes a floating service wherever it is placed. @returns whether there was one */
  async deregister(id: string, caller: Credentials): Promise<boolean> {
    return this.#deregister({ id, generation: 0, release: false }, caller);
  }

  /**
   * Removes a service that has been critical for too long, unless its placement has changed.
   *
   * @param registeredWith the fallback if the agent's token lacks `node:write`
   */
  async reap(id: string, generation: number, registeredWith: string): Promise<void> {
    // An orphan may be critical only because the new cluster rejects the token of its heartbeats.
    if (generation === ORPHANED) return;
    await withAnyToken([this.#options.agentToken(), registeredWith], (token) =>
      this.#deregister({ id, generation, release: false }, { token }),
    );
  }

  /** Converts a floating service on this agent to a local service. */
  async release(id: string, { token, address }: Credentials): Promise<void> {
    await this.#deregister({ id, generation: 0, release: true }, { token, address });
  }

  /** Reloads the placements immediately, because they may be outdated. Never rejects. */
  refresh(): Promise<void> {
    this.#refreshAgain = true;
    this.#refreshing ??= this.#refresh();
    return this.#refreshing;
  }

  async #refresh(): Promise<void> {
    do {
      this.#refreshAgain = false;
      try {
        await this.#readFromLeader();
      } catch (error) {
        // The background watch catches up once a server responds.
        this.#options.log.debug('failed to refresh floating services', {
          error: toConsulError(error).message,
        });
      }
    } while (this.#refreshAgain && !this.#isStopped());
    this.#refreshing = undefined;
  }

  async #deregister(request: FloatingDeregistration, caller: Credentials): Promise<boolean> {
    const { id, generation, release } = request;
    const index = await this.#writer.deregister(request, this.#callFor(caller));
    const floating = this.#options.registry.state.service(id)?.floating;
    if (isOrphan(floating) && !release && generation === 0) {
      this.#remove(id);
      await this.orphans.settle();
    }
    if (index === 0) return isOrphan(floating) && generation === 0;
    this.#writes++;
    // The caller of a release either drops the service or registers it locally.
    if (!this.#placements.removed(id, index) || release) return true;
    this.#remove(id);
    return true;
  }

  /** Removes a service with its sidecar, or only a sidecar. */
  #remove(id: string): void {
    const floating = this.#options.registry.state.service(id)?.floating;
    if (floating?.id === id) removePlacement(this.#options.registry, id);
    else if (floating !== undefined) this.#options.registry.removeFloatingService(id);
  }

  /**
   * Reads from the leader. Its response is accepted even at a lower index, which means that the state was
   * replaced.
   */
  async #readFromLeader(): Promise<void> {
    const writes = this.#writes;
    const { value, meta } = await this.#read({ consistency: 'default' });
    if (this.#placements.isOutdated(meta.index) && writes !== this.#writes) return;
    await this.#reconcile(value, meta.index);
  }

  async #read(options: Pick<ReadOptions, 'consistency' | 'minIndex' | 'waitMs'>) {
    const { nodeName } = this.#options.node();
    const { signal } = this.#controller;
    const call = { ...this.#call(this.#options.agentToken()), signal };
    const reply = await this.#reader.read(nodeName, { ...call, ...options });
    if (!reply.meta.knownLeader || !this.#placements.isOutdated(reply.meta.index)) return reply;
    return this.#reader.catchUp(nodeName, reply, { ...call, consistency: 'default' });
  }

  async #reconcile(listing: Listing, index: number): Promise<void> {
    if (this.#isStopped()) return;
    if (!this.#reader.accept(listing, index)) return this.#readFromLeader();
    const { log, registry } = this.#options;
    this.#placements.list(listing.places, index);
    const plan = planReconciliation(registry.state, listing);
    for (const id of plan.drop) {
      log.info('floating service is no longer placed on this agent', { service: id });
      removePlacement(registry, id);
      this.progress.moved(index);
    }
    try {
      for (let at = 0; at < plan.fetch.length; at += FETCH_BATCH_SIZE)
        await this.#fetch(plan.fetch.slice(at, at + FETCH_BATCH_SIZE));
      this.progress.applied(index);
    } finally {
      for (const place of listing.places) registry.state.addSharedChecks(place);
      // Later changes omit a missing placement, and the removal of one with its generation would balance the totals.
      if (
        plan.fetch.some(({ id, generation }) => (registry.state.placement(id)?.generation ?? 0) < generation)
      )
        this.#reader.invalidate();
    }
  }

  async #fetch(places: readonly Pick<FloatingPlace, 'id'>[]): Promise<void> {
    const { backend } = this.#options;
    const { signal } = this.#controller;
    const options: ReadOptions = {
      ...this.#call(this.#options.agentToken()),
      consistency: 'default',
      signal,
    };
    const { nodeName: node } = this.#options.node();
    const { value } = await backend.read(floatingGet, { node, ids: places.map(({ id }) => id) }, options);
    for (const placed of value) {
      // An older list must not be taken for a restore, which would restart the checks.
      this.#placements.wrote(placed.generation);
      if (this.#options.registry.state.placement(placed.id) === undefined) this.progress.moved(placed.since);
      this.#apply(placed);
    }
  }

  /** Applies a fetched or written placement, unless newer information has arrived in the meantime. */
  #apply(placed: PlacedService): void {
    const { log, registry } = this.#options;
    if (this.#isStopped() || !this.#placements.isCurrent(placed)) return;
    const known = registry.state.service(placed.id)?.floating;
    if (known !== undefined && known.id === placed.id && known.generation >= placed.generation) return;
    const [own] = ownServices(registry.state, placed);
    if (own !== undefined) {
      void this.#resolveIdConflict(placed, own);
      return;
    }
    if (known === undefined) log.info('floating service placed on this agent', { service: placed.id });
    applyPlacement(this.#options, placed);
    if (placed.gateway !== undefined) this.#options.onRegistered?.(placed.id, placed.gateway);
  }

  /** Another agent takes the placement. If none can, the later registration replaces the earlier, if its token allows that. */
  async #resolveIdConflict(placed: PlacedService, own: ServiceRecord): Promise<void> {
    const { backend, fileToken, log, registry } = this.#options;
    const { id, generation } = placed;
    const token = own.token || (own.source === 'file' ? (fileToken?.() ?? '') : '');
    if (this.#replacedByFiles.get(id) !== placed.since && (await this.#decline(placed))) return;
    try {
      if (!registry.state.isRepeated('service', own.service.ID)) {
        await backend.write(floatingDeregister, { id, generation, release: true }, this.#call(token));
        return;
      }
    } catch (error) {
      if (!isDenied(error)) {
        log.warn('failed to release floating service', { service: id, error: toConsulError(error).message });
        return;
      }
    }
    if (registry.state.service(own.service.ID) !== own) return;
    log.warn('removing local service whose ID belongs to a floating service', { service: id });
    registry.forgetService(own.service.ID);
    this.#apply(placed);
  }

  /**
   * The next listing repeats an attempt that has not moved the placement. Never rejects.
   *
   * @returns false only if the leader has found that no other agent can take it
   */
  async #decline({ generation, id, node }: FloatingPlace): Promise<boolean> {
    const { agentToken, backend, log, onDeclined } = this.#options;
    try {
      if (!(await backend.write(floatingDecline, { id, generation, node }, this.#call(agentToken()))))
        return false;
      onDeclined?.();
    } catch (error) {
      log.warn('failed to decline floating service', { service: id, error: toConsulError(error).message });
    }
    return true;
  }

  /** @param renewed the checks that the write has registered */
  async #placed(placed: PlacedService, renewed: readonly FloatingCheck[]): Promise<void> {
    // Until the new generation is applied, the servers refuse a removal.
    for (const { check } of renewed) this.#options.registry.renewFloatingCheck(check.CheckID);
    this.#writes++;
    this.#placements.wrote(placed.generation);
    const isRedacted = placed.parts.some(
      ({ checks, token }) =>
        token === HIDDEN_TOKEN || checks.some(({ definition }) => definition?.Token === HIDDEN_TOKEN),
    );
    // The agent's own token reads the whole placement. The watch makes up for a failed read.
    if (isRedacted) await this.#fetch([placed]).catch(() => undefined);
    else this.#apply(this.#withKnownTokens(placed));
  }

  /** A write's response omits other callers' tokens. An agent without a token of its own still needs those that it has. */
  #withKnownTokens(placed: PlacedService): PlacedService {
    const { state } = this.#options.registry;
    const parts = placed.parts.map((part) => {
      const known = state.service(part.service.ID);
      return part.token === '' && known?.floating !== undefined ? { ...part, token: known.token } : part;
    });
    return { ...placed, parts };
  }

  #callFor({ token, address, requestId }: Credentials): CallOptions {
    return { ...this.#call(token), callerAddress: address, ...(requestId !== undefined && { requestId }) };
  }

  #call(token: string): CallOptions {
    return { datacenter: this.#options.node().datacenter, token: token || this.#options.defaultToken() };
  }

  #isStopped(): boolean {
    return this.#controller.signal.aborted;
  }
}

interface Plan {
  /** New or changed placements. */
  readonly fetch: readonly FloatingPlace[];
  /** IDs of floating services whose placement on this agent has ended. */
  readonly drop: readonly string[];
}

/** The listing must be newer than the placements in `state`. */
function planReconciliation(
  state: Pick<LocalState, 'placement' | 'placements'>,
  { places, totals }: Listing,
): Plan {
  const local = totals ? places.flatMap(({ id }) => state.placement(id) ?? []) : [...state.placements()];
  const current = new Map(
    local.filter((each) => !isOrphan(each)).map(({ id, generation }) => [id, generation]),
  );
  const wanted = new Map(places.map(({ id, generation }) => [id, generation]));
  return {
    fetch: places.filter(({ id, generation }) => current.get(id) !== generation),
    // A restore can bring back an earlier generation.
    drop: [...current].flatMap(([id, generation]) => ((wanted.get(id) ?? 0) < generation ? id : [])),
  };
}

/** The agent's own services that have one of the placement's IDs. */
function ownServices(state: Pick<LocalState, 'service'>, { parts }: PlacedService): ServiceRecord[] {
  return parts
    .flatMap(({ service }) => state.service(service.ID) ?? [])
    .filter(({ floating }) => floating === undefined);
}
