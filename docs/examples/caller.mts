/** Calls the `orders` service until interrupted, and exits on the first failure. */

import { setTimeout as delay } from 'node:timers/promises';
import { createClient } from 'proconsul/client';

const { REGISTRY_URL = 'http://127.0.0.1:8500', CONSUL_HTTP_TOKEN = '' } = process.env;
const orders = createClient({ address: REGISTRY_URL, token: CONSUL_HTTP_TOKEN }).service('orders');

for (;;) {
  const response = await orders.fetch('/orders');
  if (!response.ok) throw new Error(`GET /orders: ${response.status}`);
  console.log(await response.text());
  await delay(50);
}
