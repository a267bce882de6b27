/**
 * Loses the response to every write in the operation table, and compares what the caller is told with what happened.
 *
 * @module-tag e2e
 */

import { expect, onTestFinished, test, vi } from 'vitest';
import { textResponse, type UpstreamResponse } from '../../../gateway/http/message.ts';
import { UpstreamError } from '../../../gateway/upstream/transport.ts';
import { TOO_MANY_CONNECTIONS } from '../../../shared/http/connection-limit.ts';
import { DIRECTION_STATUS } from '../../../shared/http/virtual-agent.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { localObjects, replicatedObjects } from '../permissions/objects.ts';
import { MANAGEMENT, NODES, SecuredCluster } from '../secured/cluster.ts';
import { HttpNetwork } from '../world/http.ts';
import { EXAMPLES } from './examples.ts';

/** The others under `/debug/` would profile the test's own process. */
const WRITES = Object.entries(OPERATIONS).filter(
  ([, { method, path }]) => method !== 'GET' && path.startsWith('/v1/'),
);
const OPTIONS = { hasAllFeatures: true, gatewaySettings: { GATEWAY_RETRY_DEADLINE: '1s' } };

const fail = (kind) => () => Promise.reject(new UpstreamError(kind, kind));
const respond = (status, text) => async () => textResponse(status, text);

/** The outcomes of the gateway's requests after the first lost response. `send` delivers one. */
const AFTERMATHS = {
  'no agent is reachable': fail('not-sent'),
  'all responses are lost': (send) => send().then(fail('broken')),
  'all responses are late': (send) => send().then(fail('timeout')),
  'there is no leader': respond(500, 'No cluster leader'),
  'the agents are at their connection limit': respond(429, TOO_MANY_CONNECTIONS),
  'the agents are at their rate limit': respond(429, 'RPC rate limit exceeded'),
  'the token is deleted': respond(403, 'ACL not found'),
  'all is well': (send) => send(),
};

/** The manual's rule, stated without the product's code. */
function isToldUnknown({ status, text }): boolean {
  const isInterrupted = /leadership lost while committing log|rpc error making call: (EOF|i\/o timeout)/.test(
    text,
  );
  const isUnknown = status === 502 || status === 504 || (status === 500 && isInterrupted);
  return isUnknown && !/Nothing was changed/.test(text);
}

/** Routes the requests of all gateways that start from now on through the returned object's `intercept`. */
function interceptGateway() {
  const hook = { intercept: undefined };
  const { transportOf } = HttpNetwork.prototype;
  const spy = vi.spyOn(HttpNetwork.prototype, 'transportOf').mockImplementation(function (host) {
    const real = transportOf.call(this, host);
    const send = (url, request) =>
      host.name === 'gateway' && hook.intercept
        ? hook.intercept(() => real.send(url, request), request, url)
        : real.send(url, request);
    return { ...real, send };
  });
  onTestFinished(() => spy.mockRestore());
  return hook;
}

async function requestFor(cluster, name, { method, path }) {
  const example = (await EXAMPLES[name]?.(cluster, name.toLowerCase())) ?? { body: {} };
  // A gateway sends a token to an unlisted agent only if the request names it.
  if (['agentReload', 'agentToken'].includes(name)) example.node = 'client1';
  const values = [...(example.path ?? [])];
  const target = path.replace(/\{\w+\}/g, () => values.shift() ?? name.toLowerCase());
  return {
    method,
    target: example.query === undefined ? target : `${target}?${example.query}`,
    headers: ['X-Consul-Token', MANAGEMENT, ...(example.node ? ['X-Proconsul-Node', example.node] : [])],
    body: JSON.stringify(example.body),
  };
}

async function settle(cluster): Promise<void> {
  await cluster.sleep(3000);
  await cluster.untilRouted();
}

/**
 * Sent without an example, because they need what the simulation lacks, or would disrupt it. Their lost response is an
 * error, which the gateway cannot know, so the caller must be told the same.
 */
const REFUSED = [
  /^agent(Reload|ForceLeave|Token)$/,
  /^operator(RaftRemove|Keyring)|^snapshotRestore|^internal(Gateway|Consumer)|^mesh(SetCa|CompileChain)/,
  /^acl(Bootstrap|TemplatedPolicyPreview|Login|Logout|Oidc|Explain)/,
];

