/** Generates sample values from schemas, for tests that cover every declared endpoint. */

import { isList, isMap, isStruct, isUnion, type Schema } from '../model/schema.ts';

/**
 * Returns one valid value for each top-level union member and enum value.
 *
 * @param known string values by lower-case field name; other strings are ''
 */
export function samplesOf(schema: Schema, known: Readonly<Record<string, string>>): readonly unknown[] {
  if (isUnion(schema)) return schema.of.flatMap((each) => samplesOf(each, known));
  if (!isStruct(schema)) return [sampleOf(schema, known, '')];
  const base = Object.fromEntries(
    Object.entries(schema.fields)
      .filter(([, field]) => field.isOptional !== true)
      .map(([name, field]) => [name, sampleOf(field, known, name)]),
  );
  const others = Object.entries(schema.fields).flatMap(([name, { notes }]) =>
    (notes.oneOf ?? []).slice(1).map((word) => ({ ...base, [name]: word })),
  );
  return [base, ...others];
}

function sampleOf(schema: Schema, known: Readonly<Record<string, string>>, name: string): unknown {
  if (schema.isNullable === true) return null;
  if (isList(schema))
    return isStruct(schema.of) || isUnion(schema.of) ? [samplesOf(schema.of, known)[0]] : [];
  if (isMap(schema)) return {};
  if (isStruct(schema) || isUnion(schema)) return samplesOf(schema, known)[0];
  switch (schema.is) {
    case 'text':
      return schema.notes.oneOf?.[0] ?? known[name.toLowerCase()] ?? (schema.notes.pattern ? '0' : '');
    case 'duration-text':
      return '';
    case 'bool':
      return false;
    case 'bytes':
      return new Uint8Array(0);
    case 'anything':
      return null;
    default:
      return schema.notes.min ?? 0;
  }
}
