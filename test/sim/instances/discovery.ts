/** Reads what the catalog and the agents say about the instances. */

import { CLIENTS, type SecuredCluster } from '../secured/cluster.ts';
import { SERVICE } from './instance.ts';
import type { Entry, Observation } from './oracle.ts';

const READ_TIMEOUT_MS = 2000;

interface Service {
  readonly ID: string;
  readonly Service: string;
  readonly Address: string;
  readonly Meta: { readonly revision: string };
}

interface HealthEntry {
  readonly Node: { readonly Node: string };
  readonly Service: Service;
  readonly Checks: readonly { readonly CheckID: string; readonly Status: string }[];
}

/** @returns undefined if the read fails, as during an election */
export async function discover(cluster: SecuredCluster, via: string): Promise<Observation | undefined> {
  const atMs = cluster.nowMs;
  const read = cluster.ok<HealthEntry[]>('GET', `health/service/${SERVICE}?consistent`, { via });
  const listed = await Promise.race([read.catch(() => undefined), cluster.sleep(READ_TIMEOUT_MS)]);
  return listed ? { atMs, entries: listed.map(entryOf) } : undefined;
}

/** @returns the instances that only a client agent or only the catalog has in that form, each with its ID */
export async function differencesOfAgents(
  cluster: SecuredCluster,
  { entries }: Observation,
): Promise<Map<string, string>> {
  const differences = new Map<string, string>();
  for (const via of CLIENTS) {
    const services = await cluster.ok<Record<string, Service>>('GET', 'agent/services', { via });
    const held = Object.values(services).filter(({ Service }) => Service === SERVICE);
    const listed = entries.filter(({ node }) => node === via);
    for (const id of new Set([...held.map(({ ID }) => ID), ...listed.map((entry) => entry.id)])) {
      const [own, entry] = [held.find(({ ID }) => ID === id), listed.find((each) => each.id === id)];
      const atAgent = own ? `${own.Address} revision ${own.Meta.revision}` : 'nothing';
      const inCatalog = entry ? `${entry.address} revision ${entry.revision}` : 'nothing';
      if (atAgent !== inCatalog)
        differences.set(id, `${id}: ${via} has ${atAgent}, and the catalog ${inCatalog}`);
    }
  }
  return differences;
}

function entryOf({ Checks, Node, Service }: HealthEntry): Entry {
  const isMaintenance = ({ CheckID }: { CheckID: string }): boolean =>
    CheckID.startsWith('_service_maintenance:');
  return {
    id: Service.ID,
    node: Node.Node,
    address: Service.Address,
    revision: Number(Service.Meta.revision),
    isInMaintenance: Checks.some(isMaintenance),
    isPassing: Checks.every((check) => isMaintenance(check) || check.Status === 'passing'),
  };
}
