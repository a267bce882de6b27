/** Stops and starts a test server, to see what an application does while the registry is down. */

import { once } from 'node:events';
import { createClient, RegistryUnavailableError } from 'proconsul/client';
import { startServer } from 'proconsul/testing';

await using server = await startServer({ persistent: true, kv: { 'app/limit': '100' } });
const client = createClient({ address: server.address, backoff: { maxMs: 500 }, onError: () => {} });
await using config = await client.config('app/');
const terms = client.elect('leader', { ttlMs: 10_000 });
const { value: term } = await terms.next();

await server.stop();
const error = await client.kv.get('app/limit').catch((reason: unknown) => reason);
console.log('unavailable:', error instanceof RegistryUnavailableError);
if (term && !term.signal.aborted) await once(term.signal, 'abort');
console.log('no longer the leader; the limit is still', config.value.limit);

const nextTerm = terms.next();
await server.start();
await nextTerm;
console.log('the leader again');
await terms.return();
