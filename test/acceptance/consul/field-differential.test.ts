/**
 * Sends every field of the request bodies to Consul and to an agent: in each spelling, with a value, as zero and as `null`.
 * The agent must accept what Consul accepts, and must not ignore a spelling that Consul reads.
 */

import { generateKeyPairSync } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consulFlags } from '../../../launch/consul.ts';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { keyOf } from '../../../shared/model/read-tree.ts';
import { bool, isList, isMap, isStruct, text } from '../../../shared/model/schema.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request, requestJson } from '../../../shared/testing/request.ts';
import { findConsul } from '../../e2e/tools.ts';
import { deadline } from '../../timing.ts';

const consul = findConsul();
const token = '5ec7e700-0000-0000-0000-000000000000';
const ACL = `-hcl=primary_datacenter = "dc1" acl { enabled = true, tokens { master = "${token}" } }`;
const FLAGS = [ACL, '-log-level=error'];
const JWT = {
  JWTValidationPubKeys: [
    generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'pem' }),
  ],
};

/** Fields that only Consul has, wherever it has them. They are sent only empty. */
const FOREIGN = {
  Namespace: text(),
  Partition: text(),
  PeerName: text(),
  ProxyHTTP: text(),
  ProxyGRPC: text(),
  CentrallyConfigured: bool(),
};

const proxy = () => ({
  DestinationServiceName: 'web',
  Upstreams: [{ DestinationName: 'db', LocalBindPort: 1 }],
  Expose: { Paths: [{ Path: '/', ListenerPort: 2, LocalPathPort: 3 }] },
});
const catalogService = (Service) => ({
  Kind: 'connect-proxy',
  ID: Service,
  Service,
  Port: 1,
  Proxy: proxy(),
});
const catalogCheck = (Name) => ({ Node: 'rack', CheckID: Name, Name });
const intention = (DestinationName) => ({ SourceName: 'a', DestinationName, Action: 'allow' });

/** A valid body for each operation. A missing object is sent empty, which still shows how its fields are decoded. */
const BODIES = {
  agentToken: () => ({ Token: token }),
  agentServiceRegister: () => ({
    Name: 'web',
    Kind: 'connect-proxy',
    Port: 1,
    Proxy: proxy(),
    Check: { TTL: '1h' },
    Checks: [{ TCP: '127.0.0.1:1', Interval: '1h' }],
  }),
  agentCheckRegister: () => ({ Name: 'check', TTL: '1h' }),
  agentCheckUpdate: () => ({ Status: 'passing' }),
  catalogRegister: () => ({
    Node: 'rack',
    Address: '127.0.0.1',
    Service: catalogService('a'),
    Check: catalogCheck('a'),
    Checks: [catalogCheck('b')],
  }),
  catalogDeregister: () => ({ Node: 'nowhere' }),
  txn: [
    () => [{ KV: { Verb: 'set', Key: 'a' } }],
    () => [{ Node: { Verb: 'set', Node: { Node: 'rack', Address: '127.0.0.1' } } }],
    () => [{ Service: { Verb: 'set', Node: 'rack', Service: catalogService('c') } }],
    () => [{ Check: { Verb: 'set', Check: catalogCheck('d') } }],
  ],
  sessionCreate: () => ({ TTL: '1h' }),
  queryCreate: (Name) => ({ Name, Service: { Service: 'web' } }),
  coordinateUpdate: () => ({
    Node: 'dev1',
    Coord: { Vec: Array(8).fill(0), Error: 1, Adjustment: 0, Height: 0.001 },
  }),
  operatorAutopilotSet: () => ({ LastContactThreshold: '200ms', ServerStabilizationTime: '10s' }),
  aclTokenCreate: () => ({
    Policies: [{ Name: 'global-management' }],
    ServiceIdentities: [{ ServiceName: 'web' }],
  }),
  aclPolicyCreate: (Name) => ({ Name }),
  aclRoleCreate: (Name) => ({ Name, NodeIdentities: [{ NodeName: 'a', Datacenter: 'dc1' }] }),
  aclAuthMethodCreate: (Name) => ({ Name, Type: 'jwt', Config: JWT }),
  aclBindingRuleCreate: () => ({ AuthMethod: 'method', BindType: 'service', BindName: 'web' }),
  aclLogin: () => ({ AuthMethod: 'method', BearerToken: 'a.b.c' }),
  aclAuthorize: () => [{ Resource: 'acl', Access: 'read' }],
  meshAuthorize: () => ({ Target: 'a', ClientCertURI: 'spiffe://x.consul/ns/default/dc/dc1/svc/b' }),
  meshCreateIntention: intention,
  // An unknown provider or key changes nothing, after the body has been decoded.
  meshSetCaConfiguration: () => ({ Provider: 'none' }),
  operatorKeyringUse: () => ({ Key: 'none' }),
};
const PATH_VALUES = { kind: 'replication', check: 'heartbeat' };

/** Yields a function for each object in the schema, which changes that object in a body. */
function* objectsIn(schema, given, place = '', wrap = (object) => object) {
  if (isList(schema)) yield* objectsIn(schema.of, given?.[0], `${place}[]`, (item) => wrap([item]));
  else if (isMap(schema)) yield* objectsIn(schema.of, undefined, `${place}.key`, (key) => wrap({ key }));
  if (!isStruct(schema)) return;
  yield { schema, place, given: given ?? {}, wrap };
  for (const [name, field] of Object.entries(schema.fields)) {
    // Each operation of a transaction has a body of its own.
    if (place === '[]' && isStruct(field) && given?.[name] === undefined) continue;
    yield* objectsIn(field, given?.[name], `${place}.${name}`, (value) => wrap({ ...given, [name]: value }));
  }
}

