/**
 * With `default_policy = "deny"`, anonymous requests can neither read nor change data through any endpoint.
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { GATEWAY_OPERATIONS } from '../../../gateway/http/operations.ts';
import { ConnectionPool } from '../../../node/rpc/connection-pool.ts';
import { requestOf } from '../../../node/rpc/messages.ts';
import { wholeText } from '../../../node/rpc/testing/read-body.ts';
import { realEnv } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { ANONYMOUS_ACCESSOR } from '../../../shared/model/acl.ts';
import type { Operation } from '../../../shared/model/api/operation.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { Dice } from '../../fuzz/dice.ts';
import { DESCRIBED, randomRequest, sendRequest } from '../../fuzz/http-inputs.ts';
import { ENDPOINTS, networkOf } from '../../fuzz/rpc-inputs.ts';
import { startTarget, type Target } from '../../fuzz/target.ts';
import { randomValue } from '../../fuzz/values.ts';

/** A marker that appears in all protected data and in no request. */
const SECRET = 'keep-this-quiet';
/** Requests per endpoint, each with different arguments. */
const TIMES = 8;
const HANG_MS = 60_000;

/** Operations and RPCs that return data to anonymous callers, with the reason for each. */
const PUBLIC: Readonly<Record<string, string>> = {
  agentVersion: 'clients read it before they have a token',
  'catalogDatacenters Catalog.ListDatacenters': 'needed for routing',
  'coordinateDatacenters Coordinate.ListDatacenters': 'which datacenter is near',
  'statusLeader statusPeers Status.Leader Status.Peers': 'needed for server discovery',
  'Status.Replica': 'a hash of the whole state and dates without IDs, which the leader polls without a token',
  'meshAgentRoots meshRoots ConnectCA.Roots': 'public CA certificates',
  'aclReplication ACL.ReplicationStatus': 'whether tokens of the primary datacenter are known here',
  'ACL.Settings': 'the default policy, which a header of every response also shows, and two switches',
  'aclOidcMethods ACL.OIDCMethodList': 'the buttons of the sign-in page',
  'sessionDestroy Session.Destroy': '`true` for unknown sessions, as in Consul',
  'txn Txn.Apply Txn.Read': 'which operations are refused',
  'queryExecute PreparedQuery.Execute PreparedQuery.ExecuteRemote': 'echoes the query, without instances',
  openApi: 'the same for all agents',
  'gatewayHealth gatewayReady': 'load balancer probes',
  watch: 'empty lists as events',
  'dnsResolve dnsQueryGet dnsQueryPost': 'NXDOMAIN',
  'ConfigEntry.Home': "a datacenter's name",
};
const NAMES = Object.keys(PUBLIC).flatMap((names) => names.split(' '));
/** `ACL.TokenResolve` authenticates by the token's secret, and the anonymous token's secret is public. */
const ANONYMOUS_TOKEN = JSON.stringify({ accessor: ANONYMOUS_ACCESSOR, isLocal: false, grants: [] });

let target: Target;
const manage = (path: string, method = 'GET', body?: object, port = target.http[0]) =>
  sendRequest(
    port ?? 0,
    { method, target: path, body: body && Buffer.from(JSON.stringify(body)) },
    { 'X-Consul-Token': target.token },
    HANG_MS,
  );

beforeAll(async () => {
  target = await startTarget();
  for (const [path, body] of Object.entries({
    [`/v1/kv/web/${SECRET}`]: {},
    '/v1/agent/service/register': { Name: 'web', Tags: [SECRET], Check: { TTL: '1h', Notes: SECRET } },
    '/v1/catalog/register': { Node: 'db', Address: SECRET, Service: { Service: 'db', Tags: [SECRET] } },
    '/v1/acl/policy': { Name: 'quiet', Description: SECRET },
    '/v1/acl/role': { Name: 'quiet', Description: SECRET, Policies: [{ Name: 'quiet' }] },
    '/v1/acl/token': { Description: SECRET, Policies: [{ Name: 'quiet' }] },
    '/v1/session/create': { Name: SECRET },
    '/v1/config': { Kind: 'service-defaults', Name: 'web', Meta: { a: SECRET } },
    [`/v1/event/fire/${SECRET}`]: {},
  }))
    expect(await manage(path, 'PUT', body), path).toMatchObject({ status: 200 });
  // Let the cluster's background writes finish before comparing state.
  const exists = async (path: string, text: string, times = 1) =>
    (await manage(path)).text.split(text).length > times;
  await eventually(() => exists('/v1/catalog/nodes', '"consul-version"', 2));
  await eventually(() => exists('/v1/health/checks/web', SECRET));
  await eventually(() => exists('/v1/connect/ca/roots', 'CERTIFICATE'));
  await eventually(() => exists('/v1/health/state/passing', '"serfHealth"', 2));
  // The gateway's first status report is logged, unless this one precedes it.
  const { Name } = await eventually(async () =>
    JSON.parse((await manage('/v1/internal/proconsul/clocks')).text).find(({ Kind }) => Kind === 'gateway'),
  );
  expect(await manage('/v1/internal/proconsul/gateway-status', 'PUT', { Name })).toMatchObject({
    status: 200,
  });
  // The gateway opens one write session at its first write, its first registration and its first write with `?dc`.
  await manage('/v1/kv/a?dc=dc1', 'PUT', {}, target.http.at(-1));
  await manage('/v1/kv/a', 'PUT', {}, target.http.at(-1));
  await manage('/v1/agent/service/deregister/none', 'PUT', {}, target.http.at(-1));
});
afterAll(() => target?.stop());

