/** `maint`: maintenance mode of the node or of one service. */

import { withErrorPrefix } from '../../../shared/errors.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import {
  explainTimedRefusal,
  maintenanceEndOf,
  maintenanceQuery,
  parseMaintenanceMs,
} from '../../../shared/model/timed-maintenance.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { printable } from '../../cli-runtime/table.ts';
import { agentWriter, isGateway, NODE_FLAG } from '../agent-writes.ts';
import { clientCommand, ownNode } from '../client-command.ts';
import { bool, text } from '../command.ts';

export const command = clientCommand({
  synopsis: 'Turns maintenance mode on or off',
  usage:
    'Usage: proconsul maint [options]\n\n  Takes a node or service out of discovery, or puts it back. Without flags, lists what is in maintenance.',
  isLocal: true,
  flags: {
    disable: bool('Disables maintenance mode.'),
    enable: bool('Enables maintenance mode.'),
    for: text('With -enable, ends maintenance after this `duration`, such as 2h.'),
    ...NODE_FLAG,
    reason: text('Text that describes the maintenance.'),
    service: text('ID of the service to control instead of the node.'),
  },
  async run({ client, flags: { disable, enable, for: duration, node, reason, service }, io, isGiven }) {
    if (enable && disable) throw new Error('Only one of -enable or -disable may be provided');
    if (reason !== '' && !enable) throw new Error('Reason may only be provided with -enable');
    if (isGiven('for') && !enable) throw new Error('-for may only be provided with -enable');
    const forMs = isGiven('for') ? parseMaintenanceMs(duration) : undefined;
    if (service !== '' && !enable && !disable) throw new Error('Service requires either -enable or -disable');
    if (node !== '' && !enable && !disable) throw new Error('Node requires either -enable or -disable');
    await ownNode(client);
    const write = await agentWriter(client, node, io);
    if (!enable && !disable) return withErrorPrefix('Error getting checks', listMaintenance(client));
    const [subject, path, suffix] =
      service === ''
        ? ['Node', '/v1/agent/maintenance', '']
        : [
            'Service',
            `/v1/agent/service/maintenance/${encodeURIComponent(service)}`,
            ` for ${JSON.stringify(service)}`,
          ];
    await withErrorPrefix(
      `Error ${enable ? 'enabling' : 'disabling'} ${subject.toLowerCase()} maintenance`,
      write(path, { ...maintenanceQuery(enable, forMs), reason }).catch(explainTimedRefusal),
    );
    return `${subject} maintenance is now ${enable ? 'enabled' : 'disabled'}${suffix}\n`;
  },
});

async function listMaintenance(client: ApiClient): Promise<string> {
  const own = await client.get<Record<string, HealthCheck>>('/v1/agent/checks');
  const listed = own._node_maintenance;
  // A gateway merges the agents' checks by ID, which leaves one node.
  const critical =
    listed && (await isGateway(client))
      ? await client.get<HealthCheck[]>('/v1/health/state/critical', { stale: true })
      : [];
  const others = critical.filter(({ CheckID, Node }) => CheckID === listed?.CheckID && Node !== listed.Node);
  return [...Object.values(own), ...others].map(maintenanceText).join('');
}

/** Formats a maintenance check, identified by its reserved ID. Returns '' for other checks. */
function maintenanceText(check: HealthCheck): string {
  const { CheckID, Node, Notes } = check;
  const end = maintenanceEndOf(check);
  const details = `  Reason: ${printable(Notes)}\n${end === undefined ? '' : `  Ends:   ${end}\n`}\n`;
  if (CheckID === '_node_maintenance') return `Node:\n  Name:   ${printable(Node)}\n${details}`;
  const [, service] = /^_service_maintenance:(.*)$/s.exec(CheckID) ?? [];
  return service === undefined ? '' : `Service:\n  ID:     ${printable(service)}\n${details}`;
}
