/** Plays the same timed sequences on Consul, an agent and a gateway. `PROCONSUL_SEED` selects others. */

import { EventEmitter, once } from 'node:events';
import { createServer } from 'node:http';
import { expect, test } from 'vitest';
import { startCluster } from '../../../../launch/local-cluster.ts';
import { realEnv } from '../../../../shared/env.ts';
import { SeededRandom } from '../../../../shared/testing/simulated-env.ts';
import { findConsul } from '../../../e2e/tools.ts';
import { SEED } from '../../../seed.ts';
import { compare, type Side } from '../../../sim/timers/comparison.ts';
import { type HostState, sequences } from '../../../sim/timers/sequences.ts';
import { startConsul } from './consul.ts';

const program = findConsul();
const SEQUENCES = 60;

test.runIf(program)(`instances fail and are removed when Consul's are (seed ${SEED})`, async () => {
  const hosts = new Map<string, HostState>();
  const changes = new EventEmitter().setMaxListeners(0);
  const setHost = (id, state) => {
    hosts.set(id, state);
    changes.emit(id);
  };
  await using targets = createServer(async ({ url }, response) => {
    const state = () => hosts.get(url.slice(1)) ?? 'up';
    while (state() === 'silent') await once(changes, url.slice(1));
    response.writeHead(state() === 'up' ? 200 : 503).end();
  }).listen(0, '127.0.0.1');
  await once(targets, 'listening');
  const { url, isOld } = await startConsul(program);
  const consul = side('reference', url);
  // Later releases hold all registrations while one waits for the probe of the check that it replaces.
  const timeoutsS = isOld ? [1, 10, 32] : [1];
  await using cluster = await startCluster({ servers: 1, clients: 2 });

  const { compared, differences } = await compare(
    {
      clock: realEnv.clock,
      // Consul has no patches, which must leave every timer alone.
      reference: {
        ...consul,
        send: async (method, ...rest) => method === 'PATCH' || consul.send(method, ...rest),
      },
      subjects: [side('agent', cluster.clients[0].url), side('gateway', cluster.firstGateway.url)],
      url: `http://127.0.0.1:${targets.address().port}/`,
      setHost,
    },
    sequences(new SeededRandom(SEED), SEQUENCES, timeoutsS),
  );
  for (const id of hosts.keys()) setHost(id, 'up');
  expect(differences).toEqual([]);
  expect(compared).toBeGreaterThan(0);
  console.log(`compared ${compared} of ${SEQUENCES} sequences`);
});

function side(name: string, url: string): Side {
  return {
    name,
    async send(method, path, body) {
      const response = await fetch(`${url}/v1/${path}`, { method, body: JSON.stringify(body) });
      const text = await response.text();
      if (response.status !== 200) throw new Error(`${name}: ${method} ${path}: ${response.status} ${text}`);
      return JSON.parse(text || 'null');
    },
  };
}
