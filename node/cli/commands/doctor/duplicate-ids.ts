/** Finds the service IDs that several of Consul's agents have, as after a host has registered through a load balancer twice. */

import { GOSSIP_CHECK_ID } from '../../../../shared/model/instance-state.ts';
import type { NodeInfo } from '../../../../shared/model/ui.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable } from '../../../cli-runtime/table.ts';
import { shellWord } from '../../../migration/left-behind.ts';
import type { AgentFacts } from './facts.ts';
import type { FindingKind } from './finding.ts';

/** Every copy needs its own command, so the list is longer than those of other findings. */
const MAX_IDS = 100;
const MAX_COPIES = 8;

export const DUPLICATE_ID: FindingKind = {
  name: 'duplicate-id',
  severity: 'warning',
  when: "Several of Consul's agents have a service with the same ID. If these are different instances, a gateway refuses to register or deregister the ID unless the request names an agent.",
  remedy:
    'Remove the copies that are out of date. Hosts that register only at their own agents can keep a common ID.',
  find: ({ duplicateIds = [] }) => duplicateIds,
};

export async function readDuplicateIds(
  client: ApiClient,
  isGateway: boolean,
): Promise<{ messages: string[]; isFiltered: boolean }> {
  const { bytes, headers } = await client.send({ method: 'GET', path: '/v1/internal/ui/nodes' });
  const nodes: readonly (NodeInfo & { readonly PeerName?: string })[] = JSON.parse(
    new TextDecoder().decode(bytes),
  );
  const copies = nodes
    .filter(({ Checks, PeerName }) => !PeerName && Checks?.some(({ CheckID }) => CheckID === GOSSIP_CHECK_ID))
    .flatMap(({ Address: nodeAddress, Node: node, Services }) =>
      (Services ?? []).map(({ Address, ID: id, Port }) => ({
        id,
        node,
        nodeAddress,
        endpoint: `${hostOf(Address || nodeAddress)}${Port ? `:${Port}` : ''}`,
      })),
    );
  // An ID that a whole fleet has is probably intended, so it comes last.
  const groups = [...Map.groupBy(copies, ({ id }) => id)]
    .filter(([id, all]) => id !== 'consul' && all.length > 1)
    .sort(([, a], [, b]) => a.length - b.length);
  const queried =
    isGateway || groups.length === 0 ? undefined : await client.get<AgentFacts['self']>('/v1/agent/self');
  const messages = groups.slice(0, MAX_IDS).flatMap(([id, all]) => {
    const subject = `${JSON.stringify(id)} is on ${all.length} agents`;
    const listed = all.slice(0, MAX_COPIES).map(({ endpoint, node, nodeAddress }) => {
      const agent = queried
        ? `-http-addr=${shellWord(urlLike(queried, nodeAddress))}`
        : `-node=${shellWord(node)}`;
      const advice = printable(`${subject}. To remove ${endpoint} from ${node}`);
      return `${advice}: proconsul services deregister ${agent} -id=${shellWord(id)}`;
    });
    const omitted = all.length - listed.length;
    return omitted > 0 ? [...listed, printable(`${subject}, of which ${omitted} are not listed`)] : listed;
  });
  if (groups.length > MAX_IDS) messages.push(`and ${groups.length - MAX_IDS} more IDs`);
  return { messages, isFiltered: headers.get('x-consul-results-filtered-by-acls') === 'true' };
}

/** Consul's agents do not advertise their HTTP port, so this assumes that of the queried one. */
function urlLike({ DebugConfig }: AgentFacts['self'], address: string): string {
  const { HTTPAddrs, HTTPSAddrs } = DebugConfig;
  const portOf = (addresses: readonly string[] | null) =>
    addresses?.flatMap((each) => /^tcp:.*:(\d+)$/.exec(each)?.[1] ?? [])[0];
  const securePort = portOf(HTTPSAddrs);
  return securePort === undefined
    ? `http://${hostOf(address)}:${portOf(HTTPAddrs) ?? 8500}`
    : `https://${hostOf(address)}:${securePort}`;
}

function hostOf(address: string): string {
  return address.includes(':') ? `[${address}]` : address;
}
