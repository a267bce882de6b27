import { describe, expect, onTestFinished, test } from 'vitest';
import { RequestError } from '../../shared/client/transport.ts';
import { TOO_MANY_CONNECTIONS } from '../../shared/http/connection-limit.ts';
import { IMPORTER_FAILURE } from '../../shared/model/migration.ts';
import { SimulatedClock } from '../../shared/testing/simulated-env.ts';
import { methodsOver } from '../cli-runtime/api-client.ts';
import { isPoolRestricted } from '../lib/restricted-pool.ts';
import { importerState } from './importer-state.ts';
import { movePrefix } from './move-prefix.ts';
import { Servers } from './servers.ts';

/** A client whose requests `respond` answers, with a promise that stays pending for a lost request. */
function connect(respond) {
  const [clock, interruption] = [new SimulatedClock(), new AbortController()];
  onTestFinished(() => interruption.abort());
  const io = { clock, interrupted: interruption.signal, out() {}, err() {} };
  const send = ({ method, options, path }) =>
    new Promise((resolve, reject) => {
      options?.signal?.addEventListener('abort', () => reject(options.signal.reason));
      void Promise.resolve(respond(path, method)).then((value) =>
        resolve({ status: 200, headers: new Headers(), bytes: Buffer.from(JSON.stringify(value)) }),
      );
    });
  return { clock, io, client: { ...methodsOver({ send }, io), origin: 'http://192.0.2.1:8500' } };
}
const LOST = new Promise(() => undefined);

describe('a server that does not respond to a probe', () => {
  async function silenced() {
    const [earlier, later] = [Promise.withResolvers(), Promise.withResolvers()];
    let isSilent = false;
    const { client, clock, io } = connect((path) => {
      if (path === '/v1/status/leader') return isSilent ? LOST : '192.0.2.1:8300';
      return { '/earlier': earlier.promise, '/later': later.promise }[path] ?? [];
    });
    const servers = await Servers.connect(client, 'Consul', io);
    void servers.client.get('/earlier').catch(() => undefined);
    await clock.advanceAsync(100);
    isSilent = true;
    const outage = servers.check();
    void servers.client.get('/later').catch(() => undefined);
    return { earlier, later, outcome: () => clock.advanceAsync(4000).then(() => outage) };
  }

  test('is busy if it responds to a later request', async () => {
    const { later, outcome } = await silenced();
    later.resolve([]);
    expect(await outcome()).toBeUndefined();
  });

  test('is unreachable if only an earlier blocking query returns', async () => {
    const { earlier, outcome } = await silenced();
    earlier.resolve([]);
    expect(await outcome()).toContain('cannot reach Consul');
  });
});

test.each([
  [['s1', 's2'], ['http://192.0.2.2:8500']],
  [[], ['http://192.0.2.2:8500', 'http://192.0.2.9:8500']],
])('with floating_hosts %j, the fallback servers are %j', async (FloatingHosts, expected) => {
  const responses = {
    '/v1/status/peers': ['192.0.2.1:8300', '192.0.2.2:8300'],
    '/v1/internal/proconsul/pool': [2, 9].map((n) => ({
      role: 'server',
      httpAddress: `http://192.0.2.${n}:8500`,
    })),
    '/v1/agent/self': { DebugConfig: { FloatingHosts } },
  };
  const { client, clock, io } = connect((path) => responses[path] ?? []);
  const used = new Set();
  client.with = async (flags) => used.add(flags['http-addr']) && client;
  await Servers.connect(client, 'Proconsul', io);
  for (let i = 0; i < 20; i++) await clock.advanceAsync(100);
  expect([...used]).toEqual(expected);
});

describe('an agent at its connection limit', () => {
  const refuse = (path: string) => {
    throw new RequestError(`GET ${path}`, 429, TOO_MANY_CONNECTIONS);
  };

  test('gets a refused read again', async () => {
    let reads = 0;
    const { client, io } = connect((path) => {
      if (path === '/v1/kv/a') return ++reads === 1 ? refuse(path) : 'value';
      return path === '/v1/status/leader' ? '192.0.2.1:8300' : [];
    });
    const servers = await Servers.connect(client, 'Proconsul', io);
    expect(await servers.client.get('/v1/kv/a')).toBe('value');
  });

  test('does not pass for one with an unrestricted pool', async () => {
    await expect(isPoolRestricted({ send: async ({ path }) => refuse(path) }, {})).rejects.toThrow('429');
  });
});

const RUNNING = { Importer: 'a', Homes: [{ Prefix: '', Home: 'consul' }], HomesIndex: 1, Problems: [] };

describe("the importer's state", () => {
  /** @param reports each report's time of commit, its time stamp relative to the start, and its failure */
  async function stateAfter(...reports) {
    const { client, clock, io } = connect(() => {
      const [, stampMs, failure] = reports.findLast(([atMs]) => atMs <= clock.monotonicMs() - zeroMs);
      return { ...RUNNING, SeenMs: startMs + stampMs, Problems: failure ? [IMPORTER_FAILURE + failure] : [] };
    });
    const [zeroMs, startMs] = [clock.monotonicMs(), clock.nowMs()];
    const state = importerState(client, io);
    await clock.advanceAsync(20_000);
    return state;
  }

  test('does not come from a report that was still being committed at the start', async () => {
    const state = await stateAfter([0, -3000], [500, -1000], [6500, 6500, 'down']);
    expect(state.failure).toBe('down');
  });

  test("is found although the leader's clock is behind", async () => {
    const state = await stateAfter([0, -61_000], [1000, -59_000], [3000, -57_000]);
    expect([state.failure, state.silentMs]).toEqual([undefined, undefined]);
  });

  test('is silent if no report follows', async () => {
    expect((await stateAfter([0, -3000], [500, -1000])).silentMs).toBeGreaterThan(10_000);
  });
});

test.each([
  [0, /^timed out: the new cluster or the importer does not respond$/],
  [1, /^timed out: .*, so the keys may still move: see `proconsul move -status`$/],
])('the timeout of move -prefix ends a request that is lost after %d updates', async (updates, message) => {
  let made = 0;
  const { client, clock, io } = connect((_path, method) => {
    if (made === updates) return LOST;
    if (method === 'GET') return { ...RUNNING, SeenMs: clock.nowMs() };
    made++;
    return 'applied';
  });
  const outcome = movePrefix(client, 'a/', 'proconsul', 5000, io).catch((error) => error.message);
  await clock.advanceAsync(6000);
  expect(await Promise.race([outcome, 'still waiting'])).toMatch(message);
});
