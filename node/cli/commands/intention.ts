/** `intention`: manages service-to-service permissions, which are stored for external enforcement. */

import { RequestError } from '../../../shared/client/transport.ts';
import { messageOf, withErrorPrefix } from '../../../shared/errors.ts';
import { parseJsonFile } from '../../../shared/formats/json-file.ts';
import { readNamedFile } from '../../../shared/node/text-file.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { printableLine, table } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import { bool, type CommandGroup, pairs } from '../command.ts';

interface Intention {
  readonly ID?: string;
  readonly SourceName: string;
  readonly DestinationName: string;
  readonly Action?: string;
  readonly Description?: string;
  readonly Meta?: Readonly<Record<string, string>> | null;
  readonly Precedence?: number;
  readonly CreatedAt?: string;
}

const PATH = '/v1/connect/intentions';
/** Go's zero time, used when a timestamp is missing. */
const NEVER = '0001-01-01T00:00:00Z';
/** `check` uses distinct exit codes for a denial and an error. */
const EXIT_DENIED = 1;
const EXIT_FAILED = 2;

const create = clientCommand({
  synopsis: 'Stores intentions',
  usage: `Usage: proconsul intention create [options] SRC DST
Usage: proconsul intention create [options] -file FILE...

  Stores an intention from SRC to DST. With -file, each argument names a JSON
  file that defines one.

      $ proconsul intention create web db
      $ proconsul intention create -deny web db`,
  flags: {
    allow: bool('Set the action to allow. The default.'),
    deny: bool('Set the action to deny.'),
    file: bool('Treat the arguments as JSON files.'),
    meta: pairs('Attach key=value metadata. Repeatable.'),
    replace: bool('Replace matching intentions.'),
  },
  async run({ args, client, flags, io }) {
    const { allow, deny, file, meta, replace } = flags;
    if (allow && deny) throw new Error('Only one of -allow or -deny may be specified.');
    const [source = '', destination] = args;
    if (!file && (destination === undefined || args.length > 2))
      throw new Error('Error: Must specify two arguments: source and destination');
    const given = { SourceName: source, DestinationName: destination ?? '', Meta: meta };
    const intentions = file
      ? await withErrorPrefix('Error', Promise.all(args.map(intentionOfFile)))
      : [{ ...given, Action: deny ? 'deny' : 'allow' }];
    for (const intention of intentions) {
      const text = intentionText(intention);
      const isReplaced = replace && (await intentionBetween(client, intention)) !== undefined;
      const written = isReplaced
        ? client.write('PUT', `${PATH}/exact`, between(intention), intention)
        : client.write('POST', PATH, {}, intention);
      await withErrorPrefix(`Error creating intention ${JSON.stringify(text)}`, written);
      if (!isReplaced) io.out(`Created: ${text}\n`);
    }
    return 0;
  },
});

const check = clientCommand({
  synopsis: 'Evaluates the intentions for a pair of services',
  usage: `Usage: proconsul intention check [options] SRC DST

  Evaluates the intentions from SRC to DST. Exits with 0 for allowed, 1 for
  denied and 2 after an error.`,
  async run({ args: [source, destination, ...more], client, io }) {
    try {
      if (source === undefined || destination === undefined || more.length > 0)
        throw new Error('Error: command requires exactly two arguments: src and dst');
      const pending = client.get<{ Allowed: boolean }>(`${PATH}/check`, { source, destination });
      const { Allowed: isAllowed } = await withErrorPrefix('Error checking the connection', pending);
      io.out(isAllowed ? 'Allowed\n' : 'Denied\n');
      return isAllowed ? 0 : EXIT_DENIED;
    } catch (error) {
      io.err(`${messageOf(error)}\n`);
      return EXIT_FAILED;
    }
  },
});

const match = clientCommand({
  synopsis: 'Lists the intentions that apply to a service',
  usage: `Usage: proconsul intention match [options] SRC|DST

  Prints the intentions that apply to one source or destination, highest
  precedence first.`,
  flags: {
    destination: bool('Match by destination. The default.'),
    source: bool('Match by source.'),
  },
  async run({ args: [name, ...more], client, flags }) {
    if (name === undefined || more.length > 0)
      throw new Error('Error: command requires exactly one argument: src or dst');
    if (flags.source && flags.destination)
      throw new Error('Error: only one of -source or -destination may be specified');
    const query = { by: flags.source ? 'source' : 'destination', name };
    const matches = client.get<Record<string, Intention[] | null>>(`${PATH}/match`, query);
    const found = (await withErrorPrefix('Error matching the connection', matches))[name] ?? [];
    return found.map((intention) => printableLine(intentionText(intention))).join('');
  },
});

