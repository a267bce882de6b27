/** The catalog node that holds one Kubernetes cluster's instances. It is written only while the lock is held. */

import { batches, MAX_TXN_LENGTH, MAX_TXN_OPERATIONS } from '../../shared/catalog/transaction-batches.ts';
import { pathSegment } from '../../shared/client/calls.ts';
import { withTimeout } from '../../shared/client/resource.ts';
import type { Unconfirmed } from '../../shared/health/syncer-lock.ts';
import { READINESS_CHECK_TYPE } from '../../shared/health/unknown-health.ts';
import { OWNER_KEY } from '../../shared/instances/canonical-definition.ts';
import type { HealthCheck, NodeWithServiceList, Service } from '../../shared/model/catalog.ts';
import { isSameCheck, isSameService } from '../agent/local/same.ts';
import type { Entry, Refusals, Target, Write } from '../agent/sources/reconciler.ts';
import type { ApiClient } from '../cli-runtime/api-client.ts';
import { transact } from '../cli-runtime/transactions.ts';
import { type CatalogInstance, SOURCE_META, type SyncScope } from './kubernetes-instances.ts';

export const REQUEST_TIMEOUT_MS = 30_000;

export interface CatalogEntry extends Entry {
  readonly service: Service;
  /** Its readiness checks. Checks that others added are left alone. */
  readonly checks: readonly HealthCheck[];
}

export interface Term {
  readonly key: string;
  readonly session: string;
  readonly signal: AbortSignal;
}

type CatalogWrite = Write<CatalogInstance, CatalogEntry>;

/** Invariant: `#entries` is the last listing plus the writes that have succeeded since. */
export class CatalogNode implements Target<CatalogInstance, CatalogEntry> {
  readonly #client: ApiClient;
  readonly #scope: SyncScope;
  readonly #term: Term;
  /** By ID in lower case. */
  #entries = new Map<string, CatalogEntry>();
  /** Pairs that have been found equal, which most are in every pass. */
  readonly #matches = new WeakMap<CatalogEntry, CatalogInstance>();
  /** The instances that the last pass has left passing against its will. */
  #outdated: readonly string[] = [];
  #isFiltered = false;

  constructor(client: ApiClient, scope: SyncScope, term: Term) {
    this.#client = client;
    this.#scope = scope;
    this.#term = term;
  }

