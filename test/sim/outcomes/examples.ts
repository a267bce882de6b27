/** A request that succeeds for each write in the operation table. Each call prepares objects of its own. */

import { generateKeyPairSync } from 'node:crypto';
import type { SecuredCluster } from '../secured/cluster.ts';

export interface Example {
  /** The values of the path's parameters, in order. */
  readonly path?: readonly string[];
  readonly query?: string;
  /** The agent to name, if a gateway needs one. */
  readonly node?: string;
  readonly body?: unknown;
}

/** @param name differs for each call */
type Prepare = (cluster: SecuredCluster, name: string) => Example | Promise<Example>;
type Created = { readonly ID: string; readonly AccessorID: string; readonly SecretID: string };

const put = (cluster: SecuredCluster, path: string, body?: unknown) =>
  cluster.ok<Created>('PUT', path, { body });
const post = (cluster: SecuredCluster, path: string, body: unknown) =>
  cluster.ok<Created>('POST', path, { body });

const TTL = { TTL: '24h', Status: 'warning' };
const service = (Name: string) => ({ Name, Address: '10.1.0.1', Port: 1, Check: TTL });
const node = (Node: string) => ({ Node, Address: '10.1.0.1' });
const query = (Name: string) => ({ Name, Service: { Service: Name } });
const defaults = (Name: string) => ({ Kind: 'service-defaults', Name });
const intention = (name: string, Action = 'allow') => ({ SourceName: 'a', DestinationName: name, Action });

/** @param example receives the name of a new floating service */
const withService =
  (example: (name: string) => Example): Prepare =>
  async (cluster, name) => {
    await put(cluster, 'agent/service/register', service(name));
    return example(name);
  };
const ofCheck = withService((name) => ({ path: [`service:${name}`] }));

/** Creates an object with `create`, and names it in the path. */
const ofNew =
  (
    create: (cluster: SecuredCluster, name: string) => Promise<Created>,
    body?: (name: string) => unknown,
  ): Prepare =>
  async (cluster, name) => {
    const { AccessorID, ID } = await create(cluster, name);
    return { path: [AccessorID ?? ID], body: body?.(name) };
  };
const newSession = (cluster: SecuredCluster) => put(cluster, 'session/create', { TTL: '24h' });
const newQuery = (cluster: SecuredCluster, name: string) => post(cluster, 'query', query(name));
const newToken = (cluster: SecuredCluster) => put(cluster, 'acl/token', {});
const newPolicy = (cluster: SecuredCluster, Name: string) => put(cluster, 'acl/policy', { Name });
const newRole = (cluster: SecuredCluster, Name: string) => put(cluster, 'acl/role', { Name });
const newIntention = (cluster: SecuredCluster, name: string) =>
  post(cluster, 'connect/intentions', intention(name));
const PUBLIC_KEY = generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' });
const method = (Name: string) => ({ Name, Type: 'jwt', Config: { JWTValidationPubKeys: [PUBLIC_KEY] } });
const rule = (AuthMethod: string, BindName = 'web') => ({ AuthMethod, BindType: 'service', BindName });
const newMethod = (cluster: SecuredCluster, name: string) => put(cluster, 'acl/auth-method', method(name));
const newRule = (cluster: SecuredCluster, name: string) =>
  newMethod(cluster, name).then(() => put(cluster, 'acl/binding-rule', rule(name)));
const described = (Name: string) => ({ Name, Description: 'changed' });

const withVersions =
  (example: (name: string) => Example): Prepare =>
  async (cluster, name) => {
    await put(cluster, `kv-versioning/${name}/`);
    await put(cluster, `kv/${name}/key`, 1);
    await put(cluster, `kv/${name}/key`, 2);
    return example(name);
  };

