/** The objects of the undo model. Each holds one marker such as `secret-a-7`, and is read and written with Consul's API only. */

import assert from 'node:assert/strict';
import type { HealthCheck, HealthEntry, Node, NodeWithServices } from '../../../shared/model/catalog.ts';
import type { PreparedQuery } from '../../../shared/model/prepared-query.ts';
import type { SecuredCluster } from '../secured/cluster.ts';

export type Team = 'a' | 'b';

export interface ModelObject {
  readonly team: Team;
  readonly kind: 'key' | 'service' | 'query';
  readonly name: string;
  /** Selects exactly this object. */
  readonly selectors: object;
  write(marker: string, token: string): Promise<unknown>;
  remove(token: string): Promise<unknown>;
  read(): Promise<string | undefined>;
  /** Whether the deleted object would return on a host other than its former one. */
  hasOtherHost?(marker: string): Promise<boolean>;
}

export function objectsOf(cluster: SecuredCluster, team: Team): ModelObject[] {
  return [
    key(cluster, team, `${team}/app/db`),
    key(cluster, team, `${team}/app-prod/db`),
    floating(cluster, team, `${team}-web`),
    external(cluster, team, `${team}-db`),
    query(cluster, team, `${team}-near`),
  ];
}

export function rulesOf(team: Team): string {
  const prefixes = [
    `key_prefix "${team}/"`,
    ...['service', 'node', 'query'].map((kind) => `${kind}_prefix "${team}-"`),
  ];
  return prefixes.map((prefix) => `${prefix} { policy = "write" }`).join('\n');
}

function key(cluster: SecuredCluster, team: Team, name: string): ModelObject {
  return {
    team,
    kind: 'key',
    name,
    selectors: { key: name },
    write: (marker, token) => cluster.ok('PUT', `kv/${name}?flags=${marker.length}`, { token, body: marker }),
    remove: (token) => cluster.ok('DELETE', `kv/${name}`, { token }),
    async read() {
      const { status, text } = await cluster.call('GET', `kv/${name}`);
      if (status === 404) return undefined;
      const [{ Flags, Value }] = JSON.parse(text);
      const marker = JSON.parse(atob(Value));
      assert.equal(Flags, marker.length);
      return marker;
    },
  };
}

function floating(cluster: SecuredCluster, team: Team, name: string): ModelObject {
  return {
    team,
    kind: 'service',
    name,
    selectors: { service: name },
    write: (marker, token) =>
      cluster.ok('PUT', 'agent/service/register', {
        token,
        body: { Name: name, Address: '192.0.2.1', Tags: [marker], Check: { TTL: '24h', Notes: marker } },
      }),
    remove: (token) => cluster.ok('PUT', `agent/service/deregister/${name}`, { token }),
    read: () => readInstance(cluster, name, (check) => check.Notes),
  };
}

function external(cluster: SecuredCluster, team: Team, name: string): ModelObject {
  const Node = `${team}-host`;
  let removals = 0;
  return {
    team,
    kind: 'service',
    name,
    selectors: { node: Node },
    async hasOtherHost(marker) {
      const found = await cluster.ok<NodeWithServices | null>('GET', `catalog/node/${Node}`);
      return found !== null && !found.Services[name] && found.Node.Address !== `${marker}.invalid`;
    },
    write: (marker, token) =>
      cluster.ok('PUT', 'catalog/register', {
        token,
        body: {
          Node,
          Address: `${marker}.invalid`,
          Service: { Service: name, Tags: [marker] },
          Check: { Name: 'up', ServiceID: name, Definition: { TCP: marker, Interval: '5s' } },
        },
      }),
    remove: (token) =>
      cluster.ok('PUT', 'catalog/deregister', {
        token,
        body: { Node, ServiceID: removals++ % 2 ? name : '' },
      }),
    read: () =>
      readInstance(cluster, name, ({ Definition }, node) => {
        assert.deepEqual([node.Address, Definition.Interval], [`${Definition.TCP}.invalid`, '5s']);
        return Definition.TCP;
      }),
  };
}

async function readInstance(
  cluster: SecuredCluster,
  name: string,
  markerOf: (check: HealthCheck, node: Node) => string | undefined,
): Promise<string | undefined> {
  const [entry, ...others] = await cluster.ok<HealthEntry[]>('GET', `health/service/${name}`);
  assert.deepEqual(others, []);
  if (entry === undefined) return undefined;
  const checks = entry.Checks.filter(({ ServiceID }) => ServiceID === name);
  assert.deepEqual(
    checks.map((check) => markerOf(check, entry.Node)),
    entry.Service.Tags,
  );
  return entry.Service.Tags?.[0];
}

function query(cluster: SecuredCluster, team: Team, name: string): ModelObject {
  const ID = `${team.repeat(8)}-0000-4000-8000-000000000000`;
  const read = async () =>
    (await cluster.ok<PreparedQuery[]>('GET', 'query')).find((each) => each.ID === ID)?.Service.Service;
  return {
    team,
    kind: 'query',
    name,
    selectors: { key: `prepared-query/${name}` },
    async write(marker, token) {
      const call = { token, body: { ID, Name: name, Service: { Service: marker } } };
      return (await read())
        ? cluster.ok('PUT', `query/${ID}`, call)
        : cluster.ok('POST', 'query?keep-id', call);
    },
    remove: (token) => cluster.ok('DELETE', `query/${ID}`, { token }),
    read,
  };
}
