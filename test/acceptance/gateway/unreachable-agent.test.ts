/** An agent-local instance is not "unknown" while its agent is cut off or down, on a secured cluster. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import {
  createToken,
  type Gateway,
  httpsUrlOf,
  startGateway,
  warningsOf,
} from '../consul/gateway/installation.ts';
import { installPackage, STANDALONE, WORKER } from '../gateway-runtimes.ts';

const DROPPED_ON_RETURN = /drop the service when they return.*: client1$/;

let cluster: LocalCluster;
let server: AgentMember;
let client: AgentMember;
/** May write `web`, and read no node. */
let token: string;

const service = (ID: string) => ({ ID, Name: 'web', Address: '10.0.0.5', Check: { TTL: '1h' } });
const nodesWith = async (id: string) => {
  const entries = await cluster.call<{ Node: string; ServiceID: string }[]>(server, 'catalog/service/web');
  return entries.flatMap(({ Node, ServiceID }) => (ServiceID === id ? Node : []));
};

async function registerAtClient(id: string): Promise<void> {
  await cluster.waitForAgents();
  await cluster.call(client, 'agent/service/register', service(id));
  await eventually(async () => (await nodesWith(id)).length === 1);
}

async function untilDropped(id: string): Promise<void> {
  await eventually(async () => !(id in (await cluster.call<object>(client, 'agent/services'))));
  expect(await nodesWith(id)).toEqual([]);
}

/** Forwards connections to a URL, until it is told to discard their bytes or to reset them. */
async function blockablePort(target: string) {
  const { hostname, port } = new URL(target);
  const sockets = new Set<Socket>();
  let mode = 'open';
  const listener = createServer((incoming) => {
    if (mode === 'resetting') return void incoming.destroy();
    const outgoing = connect(Number(port), hostname);
    for (const [from, to] of [
      [incoming, outgoing],
      [outgoing, incoming],
    ]) {
      sockets.add(from);
      from.on('data', (bytes) => mode === 'blocked' || to.write(bytes));
      from.on('error', () => undefined).on('close', () => to.destroy());
    }
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const set = (next) => {
    mode = next;
    if (next !== 'blocked') for (const socket of sockets) socket.destroy();
  };
  const url = `https://127.0.0.1:${(listener.address() as AddressInfo).port}`;
  return { url, set, close: () => listener.close() && set('resetting') };
}

beforeAll(async () => {
  cluster = await startCluster({ servers: 1, clients: 1, isSecured: true });
  await cluster.firstGateway.crash();
  [server, client] = cluster.agents;
  installPackage(cluster.folder);
  token = await createToken(cluster, 'web', 'service "web" { policy = "write" }');
});
afterAll(() => cluster?.stop());

describe.each([STANDALONE, WORKER])('$name', (runtime) => {
  const idOf = (name: string) => `${name}-${runtime === WORKER ? 'worker' : 'node'}`;
  let link: Awaited<ReturnType<typeof blockablePort>>;
  let gateway: Gateway;
  const put = (path: string, body?: object) => gateway.put(`agent/${path}`, body, { token });
  const untilReachable = (id: string) =>
    eventually(async () => (await gateway.send(`agent/service/${id}`, { token })).status === 200);

  beforeAll(async () => {
    await cluster.waitForAgents();
    link = await blockablePort(httpsUrlOf(cluster, client));
    // A request that the gateway retried or waited for would outlast its client's timeout.
    const settings = {
      GATEWAY_DISCOVERY: 'false',
      GATEWAY_RETRY_DEADLINE: '2m',
      GATEWAY_WRITE_TIMEOUT: '5m',
    };
    gateway = await startGateway(cluster, runtime, [httpsUrlOf(cluster, server), link.url], settings);
  });
  afterAll(async () => {
    await gateway?.process.stop('SIGKILL');
    link?.close();
  });

  test('behind a blocked port it gets 503, and can be deregistered afterwards', async () => {
    const id = idOf('blocked');
    await registerAtClient(id);
    await untilReachable(id);
    link.set('blocked');
    for (const path of [`service/deregister/${id}`, `service/maintenance/${id}?enable=true`]) {
      const { status, headers, text } = await put(path);
      expect([status, headers.get('retry-after'), text]).toEqual([
        503,
        '2',
        expect.stringMatching(/unreachable: client1/),
      ]);
    }
    expect((await put('service/deregister/none')).status).toBe(404);
    link.set('open');
    await untilReachable(id);
    const reply = await put(`service/deregister/${id}`);
    expect([reply.status, warningsOf(reply)]).toEqual([200, '']);
    await eventually(async () => (await nodesWith(id)).length === 0);
  });

  test('a registration replaces it for good, although only the gateway has lost its link', async () => {
    const id = idOf('twin');
    await registerAtClient(id);
    await untilReachable(id);
    link.set('resetting');
    expect((await put('service/register', service(id))).status).toBe(200);
    const reply = await put(`service/deregister/${id}`);
    link.set('open');
    expect([reply.status, warningsOf(reply), await nodesWith(id)]).toEqual([200, '', []]);
    await untilDropped(id);
  });

  test('after SIGKILL it gets 503 until the agent is dead, and the agent drops it when it returns', async () => {
    const id = idOf('killed');
    await registerAtClient(id);
    await untilReachable(id);
    await client.crash();
    const reply = await eventually(async () => {
      const attempt = await put(`service/deregister/${id}`);
      return attempt.status !== 503 && attempt;
    });
    expect([reply.status, warningsOf(reply)]).toEqual([200, expect.stringMatching(DROPPED_ON_RETURN)]);
    expect(await nodesWith(id)).toEqual([]);
    client.start();
    await untilDropped(id);
  });

  test('after SIGTERM the agent has taken it out of the catalog, and a deregistration keeps it out', async () => {
    const id = idOf('left');
    await registerAtClient(id);
    await client.process.stop('SIGTERM');
    await eventually(async () => (await nodesWith(id)).length === 0);
    expect((await put(`service/deregister/${id}`)).status).toBe(200);
    client.start();
    await untilDropped(id);
  });
});
