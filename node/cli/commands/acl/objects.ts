/** Lookup, formatting and deletion shared by the commands for all ACL object types. */

import { RequestError } from '../../../../shared/client/transport.ts';
import { withErrorPrefix } from '../../../../shared/errors.ts';
import { renderJson } from '../../../../shared/formats/json.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable, printableLine } from '../../../cli-runtime/table.ts';
import { type ClientCall, clientCommand } from '../../client-command.ts';
import { bool, type Call, type Command, type Flag, type Flags } from '../../command.ts';

export interface AclKind<T> {
  /** The name used in messages, such as `auth method`. */
  readonly noun: string;
  /** API path of a single object, without the ID. */
  readonly path: string;
  readonly listPath: string;
  /** Human-readable format. With `isListed`, omits the field that serves as the heading. */
  readonly text: (object: T, showsMeta: boolean, isListed: boolean) => string;
  /** JSON format, if it differs from the API's. */
  readonly json?: (object: T) => unknown;
  /** The heading above the object in a list. */
  readonly heading?: (object: T) => string;
}

const UUID_LENGTH = 36;

export const format: Flag<'pretty' | 'json'> = {
  kind: 'string',
  usage: 'Output format: pretty or json. Default pretty.',
  read(given = 'pretty') {
    if (given === 'pretty' || given === 'json') return given;
    throw new Error(`Unknown format: ${given}`);
  },
};
/** Flags of every command that prints objects. */
export const SHOW_FLAGS = { meta: bool('Show hash and indexes as well.'), format };
type ShowFlags = Call<typeof SHOW_FLAGS>['flags'];

/** API path of the object with this ID or name. */
export function pathOf({ path }: Pick<AclKind<never>, 'path'>, id: string): string {
  return `${path}/${encodeURIComponent(id)}`;
}

export function formatObject<T>(kind: AclKind<T>, object: T, { format, meta }: ShowFlags): string {
  const { json = (same: T): unknown => same, text } = kind;
  return format === 'json' ? renderJson(json(object), true) : text(object, meta, false);
}

/** Lists the objects of one type. @param query filter parameters */
export async function list<T>(
  { heading, json = (same) => same, listPath, noun, text }: AclKind<T>,
  client: ApiClient,
  { format, meta }: ShowFlags,
  query: Readonly<Record<string, string>> = {},
): Promise<string> {
  const found = client.get<T[] | null>(listPath, query);
  const objects = await withErrorPrefix(`Failed to retrieve the ${noun} list`, found);
  if (format === 'json') return renderJson(objects?.map(json) ?? null, true);
  const blocks = (objects ?? []).map((object) => {
    const block = text(object, meta, true);
    return heading === undefined
      ? block
      : `${printable(heading(object))}:\n${block.replace(/^(?=.)/gm, '   ')}`;
  });
  return heading === undefined || blocks.length === 0 ? blocks.join('') : `${blocks.join('')}\n`;
}

export function listCommand<T>(kind: AclKind<T>): Command {
  const { noun } = kind;
  const plural = `${noun.replace(/y$/, 'ie')}s`;
  return clientCommand({
    synopsis: `Lists ${plural}`,
    usage: `Usage: proconsul acl ${noun.replace(' ', '-')} list [options]\n\n  Prints all ${plural}.`,
    flags: SHOW_FLAGS,
    run: ({ client, flags }) => list(kind, client, flags),
  });
}

/** @param find resolves the ID or name from the flags */
export function deleteCommand<F extends Flags>(
  kind: AclKind<never>,
  usage: string,
  flags: F,
  find: (call: ClientCall<F>) => Promise<string> | string,
): Command {
  const { noun } = kind;
  return clientCommand({
    synopsis: `Deletes one ${noun}`,
    usage: `Usage: proconsul acl ${noun.replace(' ', '-')} delete [options] ${usage}`,
    flags,
    async run(call) {
      const id = await find(call);
      const deleted = call.client.write('DELETE', pathOf(kind, id));
      await withErrorPrefix(`Error deleting ${noun} "${id}"`, deleted);
      return `${capitalized(noun)} "${id}" deleted successfully\n`;
    },
  });
}

