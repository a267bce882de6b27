/** Reads keys from a `keys` section, where nested maps become paths, and from the output of `kv export`. */

import { badBase64At } from '../../formats/base64.ts';
import { quoted } from '../../instances/passwords.ts';
import { type DocumentFile, type Entry, locationOf, problemAt } from './entry.ts';
import { isCollection, type Node } from './node.ts';

const KEY_FIELDS = ['value', 'base64', 'flags'];
const encoder = new TextEncoder();

const named = ({ items }: Node, name: string): Node | undefined => items.find((item) => item.name === name);
const isKeyField = (item: Node): boolean => KEY_FIELDS.includes(item.name) && !isCollection(item);

/** A list holds entries that name their key, or repeated HCL blocks. */
export function* keyEntries(section: Node, file: DocumentFile): Generator<Entry> {
  if (section.kind === 'null') return;
  const isList = section.kind === 'list';
  for (const block of isList ? section.items : [section]) {
    const key = isList ? named(block, 'key') : undefined;
    const lacksKey =
      isList &&
      file.format !== 'hcl' &&
      block.items.some(({ name }) => /^(key|value|base64|flags)$/i.test(name));
    if (key !== undefined && !isCollection(key))
      yield keyEntry(
        key.text,
        block,
        block.items.filter((item) => item !== key),
        file,
      );
    else if (block.kind !== 'map' || lacksKey)
      yield problemAt(file, block, 'keys', 'expected "path: value" pairs, or entries with "key" and "value"');
    else for (const item of block.items) yield* treeEntries(item.name, item, file);
  }
}

/** Only the exact shape is accepted, because a plain value such as `prod` is valid base64 too. */
export function exportedKeyEntry(node: Node, label: string, file: DocumentFile): Entry {
  const [key, flags, value] = ['key', 'flags', 'value'].map((name) => named(node, name));
  // Consul Enterprise also exports these.
  const scopes = ['namespace', 'partition'].flatMap((name) => named(node, name) ?? []);
  const other = scopes.find((scope) => isCollection(scope) || !['', 'default'].includes(scope.text));
  if (other !== undefined)
    return problemAt(
      file,
      other,
      label,
      `the ${other.name} ${quoted(other.text)} is not supported; remove the field`,
    );
  const isExact =
    file.format === 'json' &&
    node.items.length === 3 + scopes.length &&
    key?.kind === 'text' &&
    flags?.kind === 'number';
  if (isExact && (value?.kind === 'text' || value?.kind === 'null'))
    return keyEntry(key.text, node, [flags, { ...value, name: 'base64' }], file);
  const shape =
    'a list of keys must be the JSON of "kv export", with exactly "key", "flags" and a base64 "value"';
  const base64 =
    file.format === 'json'
      ? 'add "flags": 0 where it is missing'
      : 'put the list under "keys" and rename "value" to "base64"';
  return problemAt(
    file,
    node,
    label,
    `${shape}. If the values are base64, ${base64}. If they are plain text, put the list under "keys"`,
  );
}

function* treeEntries(path: string, node: Node, file: DocumentFile): Generator<Entry> {
  const { kind, items } = node;
  const problem = (message: string): Entry => problemAt(file, node, `key ${quoted(path)}`, message);
  if (!isCollection(node)) yield keyEntry(path, node, [{ ...node, name: 'value' }], file);
  else if (items.length === 0)
    yield problem(`an empty ${kind}; write "" for an empty value, or quote the brackets`);
  else if (kind === 'list' && file.format === 'hcl' && items.every((item) => item.kind === 'map'))
    for (const block of items) yield* treeEntries(path, block, file);
  else if (kind === 'list')
    yield problem('a list cannot be stored; quote it as text, or use a map to get one key per item');
  else if (items.some(isKeyField)) yield keyEntry(path, node, items, file);
  else for (const item of items) yield* treeEntries(`${path.replace(/\/$/, '')}/${item.name}`, item, file);
}

function keyEntry(key: string, node: Node, fields: readonly Node[], file: DocumentFile): Entry {
  return ({ keys, problems }) => {
    const location = locationOf(file, node, `key ${quoted(key)}`);
    const content = contentOf(key, fields);
    if (typeof content === 'string') problems.push(`${location}: ${content}`);
    else keys.push({ location, key, ...content });
  };
}

/** @returns the content, or the problem */
function contentOf(key: string, fields: readonly Node[]): { value: Uint8Array; flags: bigint } | string {
  const [value, base64, flags] = KEY_FIELDS.map((name) => fields.find((field) => field.name === name));
  const given = value ?? base64;
  const unknown = fields.find(({ name }) => !KEY_FIELDS.includes(name));
  const asPath = (): string => quoted(`${key}/${fields.find(isKeyField)?.name ?? 'value'}`);
  if (unknown !== undefined || given === undefined || (value && base64))
    return `${unknown ? `unknown field ${quoted(unknown.name)}; ` : ''}a key has "value" or "base64", and optionally "flags". For a nested key with such a name, write its path: ${asPath()}`;
  if (isCollection(given)) return 'the value must be text; quote it';
  const digits = flags === undefined || flags.kind === 'null' ? '0' : flags.text;
  if (!/^\d{1,20}$/.test(digits) || BigInt(digits) >= 2n ** 64n)
    return 'flags must be an unsigned 64-bit integer';
  if (given === value && given.kind !== 'binary')
    return { value: encoder.encode(given.text), flags: BigInt(digits) };
  if (badBase64At(given.text) !== undefined)
    return 'the value is not valid base64; use "value" under "keys" for text';
  return { value: Uint8Array.from(atob(given.text), (char) => char.charCodeAt(0)), flags: BigInt(digits) };
}