test.each([
  '/v1/kv/?keys',
  '/v1/agent/services',
  '/v1/agent/checks',
  '/v1/catalog/nodes',
  '/v1/health/service/db',
  '/v1/acl/policies',
  '/v1/acl/roles',
  '/v1/acl/tokens',
  '/v1/session/list',
  '/v1/config/service-defaults',
  '/v1/event/list',
])('the management token sees the marker at %s', async (path) => {
  expect((await manage(path)).text).toContain(SECRET);
});

/** Returns the last log index and the agent's local state. */
async function state(): Promise<readonly unknown[]> {
  const { Stats } = JSON.parse((await manage('/v1/agent/self')).text);
  const own = await Promise.all(['services', 'checks', 'members'].map((name) => manage(`/v1/agent/${name}`)));
  return [Stats.raft.applied_index, ...own];
}

test('over HTTP', async () => {
  const dice = new Dice(1);
  const ports = target.http;
  const before = await state();
  const talkative = new Set<string>();
  for (const [name, operation] of Object.entries<Operation>({ ...DESCRIBED, ...GATEWAY_OPERATIONS })) {
    const isEndless = name === 'watch';
    const responses = await Promise.all(
      Array.from({ length: TIMES }, () => randomRequest(dice, operation)).flatMap((request) => {
        // The first `wait` parameter wins, so no request blocks.
        const target = request.target.replace('?', '?wait=1ms&');
        return ports.map((port) =>
          sendRequest(port, { ...request, target }, {}, isEndless ? undefined : HANG_MS),
        );
      }),
    );
    expect(
      responses.some(({ status }) => status !== 0),
      name,
    ).toBe(true);
    for (const { status, text } of responses) {
      expect(text, name).not.toContain(SECRET);
      if (status < 300 && !isEmptyResponse(text)) talkative.add(name);
    }
  }
  expect([...talkative].filter((name) => !NAMES.includes(name))).toEqual([]);
  expect(await state()).toEqual(before);
});

test('over RPC from a cluster member', async () => {
  const dice = new Dice(1);
  const before = await state();
  const pool = new ConnectionPool(realEnv, networkOf(target.gossipKey));
  const talkative = new Set<string>();
  for (const { args, kind, name } of ENDPOINTS) {
    const options = { datacenter: '', token: '', consistency: 'default', maxStaleMs: undefined } as const;
    const responses = await Promise.all(
      Array.from({ length: TIMES }, async () => {
        const given = randomValue(dice, args, { isJson: false, mutationRate: 0 });
        const request = requestOf(kind === 'write' ? 'write' : 'json', name, given, options);
        const reply = await pool.call(`127.0.0.1:${target.port}`, request).catch(messageOf);
        if (typeof reply === 'string') return '';
        return reply.kind === 'json'
          ? (await wholeText(reply.reply.body)).toString()
          : JSON.stringify(reply.kind === 'write' && reply.result);
      }),
    );
    for (const text of responses) {
      expect(text, name).not.toContain(SECRET);
      if (!isEmptyResponse(text) && text !== ANONYMOUS_TOKEN) talkative.add(name);
    }
  }
  expect([...talkative].filter((name) => !NAMES.includes(name))).toEqual([]);
  expect(await state()).toEqual(before);
});

/** Whether a response contains only empty values. */
function isEmptyResponse(text: string): boolean {
  const isEmptyValue = (value: unknown): boolean =>
    typeof value === 'object' && value !== null ? Object.values(value).every(isEmptyValue) : !value;
  try {
    // A gateway without a token reads the state of a migration from the holders of the service `consul`.
    const isMigration = (key, value) => key === 'Migration' && value === 'none';
    // The virtual agent returns an error as a result, and repeats the requested ID.
    const withoutPublic = (key, value) =>
      isMigration(key, value) || key === 'refusal' || key === 'Subject' ? undefined : value;
    return text === '' || isEmptyValue(JSON.parse(text, withoutPublic));
  } catch {
    return false;
  }
}
