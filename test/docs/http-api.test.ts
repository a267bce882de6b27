/** Generates docs/http-api.md. Update it with `npx vitest run test/docs -u`. */

import { expect, test } from 'vitest';
import { openApiText } from '../../gateway/routes/openapi.ts';
import { GATEWAY_OPERATIONS } from '../../shared/model/api/gateway-operations.ts';
import { code, table } from './markdown.ts';

const { components, paths } = JSON.parse(openApiText());
const GATEWAY_PATHS = new Set(Object.values(GATEWAY_OPERATIONS).map(({ path }) => path));
const referenced = ({ $ref }) => $ref?.split('/').at(-1);

test('docs/http-api.md lists every endpoint, parameter and object', async () => {
  const operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ ...operation, method, path })),
  );
  const groups = [
    ...Map.groupBy(operations, ({ path, tags }) => (GATEWAY_PATHS.has(path) ? 'gateway' : tags[0])),
  ]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(
      ([tag, group]) =>
        `### ${code(tag)} endpoints\n\n${table(['Endpoint', 'Description', 'Query', 'Request', 'Response'], group.map(operationRow))}`,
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
\`index\` support blocking queries and return these headers:

${table(['Header', 'Description'], headers)}
## Endpoints

${groups.join('\n')}
## Query parameters

${table(['Name', 'Type', 'Description'], parameters.sort())}
## Objects

${Object.entries(components.schemas).map(objectSection).join('\n')}`).toMatchFileSnapshot(
    '../../docs/http-api.md',
  );
});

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
  const rows = Object.entries(schema.properties ?? {}).map(([field, type]) => [
    code(field),
    typeOf(type),
    type.description ?? '',
  ]);
  const description = schema.description === undefined ? '' : `${schema.description}\n\n`;
  return `### ${name}\n\n${description}${rows.length > 0 ? table(['Field', 'Type', 'Description'], rows) : `${typeOf(schema)}\n`}`;
}

function typeOf(schema) {
  const name = referenced(schema);
  if (name !== undefined) return `[${name}](#${name.toLowerCase()})`;
  const members = schema.oneOf ?? schema.anyOf;
  if (members !== undefined) return [...new Set(members.map(typeOf))].join(' or ');
  if (schema.items !== undefined) return `list of ${typeOf(schema.items)}`;
  if (typeof schema.additionalProperties === 'object') return `map of ${typeOf(schema.additionalProperties)}`;
  return [schema.type ?? 'any'].flat().join(' or ');
}