const get = clientCommand({
  synopsis: 'Shows an intention',
  usage: `Usage: proconsul intention get [options] SRC DST
Usage: proconsul intention get [options] ID

  Prints the fields of one intention.`,
  async run({ args, client }) {
    const { ID = '', ...intention } = await namedIntention(args, client);
    const { Action = '', CreatedAt = NEVER, Description = '', Meta } = intention;
    const rows = Object.entries({
      Source: intention.SourceName,
      Destination: intention.DestinationName,
      Action,
      ...(ID === '' ? {} : { ID }),
      ...(Description === '' ? {} : { Description }),
      ...Object.fromEntries(Object.entries(Meta ?? {}).map(([key, value]) => [`Meta[${key}]`, value])),
      'Created At': rfc850(CreatedAt),
    });
    const width = Math.max(...rows.map(([name]) => name.length)) + 3;
    return rows.map(([name, value]) => printableLine(`${`${name}:`.padEnd(width)}${value}`)).join('');
  },
});

const remove = clientCommand({
  synopsis: 'Removes an intention',
  usage: `Usage: proconsul intention delete [options] SRC DST
Usage: proconsul intention delete [options] ID

  Removes an intention permanently.`,
  failure: 'Error deleting the intention',
  async run({ args, client }) {
    const [first = '', destination] = checkedNames(args);
    await (destination === undefined
      ? client.write('DELETE', `${PATH}/${encodeURIComponent(first)}`)
      : client.write('DELETE', `${PATH}/exact`, { source: first, destination }));
    return 'Intention deleted.\n';
  },
});

const list = clientCommand({
  synopsis: 'Lists intentions',
  usage: 'Usage: proconsul intention list\n\n  Prints every intention.',
  failure: 'Failed to retrieve the intentions list',
  async run({ client }) {
    const found = (await client.get<Intention[] | null>(PATH)) ?? [];
    if (found.length === 0) return 'There are no intentions.\n';
    const rows = found.map(({ Action = '', DestinationName, ID = '', Precedence = 0, SourceName }) => [
      ID,
      SourceName,
      Action,
      DestinationName,
      String(Precedence),
    ]);
    return table(['ID', 'Source', 'Action', 'Destination', 'Precedence'], ...rows);
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Manages intentions',
  usage: `Usage: proconsul intention <subcommand> [options] [args]

  An intention allows or denies traffic from one service to another. Proconsul
  stores and evaluates intentions, but does not enforce them.`,
  commands: { check, create, delete: remove, get, list, match },
};

function intentionText({ Action = '', DestinationName, SourceName }: Intention): string {
  return `${SourceName} => ${DestinationName} (${Action})`;
}

function between({ DestinationName, SourceName }: Intention) {
  return { source: SourceName, destination: DestinationName };
}

/** Returns undefined if no such intention exists. @throws Error */
async function intentionBetween(client: ApiClient, intention: Intention): Promise<Intention | undefined> {
  try {
    return await client.get<Intention>(`${PATH}/exact`, between(intention));
  } catch (error) {
    if (error instanceof RequestError && error.status === 404) return undefined;
    throw new Error(`Error looking up the intention: ${messageOf(error)}`);
  }
}

async function namedIntention(args: readonly string[], client: ApiClient): Promise<Intention> {
  const [first = '', destination] = checkedNames(args);
  const failure = 'Error reading the intention';
  if (destination === undefined)
    return withErrorPrefix(failure, client.get<Intention>(`${PATH}/${encodeURIComponent(first)}`));
  const found = await intentionBetween(client, { SourceName: first, DestinationName: destination });
  if (found !== undefined) return found;
  const names = `source ${JSON.stringify(first)} and destination ${JSON.stringify(destination)}`;
  throw new Error(`Intention not found with ${names}`);
}

function checkedNames(args: readonly string[]): readonly string[] {
  if (args.length === 1 || args.length === 2) return args;
  throw new Error('command requires exactly 1 or 2 arguments');
}

async function intentionOfFile(path: string): Promise<Intention> {
  return parseJsonFile(readNamedFile(path), path) as Intention;
}

/** `Thursday, 17-Dec-26 21:00:12 UTC` */
function rfc850(time: string): string {
  const at = new Date(time);
  if (Number.isNaN(at.getTime())) return time;
  const [weekday] = at.toLocaleDateString('en', { weekday: 'long', timeZone: 'UTC' }).split(',');
  const [, day, month, year, clock] = at.toUTCString().split(' ');
  return `${weekday}, ${day}-${month}-${year?.slice(2)} ${clock} UTC`;
}
