/** Generates docs/reference/http-api.md. Update it with `npx vitest run test/docs -u`. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { GATEWAY_OPERATIONS } from '../../gateway/http/operations.ts';
import { openApiText } from '../../gateway/routes/openapi.ts';
import { code, table } from './markdown.ts';

const { components, paths } = JSON.parse(openApiText());
const GATEWAY_PATHS = new Set(Object.values(GATEWAY_OPERATIONS).map(({ path }) => path));
const EXAMPLES = new Map(
  readFileSync(new URL('http-examples.md', import.meta.url), 'utf8')
    .split(/^## /m)
    .slice(1)
    .map((section) => /^(.*?)\n+(.*)/s.exec(section.trim()).slice(1)),
);
/** The request objects whose nested objects have an effect. Those of mesh proxies have none. */
const WITH_NESTED_FIELDS = [
  'QueryRequest',
  'QueryServiceInput',
  'ServiceRegistrationInput',
  'SessionRequest',
  'TxnOperation',
];
const referenced = ({ $ref }) => $ref?.split('/').at(-1);
const membersOf = ({ oneOf, anyOf }) => oneOf ?? anyOf ?? [];

test('docs/reference/http-api.md lists every endpoint, parameter and object', async () => {
  const operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ ...operation, method, path })),
  );
  expect(Object.keys(components.schemas)).toEqual(expect.arrayContaining(WITH_NESTED_FIELDS));
  const byGroup = Map.groupBy(operations, groupOf);
  expect([...EXAMPLES.keys()], 'the groups in http-examples.md').toEqual([...byGroup.keys()].sort());
  const groups = [...EXAMPLES].map(
    ([name, example]) =>
      `### ${code(name)} endpoints\n\n${example}\n\n${table(['Endpoint', 'Description', 'Query', 'Request', 'Response'], byGroup.get(name).map(operationRow))}`,
  );
  const parameters = Object.values(components.parameters).map(({ description, name, schema }) => [
    code(name),
    typeOf(schema),
    description,
  ]);
  const headers = Object.entries(components.headers).map(([name, { description }]) => [
    code(name),
    description,
  ]);
  await expect(`# HTTP API

Agents and gateways serve Consul 1.16.4's API; [compatibility.md](compatibility.md) lists the differences. The \`gateway\`
endpoints are served by gateways. \`/openapi.json\` has the complete schemas, including nested objects.

Send the ACL token as \`X-Consul-Token\` or \`Authorization: Bearer\`. Errors have a plain-text body. Endpoints that accept
\`index\` support [blocking queries](../guides/kv.md#blocking-queries) and return these headers:

${table(['Header', 'Description'], headers)}
## Endpoints

The examples use [\`$API\` and \`$AUTH\`](../start/compose.md#connecting), and build on each other.

${groups.join('\n')}
## Query parameters

${table(['Name', 'Type', 'Description'], parameters.sort())}
## Objects

${Object.entries(components.schemas).map(objectSection).join('\n')}`).toMatchFileSnapshot(
    '../../docs/reference/http-api.md',
  );
});

test('every field of a public request body has a description', () => {
  const visited = new Set();
  const undescribed = Object.entries(paths)
    .filter(([path]) => !path.startsWith('/v1/internal/proconsul/'))
    .flatMap(([path, methods]) =>
      Object.values(methods).flatMap(({ requestBody }) =>
        undescribedFields(requestBody?.content['application/json']?.schema, path, visited),
      ),
    );
  expect(undescribed).toEqual([]);
});

function undescribedFields(schema, path, visited) {
  if (typeof schema !== 'object' || visited.has(schema)) return [];
  visited.add(schema);
  const { additionalProperties, items, properties = {} } = schema;
  const parts = [components.schemas[referenced(schema)], items, additionalProperties, ...membersOf(schema)];
  return [
    ...parts.flatMap((part) => undescribedFields(part, path, visited)),
    ...Object.entries(properties).flatMap(([name, field]) => [
      ...(descriptionOf(field) === '' ? [`${path} ${name}`] : []),
      ...undescribedFields(field, `${path} ${name}`, visited),
    ]),
  ];
}

/** A field that refers to a named object is described by that object. */
function descriptionOf(field) {
  const described = [field, ...membersOf(field)].map((each) => components.schemas[referenced(each)] ?? each);
  return described.find(({ description }) => description !== undefined)?.description ?? '';
}

function groupOf({ path, tags: [tag] }) {
  if (GATEWAY_PATHS.has(path)) return 'gateway';
  return tag.startsWith('kv-') ? 'kv-versions' : tag;
}

function operationRow({ method, parameters = [], path, requestBody, responses, summary }) {
  const query = parameters
    .flatMap((each) => components.parameters[referenced(each)]?.name ?? [])
    .filter((name) => name !== 'pretty');
  return [
    code(`${method.toUpperCase()} ${path}`),
    summary,
    query.map(code).join(' '),
    bodyOf(requestBody),
    bodyOf(responses[200]),
  ];
}

function bodyOf({ content = {} } = {}) {
  return Object.entries(content)
    .map(([type, { schema }]) => (schema === undefined ? code(type) : typeOf(schema)))
    .join(', ');
}

function objectSection([name, schema]) {
  const rows = Object.entries(schema.properties ?? {}).flatMap(([field, type]) => [
    fieldRow(field, type),
    ...(WITH_NESTED_FIELDS.includes(name) ? nestedRows(field, type) : []),
  ]);
  const description = schema.description === undefined ? '' : `${schema.description}\n\n`;
  return `### ${name}\n\n${description}${rows.length > 0 ? table(['Field', 'Type', 'Description'], rows) : `${typeOf(schema)}\n`}`;
}

function fieldRow(name, schema) {
  return [code(name), typeOf(schema), descriptionOf(schema)];
}

/** The fields of an object that has no section of its own, or of a list of such objects. */
function nestedRows(parent, schema) {
  const { properties = {} } = schema.items ?? schema;
  const prefix = schema.items === undefined ? parent : `${parent}[]`;
  return Object.entries(properties).map(([field, type]) => fieldRow(`${prefix}.${field}`, type));
}

function typeOf(schema) {
  const name = referenced(schema);
  if (name !== undefined) return `[${name}](#${name.toLowerCase()})`;
  const members = membersOf(schema);
  if (members.length > 0) return [...new Set(members.map(typeOf))].join(' or ');
  if (schema.items !== undefined) return `list of ${typeOf(schema.items)}`;
  if (typeof schema.additionalProperties === 'object') return `map of ${typeOf(schema.additionalProperties)}`;
  return [schema.type ?? 'any'].flat().join(' or ');
}
