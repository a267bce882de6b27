/** `info`: the agent's own statistics, by section. */

import { clientCommand } from '../client-command.ts';

export const command = clientCommand({
  synopsis: "Prints an agent's runtime statistics",
  usage:
    'Usage: proconsul info [options]\n\n  Prints the statistics of each subsystem, such as Raft and gossip.',
  isLocal: true,
  failure: 'Error querying agent',
  async run({ client }) {
    type Self = { Stats: Record<string, Record<string, string>> };
    const { Stats } = await client.get<Self>('/v1/agent/self');
    const lines = sorted(Stats).flatMap(([section, rows]) => [
      `${section}:\n`,
      ...sorted(rows).map(([key, value]) => `\t${key} = ${value}\n`),
    ]);
    return lines.join('');
  },
});

function sorted<T>(record: Readonly<Record<string, T>>): [string, T][] {
  return Object.entries(record).sort(([a], [b]) => (a < b ? -1 : 1));
}
