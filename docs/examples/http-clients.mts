/** ky, axios and Hono's RPC client call a service by name through `client.fetch`. */

import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { serve } from '@hono/node-server';
import axios from 'axios';
import { Hono } from 'hono';
import { hc } from 'hono/client';
import ky from 'ky';
import { createClient, optionsFromEnv } from 'proconsul/client';

const client = createClient(optionsFromEnv());

const app = new Hono().post('/orders', async (c) => c.json({ created: await c.req.json<object>() }));
await using server = serve({ fetch: app.fetch, hostname: '127.0.0.1', port: 0 });
await once(server, 'listening');
const { port } = server.address() as AddressInfo;
await using _registration = await client.register({
  Name: 'orders',
  Tags: ['v2'],
  Address: '127.0.0.1',
  Port: port,
});

const { fetch } = client;
const url = 'http://v2.orders.service.consul';

console.log(await ky.post(`${url}/orders`, { fetch, json: { by: 'ky' } }).json());

const api = axios.create({ baseURL: url, adapter: 'fetch', env: { fetch } });
console.log((await api.post('/orders', { by: 'axios' })).data);

const rpc = hc<typeof app>(url, { fetch });
console.log(await (await rpc.orders.$post({ json: { by: 'hc' } })).json());
