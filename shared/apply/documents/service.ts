/** Decodes a service definition against its schema, which is closed: nothing in the file is dropped or guessed. */

import { messageOf } from '../../errors.ts';
import { parseDurationNs } from '../../formats/durations.ts';
import type { Tree, TreeValue } from '../../formats/tree.ts';
import { quoted } from '../../instances/passwords.ts';
import { ServiceDefinition } from '../../model/definitions.ts';
import { fromTree, keyOf } from '../../model/read-tree.ts';
import { isList, isMap, isStruct, type Schema, type StructSchema } from '../../model/schema.ts';
import { withAddedChecks } from '../tables/read-row.ts';
import { type DocumentFile, type Entry, locationOf } from './entry.ts';
import { isCollection, type Node, repeatedName } from './node.ts';

/** Records a problem. Returns null, the value of an absent field. */
type Report = (node: Node, message: string) => null;

interface Field {
  /** The name in configuration files. */
  readonly key: string;
  readonly schema: Schema;
}

/** Registration bodies may give nanoseconds. Seconds or milliseconds are practically never a multiple of this. */
const NANOSECOND_STEP = 10_000_000;

export function serviceEntry(node: Node, label: string, file: DocumentFile): Entry {
  return ({ services, problems }, { port, check }) => {
    const count = problems.length;
    const report: Report = (at, message) => {
      problems.push(`${locationOf(file, at, label)}: ${message}`);
      return null;
    };
    if (node.kind !== 'map')
      return report(node, 'expected a service with fields, such as {name: web, port: 80}');
    const tree = structOf(node, ServiceDefinition, '', report);
    if (problems.length > count) return;
    try {
      const given = fromTree<ServiceDefinition>(ServiceDefinition, tree);
      const hasEndpoint = given.Port || given.Ports?.length || given.SocketPath;
      const definition = withAddedChecks(hasEndpoint || port === 0 ? given : { ...given, Port: port }, check);
      if (typeof definition === 'string') return report(node, definition);
      return services.push({ location: locationOf(file, node, label), definition });
    } catch (error) {
      return report(node, messageOf(error));
    }
  };
}

function decode(node: Node, schema: Schema, path: string, report: Report): TreeValue {
  if (node.kind === 'null') return null;
  if (schema.is === 'anything') return plainValue(node);
  if (isList(schema)) {
    // HCL does not distinguish a block from a list of one.
    const items = node.kind === 'map' && isStruct(schema.of) ? [node] : node.items;
    if (items === node.items && node.kind !== 'list')
      return report(node, `${path} must be a list; write it in [brackets]`);
    return items.map((item, at) =>
      item.kind === 'null'
        ? report(item, `${path}[${at}] is empty; remove it or write ""`)
        : decode(item, schema.of, `${path}[${at}]`, report),
    );
  }
  if (!isStruct(schema) && !isMap(schema)) return scalarOf(node, schema, path, report);
  const block = node.kind === 'list' && node.items.length === 1 ? node.items[0] : node;
  if (block?.kind !== 'map') {
    const remedy = path.endsWith('check') ? 'use "checks" for several' : 'write its fields in {braces}';
    return report(node, `${path} must be one map; ${remedy}`);
  }
  if (isStruct(schema)) return structOf(block, schema, `${path}.`, report);
  return Object.fromEntries(
    block.items.map((item) => [item.name, decode(item, schema.of, `${path}.${item.name}`, report)]),
  );
}

function structOf({ items }: Node, schema: StructSchema, prefix: string, report: Report): Tree {
  const fields = fieldsOf(schema);
  const tree: Tree = {};
  const lines = new Map<string, number>();
  for (const item of items) {
    const field = fields.get(spelling(item.name));
    const first = field && lines.get(field.key);
    if (field === undefined)
      report(item, `unknown field ${quoted(prefix + item.name)}; ${fieldRemedy(fields)}`);
    else if (first !== undefined) report(item, repeatedName(prefix + field.key, first));
    else {
      lines.set(field.key, item.line);
      tree[field.key] = decode(item, field.schema, prefix + field.key, report);
    }
  }
  return tree;
}

function scalarOf(node: Node, { is }: Schema, path: string, report: Report): TreeValue {
  const { kind } = node;
  const text = ['bool', 'int', 'duration'].includes(is) ? (node.canonical ?? node.text) : node.text;
  if (isCollection(node) || kind === 'binary')
    return report(node, `${path} must be a single value; quote it if it is text`);
  const expected = (what: string): null => report(node, `${path} is ${quoted(text)}; write ${what}`);
  const number = kind === 'number' || /^-?\d+$/.test(text) ? Number(text) : Number.NaN;
  if (is === 'bool') return /^(true|false)$/i.test(text) ? /^t/i.test(text) : expected('true or false');
  if (is === 'int') return Number.isSafeInteger(number) ? number : expected('a whole number');
  if (is !== 'duration') return text;
  if (kind === 'number' && number >= 0 && number % NANOSECOND_STEP === 0) return number;
  try {
    return parseDurationNs(text);
  } catch {
    return expected(
      `a duration with a unit, such as ${Number.isFinite(number) ? `"${text}s"` : '"30s" or "1m"'}`,
    );
  }
}

/** The value of a field without a schema, such as `proxy.config`. */
function plainValue({ kind, text, canonical = text, items }: Node): TreeValue {
  if (kind === 'list') return items.map(plainValue);
  if (kind === 'map') return Object.fromEntries(items.map((item) => [item.name, plainValue(item)]));
  if (kind === 'boolean') return /^t/i.test(canonical);
  if (kind === 'number') return Number(canonical);
  return kind === 'null' ? null : text;
}

/** Makes `enable_tag_override` in a file equal to `EnableTagOverride` in a registration body. */
const spelling = (name: string): string => name.toLowerCase().replace(/[_.]/g, '');

const fieldsBySchema = new WeakMap<StructSchema, ReadonlyMap<string, Field>>();

/** The fields by every spelling that files and registration bodies use. */
function fieldsOf(struct: StructSchema): ReadonlyMap<string, Field> {
  const fields =
    fieldsBySchema.get(struct) ??
    new Map(
      Object.entries(struct.fields).flatMap(([name, schema]) => {
        const field = { key: keyOf(name, schema), schema };
        return [field.key, name, ...(schema.notes.old ?? [])].map((each) => [spelling(each), field] as const);
      }),
    );
  fieldsBySchema.set(struct, fields);
  return fields;
}

function fieldRemedy(fields: ReadonlyMap<string, Field>): string {
  return `correct or remove it. The fields are ${[...new Set([...fields.values()].map(({ key }) => key))].join(', ')}`;
}