const KINDS = {
  text: ['localhost', ''],
  bool: [true, false],
  duration: ['1h', 0],
  'duration-ms': ['1h', 0],
  'duration-text': ['1h', 0],
  bytes: ['YQ==', ''],
  list: [[], []],
  map: [{}, {}],
  struct: [{}, {}],
};

/** Consul 1.16.4 crashes on an alias of an unknown node. Only Consul 1.8 accepts a sidecar that is Connect-native. */
const SAMPLES = { AliasNode: 'dev1', Native: false };

function* variantsOf({ given, schema }) {
  for (const [declared, field] of Object.entries({ ...FOREIGN, ...schema.fields })) {
    const name = field.notes.json ?? declared;
    const { [name]: own, ...rest } = given;
    const [sample, zero] = KINDS[field.is] ?? [1, 0];
    const isForeign = field === FOREIGN[declared];
    const values = {
      zero,
      null: null,
      ...(!isForeign && {
        value: own ?? SAMPLES[name] ?? sample,
        mistyped: field.is === 'list' ? true : [[]],
      }),
    };
    for (const spelling of new Set([name, name.toLowerCase(), keyOf(declared, field), keyOf(name, text())]))
      for (const [form, value] of Object.entries(values))
        if (spelling === name || form === 'value' || form === 'mistyped')
          yield { spelling, form, object: { ...rest, [spelling]: value } };
  }
}

function problemOf(form, theirs, ours) {
  const isUnknown = ({ text }) => text.includes('unknown field');
  if (form === 'mistyped')
    return ours.status === 200 && theirs.text.includes('cannot unmarshal') ? 'ignored' : undefined;
  const isDecoded =
    theirs.status === 200 ||
    (!isUnknown(theirs) && !/decode|unmarshal|parse/i.test(theirs.text) && isUnknown(ours));
  return isDecoded && ours.status !== 200 ? `${ours.status} ${ours.text.slice(0, 90)}` : undefined;
}

/** Consul stores a service without a name or ID. docs/reference/compatibility.md lists the difference. */
const NAMELESS = /^(catalogRegister|txn\[\]\.Service)\.Service as (zero|null): (500 failed inserting|409)/;

describe.runIf(consul !== undefined)('request bodies', () => {
  let agents: DevAgent[] = [];
  let names = 0;

  beforeAll(async () => {
    agents = await Promise.all([
      startDevAgent({}, [...consulFlags(consul), ...FLAGS], consul),
      startDevAgent({}, FLAGS),
    ]);
    for (const { url } of agents) {
      const put = (path, body) => requestJson(`${url}/v1/${path}`, { token, body });
      await eventually(() => put('acl/auth-method', BODIES.aclAuthMethodCreate('method')));
      await put('agent/check/register', { Name: 'heartbeat', TTL: '1h' });
      await put('catalog/register', { Node: 'rack', Address: '127.0.0.1' });
    }
  });

  afterAll(() => Promise.all(agents.map(({ process }) => process.stop('SIGKILL'))));

  test("every body that Consul's API has is covered", () => {
    const covered = new Set(
      Object.keys(BODIES).map((name) => OPERATIONS[name].body.fields ?? OPERATIONS[name].body),
    );
    const missing = Object.entries(OPERATIONS).filter(
      ([, { body, origin }]) =>
        origin === undefined &&
        (isStruct(body ?? text()) || isList(body ?? text())) &&
        !covered.has(body.fields ?? body),
    );
    // A cluster can be bootstrapped only once.
    expect(missing.map(([name]) => name)).toEqual(['aclBootstrap']);
  });

  test.each(Object.keys(BODIES))('%s', async (operation) => {
    const { body: schema, method, path } = OPERATIONS[operation];
    const target = path.replace(/\{(\w+)\}/, (_, name) => PATH_VALUES[name]);
    const problems = [];
    const all = [BODIES[operation]].flat().flatMap((bodyOf) => [...objectsIn(schema, bodyOf('NAME'))]);
    // `Check` and `Checks`, for example, have one decoder.
    for (const object of all.filter(
      (each, at) => all.findIndex((other) => other.schema === each.schema) === at,
    ))
      for (const { form, object: changed, spelling } of variantsOf(object)) {
        const body = JSON.stringify(object.wrap(changed)).replaceAll('NAME', `name${++names}`);
        const send = ({ url }) => request(url + target, { method, token, body, signal: deadline(20_000) });
        // Consul's handlers panic on some null objects, which closes the connection.
        const dropped = { status: 0, text: 'request could not be decoded' };
        const [theirs, ours] = await Promise.all([send(agents[0]).catch(() => dropped), send(agents[1])]);
        const problem = problemOf(form, theirs, ours);
        if (problem !== undefined)
          problems.push(`${operation}${object.place}.${spelling} as ${form}: ${problem}`);
      }
    expect(problems.filter((problem) => !NAMELESS.test(problem))).toEqual([]);
  });
});