  async read(mayBeCached: boolean): Promise<Iterable<CatalogEntry>> {
    if (mayBeCached) return this.#entries.values();
    const { node, owner } = this.#scope;
    const [{ value: listing, isPartial }, { value: checks }] = await Promise.all([
      this.#get<NodeWithServiceList | null>('/v1/catalog/node-services'),
      this.#get<HealthCheck[]>('/v1/health/node'),
    ]);
    if (checks.some(({ CheckID }) => CheckID === 'serfHealth'))
      throw new Error(
        `the node ${node} belongs to an agent, which would remove the instances: choose another -node`,
      );
    this.#isFiltered = isPartial;
    if (!listing?.Node) await this.#createNode();
    const readiness = Map.groupBy(
      checks.filter(({ Type }) => Type === READINESS_CHECK_TYPE),
      ({ ServiceID }) => ServiceID,
    );
    this.#entries = new Map(
      (listing?.Services ?? []).map((service) => [
        service.ID.toLowerCase(),
        { id: service.ID, isOwn: isOwn(service, owner), service, checks: readiness.get(service.ID) ?? [] },
      ]),
    );
    return this.#entries.values();
  }

  isSame(wanted: CatalogInstance, present: CatalogEntry): boolean {
    if (this.#matches.get(present) === wanted) return true;
    const { service, check } = wanted;
    const comparison = { compareOutput: true, compareTags: false };
    const isSame =
      isSameService(service, present.service) &&
      present.checks.length === (check === undefined ? 0 : 1) &&
      present.checks.every((each) => check !== undefined && isSameCheck(check, each, comparison));
    if (isSame) this.#matches.set(present, wanted);
    return isSame;
  }

  async write(writes: readonly CatalogWrite[]): Promise<Refusals<CatalogWrite>> {
    const Node = this.#scope.node;
    const refusals = await this.#commit(writes, ({ wanted: { service, check }, present }) => [
      { Service: { Verb: 'set', Node, Service: service } },
      ...(check === undefined ? [] : [{ Check: { Verb: 'set', Check: check } }]),
      ...(present?.checks ?? [])
        .filter(({ CheckID }) => CheckID !== check?.CheckID)
        .map((obsolete) => ({ Check: { Verb: 'delete', Check: obsolete } })),
    ]);
    this.#outdated = [...refusals.keys()].flatMap(({ present, wanted }) =>
      present && wanted.check?.Status === 'critical' ? present.id : [],
    );
    for (const write of writes) {
      const { id, service, check } = write.wanted;
      if (!refusals.has(write))
        this.#entries.set(id.toLowerCase(), { id, isOwn: true, service, checks: check ? [check] : [] });
    }
    return refusals;
  }

  async remove(entries: readonly CatalogEntry[]): Promise<Refusals<CatalogEntry>> {
    const refusals = await this.#commit(entries, ({ service: { ID, Service } }) => [
      { Service: { Verb: 'delete', Node: this.#scope.node, Service: { ID, Service } } },
    ]);
    this.#outdated = [...this.#outdated, ...refusals.keys().map(({ id }) => id)];
    for (const entry of entries) if (!refusals.has(entry)) this.#entries.delete(entry.id.toLowerCase());
    return refusals;
  }

  /** The instances that the last complete pass could not confirm. */
  unconfirmed(): Unconfirmed {
    const IDs = this.#outdated;
    if (!this.#isFiltered) return { IDs };
    return {
      IDs,
      OnlyServices: [...new Set(this.#entries.values().map(({ service }) => service.Service))].sort(),
    };
  }

  async #get<T>(path: string): Promise<{ value: T; isPartial: boolean }> {
    const { bytes, headers } = await this.#inTime((signal) =>
      this.#client.send({
        method: 'GET',
        path: `${path}/${pathSegment(this.#scope.node)}`,
        options: { consistency: 'consistent', signal },
      }),
    );
    const isPartial = headers.get('x-consul-results-filtered-by-acls') === 'true';
    return { value: JSON.parse(Buffer.from(bytes).toString()), isPartial };
  }

  async #createNode(): Promise<void> {
    // The catalog requires an address, but every instance has its own.
    const Node = { Node: this.#scope.node, Address: '127.0.0.1', Meta: SOURCE_META, ModifyIndex: 0 };
    const [reason] = (
      await this.#inTime((signal) =>
        transact(this.#client, [Node], () => [{ Node: { Verb: 'cas', Node } }], {
          guards: [this.#fence()],
          signal,
        }),
      )
    ).values();
    if (reason !== undefined) throw new Error(`cannot create the node ${Node.Node}: ${reason}`);
  }

  async #commit<T>(items: readonly T[], operationsOf: (item: T) => readonly object[]): Promise<Refusals<T>> {
    // A missing node ends the pass, and the next one creates it.
    const guards = [this.#fence(), { Node: { Verb: 'get', Node: { Node: this.#scope.node } } }];
    const maxOperations = items.reduce((most, item) => Math.max(most, operationsOf(item).length), 1);
    const maxItems = Math.floor((MAX_TXN_OPERATIONS - guards.length) / maxOperations);
    const lengths = new Map(
      items.map((item) => [item, Buffer.byteLength(JSON.stringify(operationsOf(item)))]),
    );
    const lengthOf = (item: T) => lengths.get(item) ?? 0;
    // The servers would refuse the whole request, which ends the pass for all other instances.
    const { fitting = [], oversized = [] } = Object.groupBy(items, (item) =>
      lengthOf(item) > MAX_TXN_LENGTH ? 'oversized' : 'fitting',
    );
    const refusals = new Map(oversized.map((item) => [item, 'an instance is too large for a transaction']));
    for (const batch of batches(fitting, lengthOf, maxItems)) {
      const refused = await this.#inTime((signal) =>
        transact(this.#client, batch, operationsOf, { guards, signal }),
      );
      for (const [item, reason] of refused) refusals.set(item, reason);
    }
    return refusals;
  }

  /** Makes the servers reject a delayed write of a replica that has lost the lock. */
  #fence(): object {
    return { KV: { Verb: 'check-session', Key: this.#term.key, Session: this.#term.session } };
  }

  #inTime<T>(request: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return withTimeout(this.#client.env.clock, REQUEST_TIMEOUT_MS, this.#term.signal, request);
  }
}

/** The entries that consul-k8s left on the node have no owner, and are adopted. */
function isOwn({ Meta }: Service, owner: string): boolean {
  const recorded = Meta?.[OWNER_KEY];
  return recorded === undefined
    ? Meta?.['external-source'] === SOURCE_META['external-source']
    : recorded === owner;
}
