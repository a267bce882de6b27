/** A script for the Compose test: creates 10,000 keys and 1,000 checked targets through the gateway, then deletes them. */

import { inParallel } from '../../../shared/async/in-parallel.ts';

const range = (length: number) => [...Array(length).keys()];

async function call(method: string, path: string, body?: object) {
  const headers = { 'X-Consul-Token': process.env.CONSUL_HTTP_TOKEN ?? '' };
  const response = await fetch(`http://127.0.0.1:8500/v1/${path}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
}

for (const batch of range(100))
  await call(
    'PUT',
    'txn',
    range(100).map((i) => ({ KV: { Verb: 'set', Key: `app/${batch}/${i}`, Value: btoa('value') } })),
  );
await inParallel(range(1000), 16, (i) =>
  call('PUT', 'agent/service/register', {
    ID: `host-${i}`,
    Name: 'hosts',
    Tags: ['node-exporter'],
    Address: '127.0.0.9',
    Port: 10_000 + i,
    Check: { TCP: 'gateway:8500', Interval: '5m' },
  }),
);
await call('DELETE', 'kv/app?recurse');
await inParallel(range(1000), 16, (i) => call('PUT', `agent/service/deregister/host-${i}`));
