/** Disconnects from every read in the operation table while the gateway waits for an agent or relays its response. */

import { afterAll, describe, expect, test } from 'vitest';
import { silentLogger } from '../shared/log.ts';
import { OPERATIONS } from '../shared/model/api/operations.ts';
import { turns } from '../shared/testing/eventually.ts';
import { simulatedEnv } from '../shared/testing/simulated-env.ts';
import { createApp } from './app.ts';
import { createMemoryState } from './cache/store.ts';
import { createServices } from './services.ts';
import { testSettings } from './testing/harness.ts';
import { POOL_PATH } from './upstream/pool-listing.ts';

const AGENT = {
  node: 's1',
  id: '',
  role: 'server',
  status: 'alive',
  httpAddress: 'http://s1',
  isLeader: true,
  version: '0.12.0',
};
const TARGETS = Object.values(OPERATIONS)
  .filter(({ method, path }) => method === 'GET' && path.startsWith('/v1/') && path !== POOL_PATH)
  // Its end is a signal, which the gateway passes on as a write.
  .filter((operation) => operation !== OPERATIONS.agentServiceHold)
  .flatMap(({ path, query }) => {
    const pairs = ['stale', 'index'].filter((name) => query.includes(name)).map((name) => `?${name}=1`);
    return ['', ...pairs].map((rest) => path.replace(/\{\w+\}/g, 'web') + rest);
  });

describe.each(['at once', 'while the agent works', 'during the response'])(
  'a client that disconnects %s leaves no request open',
  (moment) => {
    let sent = 0;
    afterAll(() => expect(sent).toBeGreaterThan(100));

    test.each(TARGETS)('GET %s', async (path) => {
      const open = new Set();
      const send = (_url, request) =>
        new Promise((resolve, reject) => {
          if (request.target === POOL_PATH)
            return resolve({ status: 200, headers: [], body: Buffer.from(JSON.stringify([AGENT])) });
          // All requests with a token share its validation.
          if (request.target === '/v1/acl/token/self?stale')
            return resolve({ status: 401, headers: [], body: Buffer.from('ACL support disabled') });
          sent++;
          open.add(request);
          request.onStart?.((reason) => open.delete(request) && reject(reason));
          const body = new ReadableStream({ cancel: () => void open.delete(request) });
          if (moment === 'during the response') resolve({ status: 200, headers: [], body });
        });
      const services = createServices({
        settings: testSettings([AGENT.httpAddress]),
        transport: { send, forget() {}, async close() {} },
        sharedState: createMemoryState(1e6, () => 0),
        isLongRunning: true,
        env: simulatedEnv(1),
        logger: silentLogger,
      });
      const client = new AbortController();
      const response = Promise.resolve(createApp(services).request(path, { signal: client.signal }));
      if (moment !== 'at once') await turns(2);
      client.abort();
      void response.then(({ body }) => body?.cancel());
      await turns(2);
      expect([...open].map(({ target }) => target).join()).toBe('');
      expect(services.inFlight.total()).toBe(0);
    });
  },
);