/** A write without an entry is sent with an empty object, and its name as each path parameter. */
export const EXAMPLES: Readonly<Record<string, Prepare>> = {
  agentMaintenance: () => ({ query: 'enable=false', node: 'client1' }),
  agentServiceRegister: (_, name) => ({ body: service(name) }),
  agentServicePatch: withService((name) => ({ path: [name], body: { Port: 2 } })),
  agentServiceDeregister: withService((name) => ({ path: [name] })),
  agentServiceMaintenance: withService((name) => ({ path: [name], query: 'enable=true' })),
  agentServiceRecheck: withService((name) => ({ path: [name] })),
  agentCheckRegister: withService((Name) => ({ body: { Name, ServiceID: Name, ...TTL } })),
  agentCheckDeregister: ofCheck,
  agentCheckPass: ofCheck,
  agentCheckWarn: ofCheck,
  agentCheckFail: ofCheck,
  agentCheckUpdate: withService((name) => ({ path: [`service:${name}`], body: { Status: 'passing' } })),
  catalogRegister: (_, name) => ({ body: node(name) }),
  catalogDeregister: (cluster, name) =>
    put(cluster, 'catalog/register', node(name)).then(() => ({ body: { Node: name } })),
  kvDelete: (cluster, name) => put(cluster, `kv/${name}`, 1).then(() => ({ path: [name] })),
  kvVersioningDisable: withVersions((name) => ({ path: [`${name}/`] })),
  kvVersionsPurge: withVersions((name) => ({ path: [`${name}/key`] })),
  kvRollback: withVersions((name) => ({ path: [`${name}/key`] })),
  txn: (_, Key) => ({ body: [{ KV: { Verb: 'set', Key } }] }),
  sessionDestroy: ofNew(newSession),
  sessionRenew: ofNew(newSession),
  queryCreate: (_, name) => ({ body: query(name) }),
  queryUpdate: ofNew(newQuery, (name) => query(`${name}-changed`)),
  queryDelete: ofNew(newQuery),
  coordinateUpdate: () => ({
    body: { Node: 'client1', Coord: { Vec: Array(8).fill(0), Error: 1, Adjustment: 0, Height: 0.001 } },
  }),
  configPut: (_, name) => ({ body: defaults(name) }),
  configDelete: (cluster, name) =>
    put(cluster, 'config', defaults(name)).then(() => ({ path: ['service-defaults', name] })),
  operatorAutopilotSet: async (cluster) => ({
    body: await cluster.ok('GET', 'operator/autopilot/configuration'),
  }),
  aclTokenUpdate: ofNew(newToken, () => ({ Description: 'changed' })),
  aclTokenClone: ofNew(newToken, () => ({})),
  aclTokenDelete: ofNew(newToken),
  aclPolicyCreate: (_, Name) => ({ body: { Name } }),
  aclPolicyUpdate: ofNew(newPolicy, described),
  aclPolicyDelete: ofNew(newPolicy),
  aclRoleCreate: (_, Name) => ({ body: { Name } }),
  aclRoleUpdate: ofNew(newRole, described),
  aclRoleDelete: ofNew(newRole),
  aclAuthMethodCreate: (_, name) => ({ body: method(name) }),
  aclAuthMethodUpdate: (cluster, name) =>
    newMethod(cluster, name).then(() => ({ body: { ...method(name), ...described(name) } })),
  aclAuthMethodDelete: (cluster, name) => newMethod(cluster, name).then(() => ({})),
  aclBindingRuleCreate: (cluster, name) => newMethod(cluster, name).then(() => ({ body: rule(name) })),
  aclBindingRuleUpdate: ofNew(newRule, (name) => rule(name, 'db')),
  aclBindingRuleDelete: ofNew(newRule),
  aclAuthorize: () => ({ body: [{ Resource: 'acl', Access: 'read' }] }),
  meshAuthorize: () => ({
    body: { Target: 'a', ClientCertURI: 'spiffe://x.consul/ns/default/dc/dc1/svc/b' },
  }),
  meshCreateIntention: (_, name) => ({ body: intention(name) }),
  meshPutExactIntention: (_, name) => ({ query: `source=a&destination=${name}`, body: intention(name) }),
  meshDeleteExactIntention: (cluster, name) =>
    newIntention(cluster, name).then(() => ({ query: `source=a&destination=${name}` })),
  meshUpdateIntention: ofNew(newIntention, (name) => intention(name, 'deny')),
  meshDeleteIntention: ofNew(newIntention),
};