test.each(Object.keys(AFTERMATHS))('a lost response, after which %s', async (aftermath) => {
  const hook = interceptGateway();
  const [falseClaims, unsent, refused] = [[], [], []];
  const scenario = async (cluster) => {
    for (const [name, operation] of WRITES) {
      const request = await requestFor(cluster, name, operation);
      const stateOf = () => [
        cluster.agent('server1').server.raft.status().appliedIndex,
        localObjects(cluster),
      ];
      const before = stateOf();
      let lost: UpstreamResponse | undefined;
      hook.intercept = async (send, { method, target }) => {
        if (lost !== undefined) return AFTERMATHS[aftermath](send);
        const response = await send();
        const isDirection = response.status === DIRECTION_STATUS;
        if (method !== request.method || target !== request.target || isDirection) return response;
        lost = response;
        throw new UpstreamError('broken', 'other side closed');
      };
      const told = await cluster.access('gateway').call(request);
      hook.intercept = undefined;
      if (lost === undefined) unsent.push(name);
      else if (lost.status !== 200) refused.push(name);
      else if (operation.idempotency === 'read-only') {
        if (told.status === 502) falseClaims.push(`${name} changes nothing, but: ${told.text}`);
        if (aftermath === 'all is well') expect(stateOf(), name).toEqual(before);
      } else if (told.status !== 200 && !isToldUnknown(told))
        falseClaims.push(`${name} was applied, but: ${told.status} ${told.text}`);
      // Without a valid example, the gateway still cannot know what the lost response said.
      if (lost?.status >= 400 && operation.idempotency !== 'read-only' && aftermath !== 'all is well')
        if (!isToldUnknown(told)) falseClaims.push(`${name} is in doubt, but: ${told.status} ${told.text}`);
      // A check's key covers only the agent's own attempts.
      const isRetryable = operation.idempotency !== 'no-key' && !/^agentCheck(Der|R)egister$/.test(name);
      if (aftermath === 'all is well' && isRetryable && lost?.status === 200 && told.status !== 200)
        falseClaims.push(`${name} was not retried: ${told.status} ${told.text}`);
      await settle(cluster);
    }
  };
  await SecuredCluster.run(scenario, undefined, OPTIONS);
  expect(falseClaims).toEqual([]);
  expect(unsent).toEqual(['agentLeave']);
  expect(refused.filter((name) => !REFUSED.some((pattern) => pattern.test(name)))).toEqual([]);
});

test('a write that reaches no agent is reported as not applied, and is not', async () => {
  const hook = interceptGateway();
  const scenario = async (cluster) => {
    for (const [name, operation] of WRITES.filter(([each]) => each !== 'agentLeave')) {
      const request = await requestFor(cluster, name, operation);
      hook.intercept = fail('not-sent');
      const { status, text } = await cluster.access('gateway').call(request);
      hook.intercept = undefined;
      expect([status, text.includes('may or may not')], `${name}: ${text}`).toEqual([503, false]);
      await settle(cluster);
    }
  };
  await SecuredCluster.run(scenario, undefined, OPTIONS);
});

test('a deregistration that only one of two agents received names the other', async () => {
  const hook = interceptGateway();
  const scenario = async (cluster) => {
    const body = { Name: 'web', Address: '10.1.0.1', Port: 1 };
    for (const via of ['client1', 'client2'])
      await cluster.ok('PUT', 'agent/service/register', { via, body });
    await settle(cluster);
    hook.intercept = (send, { method }, url) =>
      method === 'PUT' && url.includes(`//${cluster.ipOf('client2')}:`) ? fail('not-sent')() : send();
    const { status, headers } = await cluster.call('PUT', 'agent/service/deregister/web');
    hook.intercept = undefined;
    const holders = () => NODES.filter((node) => cluster.agent(node).local.services().has('web'));
    await cluster.eventually(() => expect(holders()).toEqual([]), 200_000);
    expect(status).toBe(200);
    expect(headers).toContainEqual(expect.stringMatching(/drop the service when they return.*: client2$/));
  };
  await SecuredCluster.run(scenario, undefined, { gatewaySettings: { GATEWAY_RETRY_DEADLINE: '0s' } });
});

test("an agent that loses the servers' responses reports an unknown outcome for each write that they applied", async () => {
  const [falseClaims, inDoubt] = [[], []];
  const scenario = async (cluster) => {
    const { links } = cluster;
    const [client, servers] = [cluster.ipOf('client1'), ['server1', 'server2', 'server3']];
    const stateOf = async () =>
      JSON.stringify(
        [...(await replicatedObjects(cluster))].filter(([key]) => !key.startsWith('coordinates')),
      );
    for (const node of NODES) cluster.keepAlive(node, true);
    for (const [name, operation] of WRITES.filter(([, { routing }]) => routing === undefined)) {
      const request = await requestFor(cluster, name, operation);
      await cluster.eventually(() => cluster.ok('GET', 'acl/token/self?consistent', { via: 'client1' }));
      const before = await stateOf();
      for (const server of servers) links.cut(cluster.ipOf(server), client);
      const pending = cluster.access('client1').call(request);
      await cluster.sleep(200);
      const isApplied = (await stateOf()) !== before;
      const told = await pending;
      for (const server of servers) links.heal(cluster.ipOf(server), client);
      if (isApplied && isToldUnknown(told)) inDoubt.push(name);
      else if (isApplied) falseClaims.push(`${name}: ${told.status} ${told.text}`);
    }
  };
  await SecuredCluster.run(scenario, undefined, OPTIONS);
  expect(falseClaims).toEqual([]);
  expect(inDoubt).toEqual(expect.arrayContaining(['kvPut', 'sessionDestroy', 'aclTokenDelete', 'txn']));
});
