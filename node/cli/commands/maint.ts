/** `maint`: maintenance mode of the node or of one service. */

import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { agentWriter, NODE_FLAG } from '../agent-writes.ts';
import { clientCommand, ownNode } from '../client-command.ts';
import { bool, text, withErrorPrefix } from '../command.ts';

export const command = clientCommand({
  synopsis: 'Turns maintenance mode on or off',
  usage:
    'Usage: proconsul maint [options]\n\n  Takes a node or service out of discovery, or puts it back. Without flags, lists what is in maintenance.',
  isLocal: true,
  flags: {
    disable: bool('Disables maintenance mode.'),
    enable: bool('Enables maintenance mode.'),
    ...NODE_FLAG,
    reason: text('Text that describes the maintenance.'),
    service: text('ID of the service to control instead of the node.'),
  },
  async run({ client, flags: { disable, enable, node, reason, service }, io }) {
    if (enable && disable) throw new Error('Only one of -enable or -disable may be provided');
    if (reason !== '' && !enable) throw new Error('Reason may only be provided with -enable');
    if (service !== '' && !enable && !disable) throw new Error('Service requires either -enable or -disable');
    if (node !== '' && !enable && !disable) throw new Error('Node requires either -enable or -disable');
    await ownNode(client);
    const write = await agentWriter(client, node, io);
    if (!enable && !disable) {
      const checks = client.get<Record<string, HealthCheck>>('/v1/agent/checks');
      return Object.values(await withErrorPrefix('Error getting checks', checks))
        .map(maintenanceText)
        .join('');
    }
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
      write(path, { enable: String(enable), reason }),
    );
    return `${subject} maintenance is now ${enable ? 'enabled' : 'disabled'}${suffix}\n`;
  },
});

/** Formats a maintenance check, identified by its reserved ID. Returns '' for other checks. */
function maintenanceText({ CheckID, Node, Notes }: HealthCheck): string {
  if (CheckID === '_node_maintenance') return `Node:\n  Name:   ${Node}\n  Reason: ${Notes}\n\n`;
  const [, service] = /^_service_maintenance:(.*)$/s.exec(CheckID) ?? [];
  return service === undefined ? '' : `Service:\n  ID:     ${service}\n  Reason: ${Notes}\n\n`;
}
