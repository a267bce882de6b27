/** Generates sample values from schemas, for tests that cover every declared endpoint. */

import { isList, isMap, isStruct, isUnion, type Shape } from '../model/shape.ts';

/**
 * Returns one valid value for each top-level union member and enum value.
 *
 * @param known string values by lower-case field name; other strings are ''
 */
export function samplesOf(shape: Shape, known: Readonly<Record<string, string>>): readonly unknown[] {
  if (isUnion(shape)) return shape.of.flatMap((each) => samplesOf(each, known));
  if (!isStruct(shape)) return [sampleOf(shape, known, '')];
  const base = Object.fromEntries(
    Object.entries(shape.fields)
      .filter(([, field]) => field.isOptional !== true)
      .map(([name, field]) => [name, sampleOf(field, known, name)]),
  );
  const others = Object.entries(shape.fields).flatMap(([name, { notes }]) =>
    (notes.oneOf ?? []).slice(1).map((word) => ({ ...base, [name]: word })),
  );
  return [base, ...others];
}

function sampleOf(shape: Shape, known: Readonly<Record<string, string>>, name: string): unknown {
  if (shape.isNullable === true) return null;
  if (isList(shape)) return isStruct(shape.of) || isUnion(shape.of) ? [samplesOf(shape.of, known)[0]] : [];
  if (isMap(shape)) return {};
  if (isStruct(shape) || isUnion(shape)) return samplesOf(shape, known)[0];
  switch (shape.is) {
    case 'text':
      return shape.notes.oneOf?.[0] ?? known[name.toLowerCase()] ?? (shape.notes.pattern ? '0' : '');
    case 'duration-text':
      return '';
    case 'bool':
      return false;
    case 'bytes':
      return new Uint8Array(0);
    case 'anything':
      return null;
    default:
      return shape.notes.min ?? 0;
  }
}
