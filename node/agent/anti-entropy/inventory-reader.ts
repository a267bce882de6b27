/** Reads this node's catalog entries for a full sync. */

import type { Clock } from '../../../shared/env.ts';
import type { Node } from '../../../shared/model/catalog.ts';
import type { NodeInventory } from '../../../shared/model/floating.ts';
import type { Backend, CallOptions } from '../../rpc/backend.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import { catalogNodeServices, floatingInventory, healthNodeChecks } from '../../rpc/endpoints.ts';
import { OptionalCall } from '../../rpc/optional-call.ts';
import { type LocalState, MIN_PLACEMENTS } from '../local/local-state.ts';
import type { Inventory } from './core.ts';
import { outcomeOf } from './messages.ts';

export interface RemoteInventory extends Inventory {
  /** Null if the node is not in the catalog. */
  readonly node: Node | null;
}

const STALE_READ = { consistency: 'stale', maxStaleMs: 2_000 } as const;

export class InventoryReader {
  readonly #backend: Backend;
  readonly #state: LocalState;
  readonly #abridged: OptionalCall;

  constructor(backend: Backend, clock: Clock, state: LocalState) {
    this.#backend = backend;
    this.#state = state;
    // The servers refuse an agent token without `node:write`.
    this.#abridged = new OptionalCall(clock, (error) => outcomeOf(error) !== 'failed');
  }

  /**
   * @param needsOutput if false, a passing floating check may have its local output instead of the catalog's
   * @throws ConsulError
   */
  async read(node: string, needsOutput: boolean, call: CallOptions): Promise<RemoteInventory> {
    if (!needsOutput && this.#state.placementTotals.count >= MIN_PLACEMENTS) {
      const abridged = await this.#abridged.attempt(() => this.#read(floatingInventory, { node }, call));
      if (abridged) return withVerifiedServices(abridged, this.#state);
    }
    const [entry, checks] = await Promise.all([
      this.#read(catalogNodeServices, { node, filter: '' }, call),
      this.#read(healthNodeChecks, { node, filter: '' }, call),
    ]);
    return {
      node: entry?.Node ?? null,
      services: new Map(Object.entries(entry?.Services ?? {})),
      checks: new Map(checks.map((check) => [check.CheckID, check])),
    };
  }

  async #read<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    call: CallOptions,
  ): Promise<Result> {
    const stale = await this.#backend.read(endpoint, args, { ...call, ...STALE_READ });
    if (stale.meta.knownLeader) return stale.value;
    // A server without a leader may be arbitrarily stale. It holds a default read until the election has ended.
    return (await this.#backend.read(endpoint, args, { ...call, consistency: 'default' })).value;
  }
}

/** Fills in the omitted entries from the agent's placements, which `PlacementReconciler` keeps current. */
function withVerifiedServices(listed: NodeInventory, state: LocalState): RemoteInventory {
  const services = new Map(listed.services.map((service) => [service.ID, service]));
  const checks = new Map(listed.checks.map((check) => [check.CheckID, check]));
  const compared = new Set([...listed.unverified, ...services.keys()]);
  const isVerified = (id: string) => state.service(id)?.floating !== undefined && !compared.has(id);
  for (const [id, service] of state.services()) if (isVerified(id)) services.set(id, service);
  for (const [id, check] of state.checks())
    if (isVerified(check.ServiceID))
      checks.set(id, check.Status === 'passing' ? check : { ...check, Status: 'passing' });
  return { node: listed.node, services, checks };
}
