/** Validates agent and gateway responses against their OpenAPI documents. */

import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import { type JsonSchema, SchemaCollection } from '../../../shared/model/api/json-schema.ts';
import type { Operation } from '../../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestJson } from '../../../shared/testing/request.ts';
import { pace } from '../../timing.ts';
import { startTestGateway, type TestGateway } from '../gateway-process.ts';
import { checkSchema, type SchemaCheck } from './schema-check.ts';

let agent: DevAgent;
let gateway: TestGateway;
/** The ACL bootstrap response. */
let first: unknown;
/** Sample values for path parameters. */
const samples: Record<string, string> = {
  service: 'web',
  serviceId: 'web-1',
  check: 'service:web-1',
  node: 'dev1',
  state: 'any',
  key: 'locked',
  name: 'web',
  kind: 'service-defaults',
  gateway: 'none',
  query: 'find-web',
};

/** Required query parameters, by path. */
const QUERIES: Readonly<Record<string, string>> = {
  '/v1/internal/proconsul/batch': '?path=/v1/health/service/web',
  '/v1/connect/intentions/match': '?by=source&name=web',
  '/v1/connect/intentions/check': '?source=web&destination=db',
  '/v1/connect/intentions/exact': '?source=web&destination=db',
};
const SECRET = '6e3b1c5a-0f4d-4f63-9e59-6f2f0f1b7a10';
const headers = { 'X-Consul-Token': SECRET };

const put = (path: string, body: unknown, method = 'PUT', base = agent.url) =>
  requestJson(base + path, { method, headers, body });