/**
 * Resolves an ID prefix or a name to a full ID. @throws Error, with the message `missing` if neither is given
 */
export async function findId(
  { listPath, noun, path }: Pick<AclKind<never>, 'listPath' | 'noun' | 'path'>,
  client: ApiClient,
  { id, name = '' }: { readonly id: string; readonly name?: string },
  missing: string,
): Promise<string> {
  if (id === '' && name === '') throw new Error(missing);
  if (id.length === UUID_LENGTH) return id;
  const failure = `Error determining ${noun} ID`;
  if (id === '') {
    const found = await withErrorPrefix(failure, readByName<{ readonly ID: string }>({ path }, client, name));
    const colon = noun === 'policy' ? ':' : '';
    if (found === undefined) throw new Error(`${failure}: No such ${noun} with name${colon} ${name}`);
    return found.ID;
  }
  const all = await withErrorPrefix(failure, client.get<{ ID: string; AccessorID?: string }[]>(listPath));
  const ids = all.map(({ ID, AccessorID = ID }) => AccessorID).filter((each) => each.startsWith(id));
  const what = noun.split(' ').at(-1);
  if (ids[0] === undefined) throw new Error(`${failure}: No such ${what} ID with prefix: ${id}`);
  if (ids.length > 1) throw new Error(`${failure}: Partial ${what} ID is not unique`);
  return ids[0];
}

/** Returns undefined if the object does not exist. */
export function readByName<T>(
  { path }: Pick<AclKind<never>, 'path'>,
  client: ApiClient,
  name: string,
): Promise<T | undefined> {
  return readIfExists(client, `${path}/name/${encodeURIComponent(name)}`);
}

/** @throws Error that distinguishes a missing object from a failed read */
export async function readObject<T>(kind: AclKind<T>, client: ApiClient, id: string, by = 'ID'): Promise<T> {
  const { noun } = kind;
  const found = await withErrorPrefix(
    `Error reading ${noun} "${id}"`,
    readIfExists<T>(client, pathOf(kind, id)),
  );
  if (found === undefined) throw new Error(`${capitalized(noun)} not found with ${by} "${id}"`);
  return found;
}

/** The API reports a missing object as 404, or as 403 with `ACL not found`. */
async function readIfExists<T = { readonly ID: string }>(
  client: ApiClient,
  path: string,
): Promise<T | undefined> {
  try {
    return (await client.get<T | null>(path)) ?? undefined;
  } catch (error) {
    if (!(error instanceof RequestError)) throw error;
    if (error.status !== 404 && !error.reason.includes('ACL not found')) throw error;
    return undefined;
  }
}

function capitalized(noun: string): string {
  return noun.charAt(0).toUpperCase() + noun.slice(1);
}

export interface Indexed {
  readonly CreateIndex: number;
  readonly ModifyIndex: number;
  /** Base64. */
  readonly Hash?: string | null;
}

/** Formats one `Name: value` line per defined row, with the label padded to `width`. */
export function lines(rows: Readonly<Record<string, string | undefined>>, width = 14): string {
  return Object.entries(rows)
    .map(([name, value]) => (value === undefined ? '' : printableLine(`${`${name}:`.padEnd(width)}${value}`)))
    .join('');
}

/** The additional rows printed with `-meta`. */
export function metaRows(
  { CreateIndex, Hash, ModifyIndex }: Indexed,
  showsMeta: boolean,
): Readonly<Record<string, string | undefined>> {
  if (!showsMeta) return {};
  return {
    Hash: Hash === undefined ? undefined : Buffer.from(Hash ?? '', 'base64').toString('hex'),
    'Create Index': String(CreateIndex),
    'Modify Index': String(ModifyIndex),
  };
}
