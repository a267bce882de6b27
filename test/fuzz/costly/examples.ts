/** Valid requests for the operations that need more than the samples and the examples of writes. */

import { generateKeyPairSync, sign } from 'node:crypto';
import { buildQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import type { Example } from '../../sim/outcomes/examples.ts';
import { FILLED, PARTS } from './samples.ts';

const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
export const LOGIN_METHOD = {
  Name: 'narrow',
  Type: 'jwt',
  Config: {
    JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })],
    JWTSupportedAlgs: ['ES256'],
    ClaimMappings: { sub: 'sub' },
    ListClaimMappings: { groups: 'groups' },
  },
};
export const NARROW_RULE = { AuthMethod: 'narrow', BindType: 'role', BindName: 'narrow' };

export function jwtOf(claims: object): string {
  const parts = [{ alg: 'ES256' }, { nbf: 1, exp: 4e9, ...claims }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${sign('sha256', Buffer.from(signed), { key: privateKey, dsaEncoding: 'ieee-p1363' }).toString('base64url')}`;
}

const UUID = '00000000-0000-4000-8000-0000000000ff';
const ANONYMOUS = '00000000-0000-0000-0000-000000000002';
const DNS_NAME = `${FILLED.service}.service.consul`;
const BETWEEN = { query: 'source=a&destination=b' };
const AUTHORIZATIONS = { body: [{ Resource: 'key', Segment: '@/#', Access: 'read' }] };
const REGISTRATION = { ...PARTS.Node, Service: { ID: '@', Service: '@' } };

/** The path parameters of reads, which name the largest objects of the filled state. */
export const READ_PATHS: Readonly<Record<string, string>> = {
  key: FILLED.tree,
  prefix: FILLED.tree,
  service: FILLED.service,
  node: FILLED.node,
  state: 'any',
  kind: 'service-defaults',
  id: UUID,
  accessor: ANONYMOUS,
  session: UUID,
};

export const HTTP_EXAMPLES: Readonly<Record<string, Example>> = {
  kvGet: { query: 'recurse' },
  catalogRegister: { body: REGISTRATION },
  sessionCreate: { body: { TTL: '24h' } },
  internalBatch: { query: `path=/v1/health/service/${FILLED.service}` },
  internalGatewayStatus: { body: { Name: '@' } },
  aclTemplatedPolicy: { path: ['builtin/service'] },
  aclTemplatedPolicyPreview: { path: ['builtin/service'], body: { name: '@' } },
  aclLogin: { body: { AuthMethod: 'narrow', BearerToken: jwtOf({ sub: 'a' }) } },
  aclBindingRuleCreate: { body: NARROW_RULE },
  aclAuthorize: AUTHORIZATIONS,
  aclExplain: AUTHORIZATIONS,
  meshSetCaConfiguration: { body: { Provider: 'consul' } },
  meshMatchIntentions: { query: 'by=destination&name=a' },
  meshCheckIntention: BETWEEN,
  meshExactIntention: BETWEEN,
  watch: { query: `health=${FILLED.service}` },
  dnsResolve: { query: `name=${DNS_NAME}` },
  dnsQueryGet: { query: `dns=${Buffer.from(buildQuery(`${DNS_NAME}.`, 'SRV')).toString('base64url')}` },
};

export const BY_ID = { id: UUID, accessor: UUID };

export const RPC_EXAMPLES: Readonly<Record<string, object>> = {
  'Gateway.Status': { Name: '@', IsStopped: false },
  'ACL.AuthMethodSet': { method: { ...LOGIN_METHOD, Name: '@' } },
  'ACL.BindingRuleSet': { rule: NARROW_RULE, isNew: true },
  'ACL.Login': { method: 'narrow', credential: jwtOf({ sub: 'a' }) },
  'ACL.PolicySet': { policy: { Name: '@' }, isNew: true },
  'ACL.RoleSet': { role: { Name: '@' }, isNew: true },
  'ACL.TokenSet': { token: {}, isNew: true },
  'ACL.TokenClone': { accessor: ANONYMOUS },
  'Catalog.Register': REGISTRATION,
  'ConfigEntry.Get': { kind: 'service-defaults' },
  'ConnectCA.ConfigurationSet': { Provider: 'consul', State: null },
  'ConnectCA.Sign': { service: '@', publicKey: publicKey.export({ type: 'spki', format: 'der' }) },
  'Coordinate.Update': { node: FILLED.node, coordinate: { Vec: Array(8).fill(0), Error: 1, Height: 0.001 } },
  'Floating.Checks': { id: FILLED.floating, node: 'client1' },
  'KVVersions.Enable': { prefix: '@/', maxBytes: 1024 },
  'Floating.Register': { node: { Node: 'client1', Address: '127.0.0.1' }, parts: [PARTS.parts] },
  'ConfigEntry.Apply': { entry: { Name: '@' } },
  'PreparedQuery.Apply': { query: { Name: '@', Service: { Service: '@' } } },
  'Session.Create': { Node: FILLED.node, TTL: '24h' },
};
