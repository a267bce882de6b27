/** Validates responses against the OpenAPI schemas. Unlike in JSON Schema, unknown keys are errors. */

import type { JsonSchema, JsonType } from '../../../shared/model/api/json-schema.ts';

export interface SchemaCheck {
  /** The path and description of each mismatch. */
  readonly errors: string[];
  /** Names of the schemas exercised so far. */
  readonly covered: Set<string>;
}

const PREFIX = '#/components/schemas/';

/** Appends validation errors to `found`. Objects without `properties` accept any keys. */
export function checkSchema(
  value: unknown,
  schema: JsonSchema,
  schemas: Readonly<Record<string, JsonSchema>>,
  found: SchemaCheck,
  at = '$',
): void {
  if (schema.$ref !== undefined) {
    const name = schema.$ref.slice(PREFIX.length);
    const target = schemas[name];
    if (target === undefined) throw new Error(`no schema ${name}`);
    found.covered.add(name);
    checkSchema(value, target, schemas, found, at);
    return;
  }
  if (schema.anyOf !== undefined) {
    checkAnyOf(value, schema.anyOf, schemas, found, at);
    return;
  }
  if (schema.type !== undefined && !hasType(value, [schema.type].flat())) {
    found.errors.push(`${at} is ${JSON.stringify(value)}, not ${[schema.type].flat().join(' or ')}`);
    return;
  }
  if (schema.enum !== undefined && !schema.enum.includes(String(value)))
    found.errors.push(`${at} is ${JSON.stringify(value)}, not one of ${schema.enum}`);
  const { items } = schema;
  if (Array.isArray(value) && items !== undefined)
    value.forEach((each, i) => void checkSchema(each, items, schemas, found, `${at}[${i}]`));
  else if (typeof value === 'object' && value !== null) checkObject(value, schema, schemas, found, at);
}

function checkAnyOf(
  value: unknown,
  choices: readonly JsonSchema[],
  schemas: Readonly<Record<string, JsonSchema>>,
  found: SchemaCheck,
  at: string,
): void {
  const tries = choices.map((choice) => {
    const one: SchemaCheck = { errors: [], covered: new Set() };
    checkSchema(value, choice, schemas, one, at);
    return one;
  });
  const matching = tries.find(({ errors }) => errors.length === 0);
  if (matching === undefined) found.errors.push(...tries.flatMap(({ errors }) => errors));
  for (const name of matching?.covered ?? []) found.covered.add(name);
}

function checkObject(
  value: object,
  { properties, required, additionalProperties }: JsonSchema,
  schemas: Readonly<Record<string, JsonSchema>>,
  found: SchemaCheck,
  at: string,
): void {
  for (const name of required ?? [])
    if (!Object.hasOwn(value, name)) found.errors.push(`${at}.${name} is missing`);
  if (properties === undefined && additionalProperties === undefined) return;
  for (const [name, each] of Object.entries(value)) {
    const schema = properties?.[name] ?? additionalProperties;
    if (schema === undefined) found.errors.push(`${at}.${name} is not described`);
    else checkSchema(each, schema, schemas, found, `${at}.${name}`);
  }
}

function hasType(value: unknown, types: readonly JsonType[]): boolean {
  return types.some((type) => {
    if (type === 'null') return value === null;
    if (type === 'array') return Array.isArray(value);
    if (type === 'object') return typeof value === 'object' && value !== null && !Array.isArray(value);
    if (type === 'integer') return Number.isInteger(value);
    return typeof value === type;
  });
}
