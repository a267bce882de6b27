/** `operator autopilot`: how dead servers are cleaned up and new ones become voters. */

import { withErrorPrefix } from '../../../../shared/errors.ts';
import { printableLine } from '../../../cli-runtime/table.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, type CommandGroup, durationText, text, uint } from '../../command.ts';

const PATH = '/v1/operator/autopilot/configuration';

/** In the order in which they are printed. */
const SETTINGS = {
  'cleanup-dead-servers': bool(
    'Remove dead servers when a new server joins, and periodically (true or false).',
  ),
  'last-contact-threshold': durationText(
    'A server counts as unhealthy once it has not heard from the leader for this long.',
  ),
  'max-trailing-logs': uint(
    'How many log entries a server may trail the leader before it counts as unhealthy.',
  ),
  'min-quorum': uint('The number of servers below which dead ones are not removed.'),
  'server-stabilization-time': durationText(
    'How long a new server must be healthy before it becomes a voter.',
  ),
  'redundancy-zone-tag': text('Unsupported Consul Enterprise feature.'),
  'disable-upgrade-migration': bool('Unsupported Consul Enterprise feature.'),
  'upgrade-version-tag': text('Unsupported Consul Enterprise feature.'),
};

type Value = string | number | bigint | boolean;
type AutopilotConfig = Readonly<Record<string, Value>>;

const getConfig = clientCommand({
  synopsis: 'Shows Autopilot settings',
  usage: 'Usage: proconsul operator autopilot get-config [options]\n\n  Prints each Autopilot setting.',
  failure: 'Error querying Autopilot configuration',
  async run({ client }) {
    const config = await client.get<AutopilotConfig>(PATH);
    return Object.entries(SETTINGS)
      .map(([flag, { kind }]) => {
        const value = config[keyOf(flag)];
        return `${keyOf(flag)} = ${kind === 'string' ? JSON.stringify(value ?? '') : value}\n`;
      })
      .join('');
  },
});

const setConfig = clientCommand({
  synopsis: 'Changes Autopilot settings',
  usage: `Usage: proconsul operator autopilot set-config [options]

  Changes Autopilot settings. Omitted settings keep their values. Booleans
  need a value: -cleanup-dead-servers=false.`,
  flags: SETTINGS,
  failure: 'Error setting Autopilot configuration',
  async run({ client, flags, io, isGiven }) {
    const current = await withErrorPrefix(
      'Error querying Autopilot configuration',
      client.get<AutopilotConfig>(PATH),
    );
    const changed = Object.entries<Value>(flags).flatMap(([flag, value]) => {
      const before = current[keyOf(flag)];
      return isGiven(flag) ? [[keyOf(flag), value]] : before === undefined ? [] : [[keyOf(flag), before]];
    });
    const cas = current.ModifyIndex ?? 0;
    if (await client.write('PUT', PATH, { cas }, Object.fromEntries(changed)))
      return 'Configuration updated!\n';
    io.out('Configuration could not be atomically updated, please try again\n');
    return 1;
  },
});

interface ServerState {
  readonly Name: string;
  readonly Address: string;
  readonly Version: string;
  readonly Status: string;
  readonly NodeType?: string;
  readonly NodeStatus: string;
  readonly Healthy: boolean;
  readonly LastContact: string;
  readonly LastTerm: number;
  readonly LastIndex: number;
  readonly Meta: Readonly<Record<string, string>> | null;
}

interface AutopilotState {
  readonly Healthy: boolean;
  readonly FailureTolerance: number;
  readonly OptimisticFailureTolerance: number;
  readonly Leader: string;
  readonly Voters: readonly string[] | null;
  readonly Servers: Readonly<Record<string, ServerState>> | null;
}

const state = clientCommand({
  synopsis: 'Shows server health and failure tolerance',
  usage:
    'Usage: proconsul operator autopilot state [options]\n\n  Prints the health and role of each server.',
  flags: { format: text('Output format: "pretty" or "json".', 'pretty') },
  failure: 'Error querying Autopilot state',
  async run({ client, flags: { format } }) {
    if (format !== 'pretty' && format !== 'json') throw new Error(`Unknown format: ${format}`);
    const found = await client.get<AutopilotState>('/v1/operator/autopilot/state');
    if (format === 'json') return `${JSON.stringify(found, null, 4)}\n`;
    const voters = (found.Voters ?? []).map((id) => `   ${id}\n`);
    const head = aligned('', 30, {
      Healthy: found.Healthy,
      'Failure Tolerance': found.FailureTolerance,
      'Optimistic Failure Tolerance': found.OptimisticFailureTolerance,
      Leader: found.Leader,
    });
    const servers = Object.entries(found.Servers ?? {}).map(
      ([id, server]) => `   ${id}\n${serverText(server)}`,
    );
    return `${head}Voters:\n${voters.join('')}Servers:\n${servers.join('')}\n`;
  },
});

function serverText(server: ServerState): string {
  const rows = aligned('      ', 17, {
    Name: server.Name,
    Address: server.Address,
    Version: server.Version,
    Status: server.Status,
    'Node Type': server.NodeType ?? '',
    'Node Status': server.NodeStatus,
    Healthy: server.Healthy,
    'Last Contact': server.LastContact,
    'Last Term': server.LastTerm,
    'Last Index': server.LastIndex,
  });
  const meta = Object.entries(server.Meta ?? {})
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => `         ${JSON.stringify(key)}: ${JSON.stringify(value)}\n`);
  return `${rows}      Meta\n${meta.join('')}`;
}

function aligned(
  indent: string,
  width: number,
  rows: Readonly<Record<string, string | number | boolean>>,
): string {
  return Object.entries(rows)
    .map(([name, value]) => printableLine(`${indent}${`${name}:`.padEnd(width)}${value}`))
    .join('');
}

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Inspects and configures Autopilot',
  usage: `Usage: proconsul operator autopilot <subcommand> [options]

  Autopilot tracks server health, promotes stable servers to voters and
  removes dead ones.`,
  commands: { 'get-config': getConfig, 'set-config': setConfig, state },
};

/** `min-quorum` is `MinQuorum` in the API. */
function keyOf(flag: string): string {
  return flag.replace(/(?:^|-)(.)/g, (_, first: string) => first.toUpperCase());
}
