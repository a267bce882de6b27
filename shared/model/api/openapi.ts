/** The OpenAPI 3.1 document of a table of operations. */

import { CONSUL_API_VERSION } from '../agent.ts';
import type { Schema } from '../schema.ts';
import { type Direction, SchemaCollection } from './json-schema.ts';
import type { Content, Operation, Operations } from './operation.ts';
import operationIds from './operation-ids.json' with { type: 'json' };
import { PATH_PARAMETERS, QUERY_PARAMETERS } from './parameters.ts';

/**
 * Published operation IDs by route. Generated clients name their methods after them, so they must survive renames in
 * the operation tables. A new operation uses its table key, until `gateway/routes/openapi.test.ts` pins it.
 */
const PINNED_IDS: Readonly<Record<string, string>> = operationIds;

const DESCRIPTION = [
  "Consul's HTTP API.",
  'Responses are compact JSON, or indented with `?pretty`. Errors are plain text.',
  'Reads that accept `index` return `X-Consul-Index`. Pass it as `index` to block until the result changes.',
].join(' ');

/** @throws Error if a path parameter is undocumented */
export function openApiDocument(operations: Operations): object {
  const collection = new SchemaCollection();
  for (const { response } of Object.values(operations)) contentObject(collection, response, 'answer');
  const paths: Record<string, Record<string, object>> = {};
  for (const [id, operation] of Object.entries(operations)) {
    paths[operation.path] ??= {};
    Object.assign(paths[operation.path] ?? {}, {
      [operation.method.toLowerCase()]: operationObject(collection, id, operation),
    });
  }
  return {
    openapi: '3.1.0',
    info: {
      title: 'Proconsul',
      version: CONSUL_API_VERSION,
      description: DESCRIPTION,
      license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    },
    servers: [{ url: '/' }],
    security: [{}, { token: [] }, { bearer: [] }, { query: [] }],
    tags: [...new Set(Object.values(operations).map(tagOf))].map((name) => ({ name })),
    paths,
    components: { schemas: collection.schemas, ...COMPONENTS },
  };
}

function operationObject(collection: SchemaCollection, id: string, operation: Operation): object {
  const { summary, body, response, query, otherwise = {} } = operation;
  const isJson = response !== undefined && !('bytes' in response);
  const names = isJson ? [...query, 'pretty'] : query;
  const parameters = [
    ...pathParameters(operation),
    ...names.map((name) => ({ $ref: `#/components/parameters/${name}` })),
  ];
  return {
    operationId: PINNED_IDS[`${operation.method} ${operation.path}`] ?? id,
    tags: [tagOf(operation)],
    summary,
    ...(parameters.length > 0 && { parameters }),
    ...(body !== undefined && { requestBody: { content: contentObject(collection, body, 'request') } }),
    responses: {
      200: {
        description: 'Success.',
        ...(query.includes('index') && { headers: META_HEADERS }),
        ...(response !== undefined && { content: contentObject(collection, response, 'answer') }),
      },
      ...Object.fromEntries(
        Object.entries(otherwise).map(([status, description]) => [status, { description }]),
      ),
      default: { $ref: '#/components/responses/Refused' },
    },
  };
}

/** The operation's tag: `kv` for `/v1/kv/{key}`, and `debug` or `pages` outside `/v1`. */
function tagOf({ path }: Operation): string {
  const [first = '', second = ''] = path.slice(1).split('/');
  return first === 'v1' ? second : first === 'debug' ? first : 'pages';
}

function pathParameters({ path }: Operation): object[] {
  return [...path.matchAll(/\{(\w+)\}/g)].map(([, name = '']) => {
    if (!Object.hasOwn(PATH_PARAMETERS, name))
      throw new Error(`the path parameter ${name} of ${path} is not described`);
    const description = PATH_PARAMETERS[name as keyof typeof PATH_PARAMETERS];
    return { name, in: 'path', required: true, description, schema: { type: 'string' } };
  });
}

function contentObject(
  collection: SchemaCollection,
  content: Content | undefined,
  direction: Direction,
): object | undefined {
  if (content === undefined) return undefined;
  if ('bytes' in content) return { [content.bytes]: {} };
  return { 'application/json': { schema: collection.schemaOf(content, direction) } };
}

const META_HEADERS = Object.fromEntries(
  ['X-Consul-Index', 'X-Consul-KnownLeader', 'X-Consul-LastContact'].map((name) => [
    name,
    { $ref: `#/components/headers/${name}` },
  ]),
);

const COMPONENTS = {
  parameters: {
    ...Object.fromEntries(
      Object.entries<Schema>(QUERY_PARAMETERS).map(([name, shape]) => [name, parameterObject(name, shape)]),
    ),
    pretty: parameterObject('pretty', { is: 'anything', doc: 'Indents the JSON response.', notes: {} }),
  },
  headers: {
    'X-Consul-Index': header('The index to pass as `index` in the next blocking query.', 'integer'),
    'X-Consul-KnownLeader': header('Whether the responding server knows a leader.', 'boolean'),
    'X-Consul-LastContact': header(
      "Milliseconds since the responding server's last contact with the leader.",
      'integer',
    ),
  },
  responses: {
    Refused: {
      description: 'An error. The body contains the reason.',
      content: { 'text/plain': { schema: { type: 'string' } } },
    },
  },
  securitySchemes: {
    token: { type: 'apiKey', in: 'header', name: 'X-Consul-Token' },
    bearer: { type: 'http', scheme: 'bearer' },
    query: { type: 'apiKey', in: 'query', name: 'token' },
  },
};

function parameterObject(name: string, shape: Schema): object {
  const isPresence = shape.is === 'anything';
  return {
    name: shape.notes.json ?? name,
    in: 'query',
    description: shape.doc,
    schema: isPresence
      ? { type: 'boolean' }
      : new SchemaCollection().schemaOf({ ...shape, doc: '' }, 'answer'),
    ...(isPresence && { allowEmptyValue: true }),
  };
}

function header(description: string, type: string): object {
  return { description, schema: { type } };
}
