/** Registration, a lock and a balanced request against a throwaway server. `await using` needs Node.js 24. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createClient } from 'proconsul/client';
import { startServer } from 'proconsul/testing';

await using api = createServer((_, response) => response.end('no orders')).listen(0, '127.0.0.1');
await once(api, 'listening');
const { port } = api.address() as AddressInfo;

await using server = await startServer();
const client = createClient({ address: server.address });
await using registration = await client.register({ Name: 'api', Port: port });
await using lock = await client.lock('jobs/nightly');
const response = await client.service('api').fetch('/orders');

console.log(registration.id, lock.fencingToken, await response.text());