beforeAll(async () => {
  const flags = ['-hcl=acl { enabled = true }', `-encrypt=${randomBytes(32).toString('base64')}`];
  agent = await startDevAgent({}, [...flags, '-hcl=undo_window = "1h"']);
  gateway = await startTestGateway(agent.url);
  const bootstrap = { method: 'PUT', body: JSON.stringify({ BootstrapSecret: SECRET }) };
  first = await (await fetch(`${agent.url}/v1/acl/bootstrap`, bootstrap)).json();
  // The CA is initialized shortly after startup.
  const caStatus = async () =>
    (await fetch(`${agent.url}/v1/connect/ca/configuration`, { headers }))
      .json()
      .then((found) => found !== null);
  await eventually(caStatus, 'the certificate authority');
  const web = {
    ID: 'web-1',
    Name: 'web',
    Address: '10.0.0.1',
    Ports: [{ Name: 'http', Port: 80, Default: true }],
    Locality: { Region: 'eu', Zone: 'a' },
    Tags: ['a'],
    Meta: { x: 'y' },
    Checks: [{ TTL: '600s', Status: 'passing' }],
  };
  // Registering through the gateway creates a floating service.
  await put('/v1/agent/service/register', web, 'PUT', gateway.url);
  await put('/v1/agent/service/register', {
    Name: 'web-proxy',
    Kind: 'connect-proxy',
    Port: 81,
    Proxy: { DestinationServiceName: 'web' },
  });
  await put('/v1/agent/service/register', { Name: 'down', Check: { TTL: '600s' } });
  const definition = { HTTP: 'http://10.0.0.9/', Interval: '10s', Header: { A: ['b'] } };
  await put('/v1/catalog/register', {
    Node: 'outside',
    Address: '10.0.0.9',
    Service: { Service: 'web', ID: 'web-2', Connect: { Native: true } },
    Check: { Name: 'up', ServiceID: 'web-2', Definition: definition },
  });
  // No syncer holds the lock of this instance's cluster, so its health is not current.
  await put('/v1/catalog/register', {
    Node: 'k8s',
    Address: '127.0.0.1',
    Service: { Service: 'pods', Meta: { 'proconsul-owner': 'source:kubernetes/prod' } },
  });
  const { ID: session } = (await put('/v1/session/create', { Name: 's' })) as { ID: string };
  await put('/v1/kv-versioning/locked', '');
  await put('/v1/kv/locked', 'first');
  await put('/v1/kv/locked', 'previous');
  await put(`/v1/kv/locked?flags=18446744073709551615&acquire=${session}`, 'value');
  const definitionOfQuery = { Name: 'find-web', Service: { Service: 'web' } };
  const { ID: id } = (await put('/v1/query', definitionOfQuery, 'POST')) as { ID: string };
  await put('/v1/event/fire/deploy', 'payload');
  await put('/v1/config', { Kind: 'service-defaults', Name: 'web', Protocol: 'http' });
  Object.assign(samples, { session, 'query/id': id });
  await createAclObjects();
  await eventually(async () => {
    const response = await fetch(`${agent.url}/v1/catalog/service/web`);
    return ((await response.json()) as unknown[]).length === 2;
  }, 'the service in the catalog');
  await eventually(async () => {
    const metrics = (await (await fetch(`${agent.url}/v1/agent/metrics`)).json()) as { Counters: unknown[] };
    const nodes = (await (await fetch(`${agent.url}/v1/coordinate/nodes`)).json()) as unknown[];
    return metrics.Counters.length > 0 && nodes.length > 0;
  }, 'metrics of a whole interval, and a coordinate');
});
/** Creates one ACL object of each kind. */
async function createAclObjects(): Promise<void> {
  const create = async (path: string, body: object) => (await put(path, body)) as Record<string, string>;
  const ids = {
    ServiceIdentities: [{ ServiceName: 'web' }],
    NodeIdentities: [{ NodeName: 'n1', Datacenter: 'dc1' }],
    TemplatedPolicies: [{ TemplateName: 'builtin/service', TemplateVariables: { name: 'web' } }],
  };
  const policy = await create('/v1/acl/policy', {
    Name: 'web',
    Rules: 'key_prefix "" { policy = "read" }',
  });
  const role = await create('/v1/acl/role', { Name: 'web', Policies: [{ Name: 'web' }], ...ids });
  const links = { Policies: [{ Name: 'web' }], Roles: [{ Name: 'web' }], ...ids };
  const token = await create('/v1/acl/token', { Description: 'ci', ...links });
  const { publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const key = publicKey.export({ type: 'spki', format: 'pem' });
  await put('/v1/acl/auth-method', { Name: 'web', Type: 'jwt', Config: { JWTValidationPubKeys: [key] } });
  const rule = await create('/v1/acl/binding-rule', {
    AuthMethod: 'web',
    BindType: 'role',
    BindName: 'web',
  });
  // A legacy intention, which has an ID.
  const allowed = { SourceName: 'web', DestinationName: 'db', Action: 'allow' };
  const intention = (await put('/v1/connect/intentions', allowed, 'POST')) as { ID: string };
  Object.assign(samples, {
    'policy/id': policy.ID,
    'role/id': role.ID,
    'binding-rule/id': rule.ID,
    'intentions/id': intention.ID,
    accessor: token.AccessorID,
  });
}

afterAll(async () => {
  await gateway?.process.stop();
  await agent?.process.stop('SIGKILL');
});

/** Creates an `oidc` auth method whose provider serves only its discovery document. */
async function beginOidcLogin(): Promise<unknown> {
  const provider = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void provider.close());
  await once(provider, 'listening');
  const issuer = `http://127.0.0.1:${provider.address().port}`;
  const metadata = { issuer, jwks_uri: issuer, authorization_endpoint: issuer, token_endpoint: issuer };
  provider.on('request', (_, response) => response.end(JSON.stringify(metadata)));
  const client = { OIDCClientID: 'a', OIDCClientSecret: 'b', AllowedRedirectURIs: [issuer] };
  await put('/v1/acl/auth-method', {
    Name: 'sso',
    Type: 'oidc',
    Config: { OIDCDiscoveryURL: issuer, ...client },
  });
  return put('/v1/acl/oidc/auth-url', { AuthMethod: 'sso', RedirectURI: issuer }, 'POST');
}

/** Skipped endpoints: streams and those that need a service mesh or extra settings. */
const SKIPPED_PATHS = /\/stream$|^\/debug|\/discovery-chain\//;

const READS = Object.values(OPERATIONS).filter(
  ({ method, path, response }) =>
    method === 'GET' && response !== undefined && !('bytes' in response) && !SKIPPED_PATHS.test(path),
);

const collection = new SchemaCollection();
for (const operation of Object.values(OPERATIONS)) schemaOf(operation);
const SCHEMAS = collection.schemas;

function schemaOf({ response }: Operation): JsonSchema {
  return response === undefined || 'bytes' in response ? {} : collection.schemaOf(response, 'answer');
}

