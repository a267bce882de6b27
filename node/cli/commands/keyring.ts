/** `keyring`: lists and changes the keys that encrypt gossip, on all agents at once. */

import { printableLine } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import { bool, type Command, int, text } from '../command.ts';
import { helpOf } from '../help.ts';

const MAX_RELAY_FACTOR = 5;

/** The progress message and HTTP method of each action. */
const ACTIONS = {
  list: ['Gathering installed encryption keys', 'GET'],
  'list-primary': ['Gathering installed primary encryption keys', 'GET'],
  install: ['Installing new gossip encryption key', 'POST'],
  use: ['Changing primary gossip encryption key', 'PUT'],
  remove: ['Removing gossip encryption key', 'DELETE'],
} as const;

export const command: Command = clientCommand({
  synopsis: 'Lists and rotates gossip keys',
  usage: `Usage: proconsul keyring [options]

  Lists or changes the keys that encrypt gossip. To rotate a key without
  downtime, -install the new key, -use it, and then -remove the old one.

  Point the command at a server. Changes reach the WAN pool and the LAN pool
  of every datacenter.

  Exactly one of -install, -use, -remove, -list and -list-primary is given.`,
  isLocal: true,
  flags: {
    install: text("Add this key to every member's keyring."),
    list: bool('Show the installed keys and how many members have each.'),
    'list-primary': bool('Show only primary keys.'),
    'local-only': bool('Do not forward the query to other datacenters. Only with -list and -list-primary.'),
    'relay-factor': int(
      'Number of members through which each response is also relayed, from 0 to 5. Default 0.',
    ),
    remove: text("Delete this key from every member's keyring. The primary key cannot be deleted."),
    use: text('Make this installed key the primary key, which encrypts outgoing gossip.'),
  },
  failure: 'error',
  async run({ client, flags, io }) {
    const chosen = (['list', 'list-primary', 'install', 'use', 'remove'] as const).filter(
      (name) => flags[name],
    );
    const [action] = chosen;
    if (action === undefined) {
      io.err(await helpOf(command));
      return 1;
    }
    if (chosen.length > 1) throw new Error('Only a single action is allowed');
    const [title, method] = ACTIONS[action];
    const relayFactor = flags['relay-factor'];
    const isLocalOnly = flags['local-only'];
    if (relayFactor < 0 || relayFactor > MAX_RELAY_FACTOR)
      throw new Error(`Error parsing relay factor: Relay factor must be in range: [0, ${MAX_RELAY_FACTOR}]`);
    if (isLocalOnly && method !== 'GET')
      throw new Error('Error validating local-only: local-only can only be set for list requests');
    io.out(`==> ${title}...\n`);
    const path = '/v1/operator/keyring';
    const query = { 'relay-factor': relayFactor || undefined, 'local-only': isLocalOnly && 'true' };
    if (method !== 'GET') {
      await client.write(method, path, query, { Key: flags[action] });
      return '';
    }
    const pools = await client.get<KeyringPool[]>(path, query);
    return pools.map((pool) => poolText(pool, action === 'list-primary')).join('');
  },
});

interface KeyringPool {
  readonly WAN: boolean;
  readonly Datacenter: string;
  readonly Segment: string;
  readonly Messages?: Readonly<Record<string, string>>;
  readonly Keys: Readonly<Record<string, number>> | null;
  readonly PrimaryKeys?: Readonly<Record<string, number>> | null;
  readonly NumNodes: number;
}

/** Formats the pool's name, its members' messages, and each key with the number of members that hold it. */
function poolText(pool: KeyringPool, isPrimary: boolean): string {
  const segment = pool.Segment === '' ? '' : ` [${pool.Segment}]`;
  const name = pool.WAN ? 'WAN' : `${pool.Datacenter} (LAN)${segment}`;
  const messages = Object.entries(pool.Messages ?? {}).map(([node, text]) =>
    printableLine(`  ===> ${node}: ${text}`),
  );
  const keys = Object.entries((isPrimary ? pool.PrimaryKeys : pool.Keys) ?? {}).map(
    ([key, holders]) => `  ${key} [${holders}/${pool.NumNodes}]\n`,
  );
  return `\n${name}:\n${messages.join('')}${keys.join('')}`;
}
