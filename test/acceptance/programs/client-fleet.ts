/**
 * Clients that each register an instance over connections of their own, as separate processes would. After SIGHUP, prints
 * `delivered N` once each has delivered another heartbeat. Arguments: registry, ID prefix, count.
 */

import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { createClient } from 'proconsul/client';
import { Agent, request } from 'undici';
import { inParallel } from '../../../shared/async/in-parallel.ts';

/** Twice the default, which halves the load and leaves time on a busy machine. */
const TTL_MS = 30_000;

const [address = '', prefix = '', count] = process.argv.slice(2);
const listener = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
await once(listener, 'listening');
const { port: Port } = listener.address() as AddressInfo;

const ids = Array.from({ length: Number(count) }, (_, n) => `${prefix}-${n}`);
let errors = 0;
let rounds = 0;
let awaited = new Set<string>();
const delivered = (id: string) => {
  if (awaited.delete(id) && awaited.size === 0) console.log(`delivered ${++rounds}, after ${errors} errors`);
};
await inParallel(ids, 16, (ID) => {
  const dispatcher = new Agent();
  // Takes less CPU time than `fetch`, so that one process keeps up with all clients.
  const ownFetch: typeof fetch = async (url, { method = 'GET', headers, body, signal = null } = {}) => {
    const response = await request(String(url), {
      dispatcher,
      method,
      signal,
      headers: headers as Record<string, string>,
      body: body == null ? null : String(body),
    });
    const status = response.statusCode;
    if (status === 200 && String(url).includes('/check/update/')) delivered(ID);
    const isHeld = String(url).includes('/hold/');
    return new Response(isHeld ? (response.body.body as unknown as BodyInit) : await response.body.text(), {
      status,
    });
  };
  const client = createClient({
    address,
    token: process.env.TOKEN ?? '',
    fetch: ownFetch,
    onError: () => errors++,
  });
  return client.register({ Name: ID, ID, Address: '127.0.0.1', Port }, { hold: true, ttlMs: TTL_MS });
});
process.on('SIGHUP', () => {
  awaited = new Set(ids);
});
console.log('registered');