async function checkRead(operation: Operation, base: string, found: SchemaCheck): Promise<void> {
  const path = operation.path.replace(/(?<=templated-policy\/name\/).*/, 'builtin/service');
  const sampleOf = (_: string, folder: string, name: string) =>
    encodeURIComponent(samples[`${folder}/${name}`] ?? samples[name] ?? 'x');
  const target = path.replace(/(?<=([\w-]+)\}?\/)\{(\w+)\}/g, sampleOf) + (QUERIES[path] ?? '');
  const response = await fetch(`${base}${target}`, { headers });
  expect({ target, status: response.status }).toEqual({ target, status: 200 });
  expect(response.headers.get('content-type')).toBe('application/json');
  checkSchema(await response.json(), schemaOf(operation), SCHEMAS, found, target);
}

describe('the OpenAPI document', () => {
  test("is identical on agent and gateway, apart from the gateway's built-in endpoints", async () => {
    const ofAgent = await (await fetch(`${agent.url}/openapi.json`)).json();
    const ofGateway = await (await fetch(`${gateway.url}/openapi.json`)).json();
    expect(ofAgent).toMatchObject({ openapi: '3.1.0', info: { title: 'Proconsul', version: '1.16.4' } });
    expect(Object.keys(ofGateway.paths).filter((path) => !(path in ofAgent.paths))).toEqual([
      '/health',
      '/ready',
      '/metrics',
      '/dns-query',
      '/v1/watch',
      '/v1/prometheus/sd',
      '/v1/prometheus/health',
      '/resolve',
    ]);
    expect(ofGateway).toMatchObject({ paths: ofAgent.paths, components: ofAgent.components });
  });

  test.each(['agent', 'gateway'] as const)('matches every read response of the %s', async (which) => {
    const base = which === 'agent' ? agent.url : gateway.url;
    const found: SchemaCheck = { errors: [], covered: new Set() };
    for (const operation of READS) await checkRead(operation, base, found);
    expect(found.errors).toEqual([]);
  });

  test('matches write responses, covering every response schema', async () => {
    // Only a service that has been down for 30 s is listed as retired.
    const Check = { Name: 'up', ServiceID: 'retired', Status: 'critical', Output: 'down' };
    await put('/v1/catalog/register', {
      Node: 'dead',
      Address: '10.0.0.8',
      Service: { Service: 'retired' },
      Check,
    });
    await pace(31_000);
    await put('/v1/catalog/deregister', { Node: 'dead' });
    const authUrl = await beginOidcLogin();
    const found: SchemaCheck = { errors: [], covered: new Set() };
    for (const operation of READS) await checkRead(operation, gateway.url, found);
    const check = (value: unknown, name: string) =>
      checkSchema(value, { $ref: `#/components/schemas/${name}` }, SCHEMAS, found, name);
    check(await put('/v1/session/create', {}), 'CreatedId');
    const value = btoa('v');
    check(await put('/v1/txn', [{ KV: { Verb: 'set', Key: 'k', Value: value } }]), 'TxnAnswer');
    const refused = await fetch(`${gateway.url}/v1/txn`, {
      method: 'PUT',
      headers,
      body: JSON.stringify([{ KV: { Verb: 'get', Key: 'nothing' } }]),
    });
    expect(refused.status).toBe(409);
    check(await refused.json(), 'TxnAnswer');
    check(first, 'BootstrapToken');
    check(authUrl, 'OidcAuthUrl');
    const questions = [{ Resource: 'key', Access: 'write', Segment: 'a' }];
    const [may] = (await put('/v1/internal/acl/authorize', questions, 'POST')) as unknown[];
    const [reason] = (await put('/v1/internal/acl/explain', questions, 'POST')) as unknown[];
    check(may, 'AuthorizationAnswer');
    check(reason, 'AuthorizationExplanation');
    expect(found.errors).toEqual([]);
    const unmet = Object.keys(SCHEMAS).filter((name) => !found.covered.has(name));
    expect(unmet).toEqual([]);
  });

  test('the validator reports mismatches', () => {
    const found: SchemaCheck = { errors: [], covered: new Set() };
    const node = { Node: 1, Extra: true, TaggedAddresses: null, Meta: { a: 'b' } };
    checkSchema([node], { type: 'array', items: { $ref: '#/components/schemas/Node' } }, SCHEMAS, found);
    expect(found.errors).toEqual([
      '$[0].ID is missing',
      '$[0].Address is missing',
      '$[0].Datacenter is missing',
      '$[0].CreateIndex is missing',
      '$[0].ModifyIndex is missing',
      '$[0].Node is 1, not string',
      '$[0].Extra is not described',
    ]);
  });
});
