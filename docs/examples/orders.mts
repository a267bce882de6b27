/** A Hono service that registers itself. Start as many replicas as you like. */

import { serve } from '@hono/node-server';
import { Hono } from 'hono';
import { createClient } from 'proconsul/client';

const {
  REGISTRY_URL = 'http://127.0.0.1:8500',
  CONSUL_HTTP_TOKEN = '',
  SERVICE_ADDRESS = '127.0.0.1',
} = process.env;
const client = createClient({ address: REGISTRY_URL, token: CONSUL_HTTP_TOKEN });

const app = new Hono().get('/orders', (c) => c.json({ servedBy: process.pid, orders: [] }));

const server = serve({ fetch: app.fetch, hostname: SERVICE_ADDRESS, port: 0 }, async ({ port }) => {
  const registration = await client.register({ Name: 'orders', Address: SERVICE_ADDRESS, Port: port });
  const stop = async () => {
    await registration.close();
    server.close();
  };
  process.once('SIGINT', stop).once('SIGTERM', stop);
  console.log(`registered ${registration.id}`);
});
