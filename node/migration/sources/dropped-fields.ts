/** Finds the fields of a source object that this API version cannot store. */

import { keyOf } from '../../../shared/model/read-tree.ts';
import { isList, isMap, isPlainObject, isStruct, type Schema } from '../../../shared/model/schema.ts';

/** Fields that each cluster computes for itself. */
const COMPUTED = new Set([
  'CreateIndex',
  'CreateTime',
  'Hash',
  'LockIndex',
  'ModifyIndex',
  'RaftIndex',
  'TemplateID',
]);
const TENANCY = new Set(['Namespace', 'Partition']);

/** @returns the paths, such as `Sources[0].Weight`, of fields that have a value and that `schema` lacks */
export function droppedFields(schema: Schema, value: unknown, path = ''): string[] {
  if (isList(schema) && Array.isArray(value))
    return value.flatMap((item, i) => droppedFields(schema.of, item, `${path}[${i}]`));
  if (!isPlainObject(value) || !(isStruct(schema) || isMap(schema))) return [];
  return Object.entries(value).flatMap(([name, inner]) => {
    const innerPath = path === '' ? name : `${path}.${name}`;
    const field = fieldOf(schema, name);
    if (field !== undefined) return droppedFields(field, inner, innerPath);
    const isLossless = COMPUTED.has(name) || isZero(inner) || (TENANCY.has(name) && inner === 'default');
    return isLossless ? [] : [innerPath];
  });
}

/** Accepts the same spellings as the JSON decoder. */
function fieldOf(schema: Schema, given: string): Schema | undefined {
  if (!isStruct(schema)) return isMap(schema) ? schema.of : undefined;
  if (Object.hasOwn(schema.fields, given)) return schema.fields[given];
  return Object.entries(schema.fields).find(([name, field]) => {
    const { json = name, old = [] } = field.notes;
    const spellings = [json, ...old, ...(schema.notes.isSnakeToo ? [keyOf(name, field)] : [])];
    return spellings.some((spelling) => spelling.toLowerCase() === given.toLowerCase());
  })?.[1];
}

function isZero(value: unknown): boolean {
  if (Array.isArray(value)) return value.length === 0;
  return isPlainObject(value) ? Object.values(value).every(isZero) : !value || value === '0s';
}
