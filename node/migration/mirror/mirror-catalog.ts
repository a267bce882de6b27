/** Passes of the catalog mirror, in both directions. */

import { extendedKeys, withoutExtendedKeys } from '../../../shared/catalog/meta-keys.ts';
import type { Clock } from '../../../shared/env.ts';
import type { Member } from '../../../shared/model/agent.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { CHANGED } from '../../cli-runtime/transactions.ts';
import { IMPORTED, ledgerName, updateMigration } from '../ledger.ts';
import { type Catalog, type CatalogPlan, planCopies } from '../plans/catalog-plan.ts';
import type { Change } from '../plans/changes.ts';
import { metaOf, STAND_IN_META } from '../plans/placeholder-node.ts';
import { list } from '../sources/contents.ts';
import { contentsOf } from '../sources/sources.ts';
import { type Refusal, refusalText, write } from '../writes.ts';
import type { PassResult } from './loop.ts';
import type { Clusters } from './mirror-keys.ts';

export class CatalogMirror {
  readonly #clusters: Clusters;
  readonly #clock: Clock;
  /** When each stand-in was first seen, by its name and index. */
  #standInsSinceMs = new Map<string, number>();
  /** The last pass's updates of copies in Consul, which drops the fields that its release lacks. */
  #attempted = new Set<string>();

  constructor(clusters: Clusters, clock: Clock) {
    this.#clusters = clusters;
    this.#clock = clock;
  }

  /** @throws Superseded, or Error if a cluster is unreachable */
  async pass(overwrite: boolean): Promise<PassResult> {
    const { client, ledger, old } = this.#clusters;
    const [there, here] = await Promise.all([readCatalog(old, 'consul'), readCatalog(client, 'proconsul')]);
    const standIns = here.nodes.filter((node) => STAND_IN_META.node in metaOf(node));
    const moving = new Set(standIns.map((node) => String(metaOf(node)[STAND_IN_META.node])));
    const planned = planCopies(there, here, ledger, moving);
    const inward = overwrite ? withConflictsWritten(planned) : planned;
    const { storable, losses } = forConsul(here);
    const outward = planCopies(storable, there, ledger, moving);
    const isNew = (change: Change) => !this.#attempted.has(attemptOf(change));
    const refusals = [
      ...(await this.#apply(client, inward)),
      ...(await this.#apply(old, { ...outward, changes: outward.changes.filter(isNew) })),
    ];
    const refused = new Set(refusals.map(({ change }) => change));
    const updates = outward.changes.filter(
      (change) => change.wanted && change.present && !refused.has(change),
    );
    this.#attempted = new Set(updates.map(attemptOf));
    await this.#expire(standIns);
    return {
      problems: [
        ...inward.conflicts.map(
          ({ kind, name }) => `Conflict: ${kind}: ${name}: registered differently in both clusters`,
        ),
        ...refusals.filter(({ reason }) => reason !== CHANGED).map(refusalText),
        ...losses,
      ],
      isPending: standIns.length + refusals.length + inward.prune.length + outward.prune.length > 0,
    };
  }

  /** Removes the copies from Consul. @returns how many there were @throws Error if one cannot be removed */
  async removeCopies(): Promise<number> {
    const { ledger, old } = this.#clusters;
    const nothing = { cluster: 'proconsul', nodes: [], members: [] } as const;
    const plan = planCopies(nothing, await readCatalog(old, 'consul'), ledger, new Set());
    const [refusal] = await this.#apply(old, plan);
    if (refusal !== undefined) throw new Error(refusalText(refusal));
    return plan.changes.length;
  }

  async #apply(target: ApiClient, { changes, prune, records }: CatalogPlan): Promise<readonly Refusal[]> {
    const { client, importer, ledger } = this.#clusters;
    await ledger.set(records);
    if (changes.length + prune.length > 0) await updateMigration(client, { IfImporter: importer });
    for (const name of prune)
      await target
        .write('PUT', `/v1/agent/force-leave/${encodeURIComponent(name)}`, { prune: true })
        // The member may be gone already. Otherwise the next pass tries again.
        .catch(() => undefined);
    return write(target, changes);
  }

  /** Removes the stand-ins that a killed `move` has left behind. Their health is frozen. */
  async #expire(standIns: Catalog['nodes']): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = new Map<string, number>();
    for (const node of standIns) {
      const id = `${node.Node} ${node.ModifyIndex}`;
      const firstMs = this.#standInsSinceMs.get(id) ?? nowMs;
      sinceMs.set(id, firstMs);
      if (nowMs - firstMs > Number(metaOf(node)[STAND_IN_META.lifetimeMs]))
        await this.#clusters.client.write('PUT', '/v1/catalog/deregister', {}, { Node: node.Node });
    }
    this.#standInsSinceMs = sinceMs;
  }
}

export async function readCatalog(client: ApiClient, cluster: Catalog['cluster']): Promise<Catalog> {
  const { nodes } = await contentsOf(
    client,
    ['catalog'],
    cluster === 'consul' ? 'the other cluster' : 'this cluster',
  );
  return { cluster, nodes, members: await client.get<Member[]>('/v1/agent/members') };
}

/** Consul would refuse an instance with an extended Meta key, or leave its copy with an outdated health. */
function forConsul(catalog: Catalog): { storable: Catalog; losses: string[] } {
  const affected = new Map<string, Set<string>>();
  const nodes = catalog.nodes.map((node) => ({
    ...node,
    Services: list(node.Services).map((service) => {
      const [name, meta] = [String(service.Service), Object(service.Meta)];
      const keys = extendedKeys(meta);
      if (keys.length === 0) return service;
      affected.set(name, new Set([...(affected.get(name) ?? []), ...keys]));
      return { ...service, Meta: withoutExtendedKeys(meta) };
    }),
  }));
  const losses = [...affected].map(
    ([name, keys]) =>
      `Copied without Meta keys that Consul cannot store: service ${name}: ${[...keys].sort().join(', ')}`,
  );
  return { storable: { ...catalog, nodes }, losses };
}

function withConflictsWritten(plan: CatalogPlan): CatalogPlan {
  const { changes, conflicts, records } = plan;
  return {
    ...plan,
    changes: [...conflicts, ...changes],
    records: [...records, ...conflicts.map((change) => ({ Name: ledgerName(change), Value: IMPORTED }))],
    conflicts: [],
  };
}

const attemptOf = (change: Change) => `${ledgerName(change)} ${change.wanted?.text} ${change.present?.text}`;
