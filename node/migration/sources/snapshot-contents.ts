/** Reads the importable data from a Consul snapshot file. */

import type { ConsulRecordKind } from '../../agent/offline/consul-snapshot.ts';
import { type Contents, clusterIdOf, type Fields, intentionEntries, list, withNames } from './contents.ts';

/** @throws Error if the file is corrupt or not a Consul snapshot */
export async function snapshotContents(path: string): Promise<Contents> {
  const { readConsulSnapshot } = await import('../../agent/offline/consul-snapshot.ts');
  const records = new Map<ConsulRecordKind, Fields[]>();
  const of = (kind: ConsulRecordKind) => records.get(kind) ?? [];
  await readConsulSnapshot(path, (kind, record) => {
    const known = records.get(kind);
    if (known === undefined) records.set(kind, [record]);
    else known.push(record);
  });
  return {
    policies: of('policy'),
    roles: withNames(of('role'), of('policy'), []),
    authMethods: of('auth-method'),
    bindingRules: of('binding-rule'),
    tokens: withNames(of('token'), of('policy'), of('role')),
    configEntries: [...of('config-entry').map(asServed), ...intentionEntries(of('intention'))],
    queries: of('query'),
    autopilot: of('autopilot'),
    keys: of('key'),
    nodes: nodesIn(of('registration')),
    peers: of('peering').map(({ Name }) => String(Name)),
    datacenters: of('federation-state').flatMap(({ State }) =>
      list([State]).map(({ Datacenter }) => String(Datacenter)),
    ),
    unreadable: of('unreadable'),
    clusterId: clusterIdOf(of('token')),
  };
}

/** Converts a stored config entry to the form that the API returns. */
function asServed(entry: Fields): Fields {
  // The stored `Protocol` repeats `Config.protocol`.
  if (entry.Kind === 'proxy-defaults') return { ...entry, Protocol: '' };
  if (entry.Kind !== 'service-splitter') return entry;
  // Weights have two decimals and are stored as 32-bit floats.
  const Splits = list(entry.Splits).map((split) => ({
    ...split,
    Weight: Number(Number(split.Weight).toFixed(2)),
  }));
  return { ...entry, Splits };
}

/** A snapshot has one record for the node, then one for each of its services and checks. */
function nodesIn(registrations: readonly Fields[]): Fields[] {
  // A peer's node can have the name of a local one.
  const groups = Map.groupBy(registrations, ({ Node, PeerName = '' }) => `${PeerName}/${Node}`);
  return [...groups.values()].map((own) => {
    const { Check: _check, Datacenter: _datacenter, Service: _service, NodeMeta, ...node } = own[0] ?? {};
    return {
      ...node,
      Meta: NodeMeta,
      Services: own.flatMap(({ Service }) => list([Service])),
      Checks: own.flatMap(({ Check }) => list([Check])),
    };
  });
}
