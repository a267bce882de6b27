/** The application of crashes.ts: HTTP servers on loopback that register themselves. It prints `ready` once all are watched. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { inParallel } from '../../shared/async/in-parallel.ts';
import { CRASH_DETECTION_META } from '../../shared/model/floating.ts';

export interface Instance {
  readonly ID: string;
  readonly Name: string;
}

export interface AppTask {
  /** `held` and `unheld` use `client.register`, `meta` the Meta key, and `polled` a TCP check every second. */
  readonly mode: 'held' | 'unheld' | 'meta' | 'polled';
  readonly address: string;
  readonly token: string;
  readonly instances: readonly Instance[];
}

const { address, instances, mode, token }: AppTask = JSON.parse(process.argv[2] ?? '');
// The built client starts much faster than its sources, and type checking does not need a build.
const library = 'proconsul/client';
const { createClient }: typeof import('../../shared/client/client.ts') = await import(library);
const client = createClient({ address, token });

const watched = await inParallel(instances, 16, async (instance) => {
  const server = createServer((_, response) => response.end('ok\n')).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const connected = once(server, 'connection');
  const { port: Port } = server.address() as AddressInfo;
  const service = { ...instance, Tags: [instance.ID], Address: '127.0.0.1', Port };
  if (mode === 'held') await client.register(service);
  else if (mode === 'unheld') await client.register(service, { hold: false });
  else if (mode === 'polled')
    await client.agent.services.register({ ...service, Check: { TCP: `127.0.0.1:${Port}`, Interval: '1s' } });
  else {
    const Check = { HTTP: `http://127.0.0.1:${Port}/`, Interval: '10s', Status: 'passing' } as const;
    await client.agent.services.register({ ...service, Meta: { [CRASH_DETECTION_META]: 'true' }, Check });
  }
  return { connected };
});
await Promise.all(watched.map(({ connected }) => connected));
console.log('ready');
