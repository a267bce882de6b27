/** `catalog`: lists datacenters, nodes and services, and removes instances that have no agent. */

import { withErrorPrefix } from '../../../shared/errors.ts';
import type { Node, ServiceNode } from '../../../shared/model/catalog.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { printable, table } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import { bool, type CommandGroup, pairs, text } from '../command.ts';

const NODE_META = pairs('Include only nodes with this key=value metadata. Repeatable.');

const datacenters = clientCommand({
  synopsis: 'Lists datacenters',
  usage: 'Usage: proconsul catalog datacenters [options]\n\n  Prints the datacenter names, nearest first.',
  maxArgs: 0,
  failure: 'Error listing datacenters',
  async run({ client }) {
    const names = await client.get<string[]>('/v1/catalog/datacenters');
    return names.map((name) => `${name}\n`).join('');
  },
});

const nodes = clientCommand({
  synopsis: 'Lists nodes',
  usage: 'Usage: proconsul catalog nodes [options]\n\n  Prints the nodes of one datacenter as a table.',
  flags: {
    detailed: bool('Also show tagged addresses and metadata.'),
    near: text('List the nodes nearest to this one first. "_agent" means this agent\'s node.'),
    'node-meta': NODE_META,
    service: text('Include only nodes that run this service.'),
    filter: text('Include only nodes that match this filter expression.'),
  },
  maxArgs: 0,
  async run({ client, flags: { detailed, filter, near, service, 'node-meta': meta }, io }) {
    const query = { filter, near, 'node-meta': metaQuery(meta) };
    const found: readonly (Node | ServiceNode)[] = await (service === ''
      ? withErrorPrefix('Error listing nodes', client.get<Node[]>('/v1/catalog/nodes', query))
      : withErrorPrefix(
          'Error listing nodes for service',
          client.get<ServiceNode[]>(`/v1/catalog/service/${encodeURIComponent(service)}`, query),
        ));
    if (found.length === 0) {
      io.err('No nodes match the given query - try expanding your search.\n');
      return 0;
    }
    if (!detailed) {
      const rows = found.map(({ Address, Datacenter, ID, Node }) => [
        Node,
        ID.split('-')[0] ?? '',
        Address,
        Datacenter,
      ]);
      return table(['Node', 'ID', 'Address', 'DC'], ...rows);
    }
    const rows = found.map((node) => [
      node.Node,
      node.ID,
      node.Address,
      node.Datacenter,
      pairsText(node.TaggedAddresses),
      pairsText('NodeMeta' in node ? node.NodeMeta : node.Meta),
    ]);
    return table(['Node', 'ID', 'Address', 'DC', 'TaggedAddresses', 'Meta'], ...rows);
  },
});

const services = clientCommand({
  synopsis: 'Lists services',
  usage: 'Usage: proconsul catalog services [options]\n\n  Prints the service names of one datacenter.',
  flags: {
    node: text('Include only services on this node, given by name or ID.'),
    'node-meta': NODE_META,
    tags: bool('Add a column with the tags.'),
  },
  maxArgs: 0,
  async run({ client, flags: { node, tags, 'node-meta': meta }, io }) {
    const found = await (node === ''
      ? withErrorPrefix(
          'Error listing services',
          client.get<Record<string, string[]>>('/v1/catalog/services', { 'node-meta': metaQuery(meta) }),
        )
      : withErrorPrefix('Error listing services for node', servicesOfNode(client, node)));
    const names = Object.keys(found).sort();
    if (names.length === 0) {
      io.err('No services match the given query - try expanding your search.\n');
      return 0;
    }
    // With tags, names are padded to the longest plus six spaces.
    const width = Math.max(...names.map((name) => name.length)) + 6;
    const lines = names.map((name) =>
      tags ? name.padEnd(width) + [...(found[name] ?? [])].sort().join(',') : name,
    );
    return `${lines.map(printable).join('\n').trimEnd()}\n`;
  },
});

const deregister = clientCommand({
  synopsis: 'Removes an instance or a node that has no agent',
  usage: `Usage: proconsul catalog deregister -node=NAME (-service-id=ID | -whole-node) [options]

  Removes an instance and its checks from the catalog, such as an external
  service or a copy that a migration has left behind. An agent would register
  its own instance again: use "proconsul services deregister" for those.`,
  flags: {
    node: text('Name of the node.'),
    'service-id': text('ID of the instance.'),
    'whole-node': bool('Remove the node, with all its instances, checks and sessions.'),
  },
  maxArgs: 0,
  async run({ client, flags: { node: Node, 'service-id': ServiceID, 'whole-node': isWhole } }) {
    // An ID that is empty by mistake must not remove the whole node.
    if (Node === '' || (ServiceID === '') !== isWhole)
      throw new Error('Give -node, and either -service-id or -whole-node.');
    const [kind, name] = isWhole ? ['node', Node] : ['service', ServiceID];
    const failure = `Error deregistering ${kind} ${JSON.stringify(name)}`;
    const path = `/v1/catalog/node/${encodeURIComponent(Node)}`;
    const isUnknown = isWhole && (await withErrorPrefix(failure, client.get<unknown>(path))) === null;
    // Also for an unknown node: if the token merely cannot see it, this reports the missing permission.
    await withErrorPrefix(failure, client.write('PUT', '/v1/catalog/deregister', {}, { Node, ServiceID }));
    if (isUnknown) throw new Error(`The catalog has no node ${JSON.stringify(Node)}.`);
    return `Deregistered ${kind}: ${name}\n`;
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Lists datacenters, nodes and services',
  usage:
    'Usage: proconsul catalog <subcommand> [options] [args]\n\n  Reads the catalog, where the servers record every node and service.',
  commands: { datacenters, deregister, nodes, services },
};

/** The tags of all instances of each service. */
async function servicesOfNode(client: ApiClient, node: string): Promise<Record<string, string[]>> {
  type NodeServices = { Services: Record<string, { Service: string; Tags: string[] | null }> } | null;
  const response = await client.get<NodeServices>(`/v1/catalog/node/${encodeURIComponent(node)}`);
  const byName = Object.groupBy(Object.values(response?.Services ?? {}), ({ Service }) => Service);
  const tagsOf = (instances: { Tags: string[] | null }[] = []) => [
    ...new Set(instances.flatMap(({ Tags }) => Tags ?? [])),
  ];
  return Object.fromEntries(Object.entries(byName).map(([name, instances]) => [name, tagsOf(instances)]));
}

function metaQuery(meta: Readonly<Record<string, string>>): readonly string[] {
  return Object.entries(meta).map(([name, value]) => `${name}:${value}`);
}

function pairsText(map: Readonly<Record<string, string>> | null): string {
  return Object.entries(map ?? {})
    .map(([key, value]) => `${key}=${value}`)
    .sort()
    .join(', ');
}
