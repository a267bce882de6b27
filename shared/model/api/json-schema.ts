/** Converts model schemas to the subset of JSON Schema 2020-12 that the API description needs. */

import { isList, isMap, isStruct, isUnion, type Schema, type StructSchema } from '../schema.ts';

export type JsonType = 'string' | 'number' | 'integer' | 'boolean' | 'object' | 'array' | 'null';

export interface JsonSchema {
  readonly $ref?: string;
  readonly type?: JsonType | readonly JsonType[];
  readonly description?: string;
  readonly format?: string;
  readonly contentEncoding?: 'base64';
  readonly enum?: readonly string[];
  readonly minimum?: number;
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly required?: readonly string[];
  /** The value schema of a map. */
  readonly additionalProperties?: JsonSchema;
  readonly items?: JsonSchema;
  readonly anyOf?: readonly JsonSchema[];
}

/**
 * Whether a schema describes a response or a request. Requests have fewer required fields and also accept
 * durations as strings.
 */
export type Direction = 'answer' | 'request';

/**
 * Collects named object schemas so that each is described once. Convert responses first: a schema that
 * differs in requests gets the suffix `Input` there.
 */
export class SchemaCollection {
  readonly schemas: Record<string, JsonSchema> = {};

  schemaOf(shape: Schema, direction: Direction): JsonSchema {
    const schema = { ...this.#plain(shape, direction), ...(shape.doc !== '' && { description: shape.doc }) };
    if (isStruct(shape) && shape.notes.name !== undefined)
      return orNull(shape, this.#reference(shape.notes.name, schema));
    return orNull(shape, schema);
  }

  #reference(name: string, schema: JsonSchema): JsonSchema {
    const known = this.schemas[name];
    if (known !== undefined && JSON.stringify(known) !== JSON.stringify(schema))
      return this.#reference(`${name}Input`, schema);
    this.schemas[name] = schema;
    return { $ref: `#/components/schemas/${name}` };
  }

  #plain(shape: Schema, direction: Direction): JsonSchema {
    if (isStruct(shape)) return this.#object(shape, direction);
    if (isList(shape)) return { type: 'array', items: this.schemaOf(shape.of, direction) };
    if (isMap(shape)) return { type: 'object', additionalProperties: this.schemaOf(shape.of, direction) };
    if (isUnion(shape)) return { anyOf: shape.of.map((member) => this.schemaOf(member, direction)) };
    return scalar(shape, direction);
  }

  #object({ fields }: StructSchema, direction: Direction): JsonSchema {
    const entries = Object.entries(fields);
    const isRequired = (field: Schema) =>
      direction === 'answer' ? field.isOptional !== true : field.isNeeded === true;
    return {
      type: 'object',
      properties: Object.fromEntries(entries.map(([name, field]) => [name, this.schemaOf(field, direction)])),
      required: entries.filter(([, field]) => isRequired(field)).map(([name]) => name),
    };
  }
}

function scalar({ is, notes }: Schema, direction: Direction): JsonSchema {
  const { format, min, known, oneOf = direction === 'request' ? known : undefined } = notes;
  switch (is) {
    case 'text':
      if (format === 'base64') return { type: 'string', contentEncoding: 'base64' };
      return { type: 'string', ...(format && { format }), ...(oneOf && { enum: oneOf }) };
    case 'bytes':
      return { type: 'string', contentEncoding: 'base64' };
    case 'bool':
      return { type: 'boolean' };
    case 'float':
      return { type: 'number' };
    case 'uint64':
      return { type: 'integer', minimum: 0 };
    case 'int':
      return { type: 'integer', ...(min !== undefined && { minimum: min }) };
    case 'duration':
    case 'duration-ms':
      return { type: direction === 'request' ? ['string', 'integer'] : 'integer' };
    case 'duration-text':
      return { type: direction === 'request' ? ['string', 'integer'] : 'string' };
    default:
      return {};
  }
}

function orNull({ isNullable }: Schema, schema: JsonSchema): JsonSchema {
  if (isNullable !== true) return schema;
  if (typeof schema.type === 'string') return { ...schema, type: [schema.type, 'null'] };
  return { anyOf: [schema, { type: 'null' }] };
}
