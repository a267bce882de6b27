import { afterEach, beforeEach, expect, test } from 'vitest';
import { FakePool } from '../../testing/fake-pool.ts';
import { openTestApp, type TestApp } from '../../testing/harness.ts';

let pool: FakePool;
let gateway: TestApp;

beforeEach(async () => {
  pool = await FakePool.start(['s1'], ['c1']);
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

/**
 * Sends a request about `web`, whose addresses are given by node. `c1` is an agent, and `left…` are marked copies.
 *
 * @returns the response, and the nodes from which the catalog was asked to remove the ID
 */
async function send(path, addresses, { body = {}, catalogStatus = 200, settings = {} } = {}) {
  const Nodes = Object.keys(addresses);
  const holders = {
    Nodes,
    Services: Nodes.map(() => 'web'),
    Instances: Nodes.map((node) => ({ ID: 'web', Address: addresses[node], Port: 80 })),
    Carrier: null,
    LeftBehind: Nodes.flatMap((Node) => (Node.startsWith('left') ? { Node, Address: addresses[Node] } : [])),
  };
  const removed = [];
  pool.override = (_, request, response) => {
    if (request.url.includes('/holders/')) return !!response.end(JSON.stringify(holders));
    if (request.url !== '/v1/catalog/deregister') return false;
    request.on('data', (chunk) => {
      removed.push(JSON.parse(chunk).Node);
      response.writeHead(catalogStatus).end('true');
    });
    return true;
  };
  gateway = await openTestApp(pool, settings);
  const request = { method: 'PUT', body: JSON.stringify(body) };
  const { headers, status } = await gateway.app.request(`/v1/agent/service/${path}`, request);
  return {
    status,
    removed: removed.sort(),
    isWarned: /left \d cop/.test(headers.get('x-proconsul-warning')),
  };
}

const [A, B] = ['10.0.0.1', '10.0.0.2'];

test.each([
  [{ Address: A, Port: 80 }, { left1: A }, ['left1'], false],
  [{ Address: A, Port: 80 }, { left1: A, left2: B, external: A }, ['left1'], true],
  [{ Address: A, Port: 81 }, { left1: A }, [], true],
  [{ Address: A, Port: 80, Name: 'other', ID: 'web' }, { left1: A }, [], true],
  [{ Port: 80 }, { left1: A }, [], true],
  [{ Address: '127.0.0.1', Port: 80 }, { left1: '127.0.0.1' }, [], true],
])('registering %j beside %j replaces %j', async (fields, addresses, removed, isWarned) => {
  const body = { Name: 'web', ...fields };
  expect(await send('register', addresses, { body })).toEqual({ status: 200, removed, isWarned });
});

test('a registration succeeds although its copy cannot be removed', async () => {
  const body = { Name: 'web', Address: A, Port: 80 };
  const result = await send('register', { left1: A }, { body, catalogStatus: 403 });
  expect(result).toMatchObject({ status: 200, isWarned: true });
});

test.each([
  [{ left1: A, external: A }, ['left1'], false],
  [{ left1: A, left2: A }, ['left1', 'left2'], false],
  [{ left1: A, left2: B }, [], true],
  [{ c1: A, left1: A, left2: B }, ['left1'], true],
])('deregistering %j removes the copies %j', async (addresses, removed, isWarned) => {
  expect(await send('deregister/web', addresses)).toMatchObject({ removed, isWarned });
});

test('with -ambiguous-writes=refuse, deregistering the copies of two instances is refused', async () => {
  const settings = { ambiguousWrites: 'refuse' };
  const result = await send('deregister/web', { left1: A, left2: B }, { settings });
  expect(result).toMatchObject({ status: 400, removed: [] });
});
