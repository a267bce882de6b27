/** The whole gateway in simulated time, in front of scripted agents with ACLs whose servers fail. */

import { describe, expect, test } from 'vitest';
import { sleep } from '../shared/env.ts';
import { FINGERPRINT_HEADER } from '../shared/http/permission-epoch.ts';
import { WRITE_SESSION_PATH } from '../shared/http/request-id.ts';
import { DIRECTION_STATUS, VIRTUAL_HEADER } from '../shared/http/virtual-agent.ts';
import { silentLogger } from '../shared/log.ts';
import { turns } from '../shared/testing/eventually.ts';
import { simulatedEnv } from '../shared/testing/simulated-env.ts';
import { createApp } from './app.ts';
import { createMemoryState, type SharedState } from './cache/store.ts';
import { headerOf, textResponse, type UpstreamResponse } from './http/message.ts';
import { createServices } from './services.ts';
import { parseSettings, type Variables } from './settings.ts';
import { POOL_PATH } from './upstream/pool-listing.ts';
import { UpstreamError, type UpstreamRequest } from './upstream/transport.ts';

const HOUR_MS = 3_600_000;
const SERVERS = ['s1', 's2', 's3'];
/** As `proconsul init` writes them. */
const INIT = { GATEWAY_STALE_IF_ERROR: '2h', GATEWAY_ACL_CACHE_TTL: '2h' };
const DNS = '/resolve?name=web.service.consul';
const DISCOVERY = [DNS, '/v1/prometheus/sd'];
const STALE = '/v1/health/service/other?stale';
const INSTANCE = {
  Node: { Node: 'n1', Address: '10.0.0.1', Datacenter: 'dc1', TaggedAddresses: null, Meta: null },
  Service: {
    ID: 'web',
    Service: 'web',
    Address: '192.0.2.1',
    Port: 80,
    Tags: [],
    Meta: null,
    Weights: { Passing: 1, Warning: 1 },
  },
  Checks: [],
};

type Fault = 'refused' | 'silent';

function setUp(variables: Variables = INIT) {
  const env = simulatedEnv(1);
  const { clock } = env;
  const cluster = {
    leader: 's1' as string | undefined,
    /** A server that is cut from its peers, and still considers itself the leader. */
    cut: undefined as string | undefined,
    faults: new Map<string, Fault>(),
    /** Agents that hold health reads and owner lookups. */
    held: new Set<string>(),
    latencyMs: 0,
    /** How long a write takes to reach `-state-dir`. */
    writeDelayMs: 0,
    /** How long reading a saved token validation takes. */
    readDelayMs: 0,
    /** The servers' time since their last contact with a leader. */
    lastContactMs: 0,
    /** Changes with the rules of the tokens. */
    fingerprint: 'a',
    tokens: new Set(['own', 'ann', 'ops']),
  };
  const json = (value: unknown) =>
    textResponse(200, JSON.stringify(value), [
      'X-Consul-Index',
      '7',
      'X-Consul-Lastcontact',
      String(cluster.lastContactMs),
      FINGERPRINT_HEADER,
      cluster.fingerprint,
    ]);
  /** @returns undefined if the agent holds the request */
  const respond = (
    name: string,
    { target, headers, method }: UpstreamRequest,
  ): UpstreamResponse | undefined => {
    const token = headerOf(headers, 'x-consul-token') ?? '';
    const hasServer = cluster.faults.size < SERVERS.length;
    if (target === '/v1/internal/acl/authorize') return json([{ Allow: hasServer && token === 'ops' }]);
    const isLookup = headerOf(headers, VIRTUAL_HEADER) !== undefined;
    if (name === 'c1' && target.startsWith('/v1/agent/check') && !isLookup) return json({ beat: {} });
    if (!hasServer || (cluster.held.has(name) && (isLookup || target.startsWith('/v1/health/'))))
      return undefined;
    const leader = name === cluster.cut ? name : cluster.leader;
    if (target === POOL_PATH)
      return json(
        [...SERVERS, 'c1'].map((node) => ({
          node,
          role: node === 'c1' ? 'client' : 'server',
          status: 'alive',
          httpAddress: `http://${node}`,
          isLeader: node === leader,
          version: '0.12.0',
        })),
      );
    if (!target.includes('stale') && (cluster.leader === undefined || name === cluster.cut)) return undefined;
    if (!cluster.tokens.has(token)) return textResponse(403, 'ACL not found');
    if (target === WRITE_SESSION_PATH) return json({ ID: '0123456789abcdef' });
    if (isLookup) return { ...json({ Agents: [{ Name: 'c1' }], Subject: '' }), status: DIRECTION_STATUS };
    if (method === 'PUT' || target.startsWith('/v1/kv/')) return json(name);
    if (target.startsWith('/v1/catalog/services')) return json({ web: [] });
    return json(target.startsWith('/v1/health/') ? [INSTANCE] : {});
  };
  const send = async (url: string, request: UpstreamRequest): Promise<UpstreamResponse> => {
    const name = new URL(url).hostname;
    const aborted = new AbortController();
    request.onStart?.((reason) => aborted.abort(reason));
    const waitMs = Number(/wait=(\d+)ms/.exec(request.target)?.[1] ?? 0);
    if (waitMs > 0 && !cluster.faults.has(name)) await sleep(clock, waitMs, aborted.signal);
    if (cluster.latencyMs > 0) await sleep(clock, cluster.latencyMs, aborted.signal);
    if (cluster.faults.get(name) === 'refused') throw new UpstreamError('not-sent', 'refused');
    const response = cluster.faults.has(name) ? undefined : respond(name, request);
    if (response !== undefined) return response;
    await sleep(clock, request.timeoutMs, aborted.signal);
    throw new UpstreamError('timeout', 'response timed out');
  };
  const memory = () => createMemoryState(1e6, () => clock.monotonicMs());
  const disk = memory();
  const written: string[] = [];
  const durableState: SharedState = {
    ...disk,
    get: (key) =>
      cluster.readDelayMs > 0 && key.startsWith('token:')
        ? sleep(clock, cluster.readDelayMs).then(() => disk.get(key))
        : disk.get(key),
    set: (key, value, ttlMs) => {
      written.push(key + new TextDecoder().decode(value));
      if (cluster.writeDelayMs === 0) return disk.set(key, value, ttlMs);
      return sleep(clock, cluster.writeDelayMs).then(() => disk.set(key, value, ttlMs));
    },
    close: async () => undefined,
  };
  const start = () => {
    const services = createServices({
      settings: parseSettings({
        GATEWAY_NODES: SERVERS.join(),
        GATEWAY_TOKEN: 'own',
        GATEWAY_DATACENTER: 'dc1',
        ...variables,
      }),
      transport: { send, forget: () => undefined, close: async () => undefined },
      sharedState: memory(),
      durableState,
      isLongRunning: true,
      env,
      logger: silentLogger,
    });
    services.poller.start();
    return { services, app: createApp(services) };
  };
  let gateway = start();
  const request = async (path: string, token = 'ann', method = 'GET') => {
    const startMs = clock.monotonicMs();
    let result: { status: number; text: string; tookMs: number } | undefined;
    void Promise.resolve(gateway.app.request(path, { method, headers: { 'X-Consul-Token': token } })).then(
      async (response) => {
        const tookMs = clock.monotonicMs() - startMs;
        result = { status: response.status, tookMs, text: await response.text() };
      },
    );
    // A real turn completes all promise jobs before time moves on.
    for (await turns(1); result === undefined; await turns(1)) await clock.advanceAsync(5);
    return result;
  };
  return {
    clock,
    cluster,
    request,
    written,
    expectKnown: async (paths: readonly string[], withinMs: number) => {
      for (const path of paths) {
        const { text, tookMs } = await request(path);
        expect(text, path).toContain('192.0.2.1');
        expect(tookMs, path).toBeLessThanOrEqual(withinMs);
      }
    },
    fail: async (fault: Fault, servers = SERVERS, forMs = 3000) => {
      cluster.leader = undefined;
      for (const name of servers) cluster.faults.set(name, fault);
      await clock.advanceAsync(forMs);
    },
    /** Sends further requests to another process with the same `-state-dir`. */
    switchProcess: async () => {
      gateway = start();
      await clock.advanceAsync(300);
    },
    restart: async (downMs = 0, upMs = 500) => {
      await gateway.services.stop();
      await clock.advanceAsync(downMs);
      gateway = start();
      await clock.advanceAsync(upMs);
    },
  };
}

describe.each(['refused', 'silent'] as const)('when connections to failed servers are %s', (fault) => {
  test('lookups do not wait without a quorum, and a revocation still takes effect', async () => {
    const { clock, cluster, expectKnown, fail, request } = setUp();
    await expectKnown([...DISCOVERY, STALE], 0);
    await fail(fault, ['s1', 's2']);
    for (let i = 0; i < 10; i++) {
      await expectKnown([...DISCOVERY, STALE], 50);
      await clock.advanceAsync(300);
    }
    cluster.tokens.delete('ann');
    await clock.advanceAsync(2000);
    for (const path of [...DISCOVERY, STALE]) expect((await request(path)).text).not.toContain('192.0.2.1');
  });

  test('known names resolve at once without servers, also after a restart, and others fail at once', async () => {
    const { expectKnown, fail, request, restart } = setUp();
    await expectKnown([...DISCOVERY, STALE], 0);
    await fail(fault);
    await expectKnown([...DISCOVERY, STALE], 0);
    await restart();
    await expectKnown(DISCOVERY, 0);
    await fail(fault, SERVERS, 5000);
    for (const [path, token] of [
      [DNS, 'ops'],
      [DNS.replace('web', 'new'), 'ann'],
    ] as const)
      expect(await request(path, token)).toMatchObject({
        tookMs: 0,
        text: expect.stringContaining('"Status":2'),
      });
  });

  test('/metrics keeps its last decisions, even with default settings, and reports the outage', async () => {
    const { fail, request, restart } = setUp({});
    expect((await request('/metrics', 'ops')).text).toContain('\nproconsul_gateway_outage 0\n');
    expect((await request('/metrics', 'ann')).status).toBe(403);
    await fail(fault);
    for (const next of [restart, async () => undefined]) {
      expect((await request('/metrics', 'ops')).text).toContain('\nproconsul_gateway_outage 1\n');
      expect((await request('/metrics', 'ann')).status).toBe(403);
      expect((await request('/metrics', 'unseen')).status).toBe(503);
      await next();
    }
  });
});

test('a name that only its view has served for hours resolves through an hour without servers', async () => {
  const { clock, expectKnown, fail, request } = setUp({ ...INIT, GATEWAY_POLL_INTERVAL: '1m' });
  for (let i = 0; i < 3; i++) await expectKnown([DNS], 0);
  for (let ms = 0; ms < 2.1 * HOUR_MS; ms += 50_000) {
    await clock.advanceAsync(50_000);
    await expectKnown([DNS], 0);
  }
  // The view closes in the idle hour.
  await clock.advanceAsync(0.9 * HOUR_MS);
  await fail('refused', SERVERS, HOUR_MS);
  await expectKnown([DNS], 0);
  await clock.advanceAsync(0.2 * HOUR_MS);
  expect((await request(DNS)).text).toContain('"Status":2');
});

test.each(SERVERS)('a lookup reaches %s before the others are known to be silent', async (survivor) => {
  const { cluster, expectKnown, request } = setUp();
  await expectKnown([DNS], 0);
  for (const name of [...SERVERS, 'c1']) if (name !== survivor) cluster.held.add(name);
  for (let i = 0; i < 16; i++) {
    const { text, tookMs } = await request(DNS.replace('web', `rare-${i}`));
    expect(text).toContain('192.0.2.1');
    expect(tookMs).toBeLessThanOrEqual(25);
  }
});

test.each([
  ...SERVERS.map((survivor) => [`only ${survivor} responds`, survivor, 3000] as const),
  ['all servers are silent', undefined, 3000] as const,
])("a heartbeat's owner lookup does not time out if %s", async (_, survivor, withinMs) => {
  const { cluster, fail, request } = setUp({
    ...INIT,
    GATEWAY_NODES: [...SERVERS, 'c1'].map((name) => `http://${name}`).join(),
  });
  await request(DNS);
  for (const name of [...SERVERS, 'c1']) if (name !== survivor) cluster.held.add(name);
  if (survivor === undefined) await fail('silent', SERVERS, 0);
  const { status, tookMs } = await request('/v1/agent/check/pass/beat', 'ann', 'PUT');
  expect(status).toBe(200);
  expect(tookMs).toBeLessThanOrEqual(withinMs);
});

test('without a quorum, validating an idle token does not wait for a silent server', async () => {
  const { clock, expectKnown, fail } = setUp();
  await expectKnown([DNS], 0);
  await fail('silent', ['s1', 's2']);
  for (let i = 0; i < 30; i++) {
    await expectKnown([DNS], 50);
    await clock.advanceAsync(1100);
  }
});

describe('a gateway that restarts while the servers are silent', () => {
  const duringOutage = async () => {
    const gateway = setUp();
    await gateway.expectKnown(DISCOVERY, 0);
    await gateway.fail('silent');
    return gateway;
  };

  test.each([
    ['ops', 200],
    ['ann', 403],
  ])(
    'keeps its decision on %s although it detects the outage before it has read that',
    async (token, status) => {
      const { cluster, fail, request, restart } = setUp();
      cluster.tokens.add('other');
      await request('/metrics', 'other');
      await request('/metrics', token);
      await fail('silent');
      await restart(3000, 0);
      // Another token's saved validation shows that ACLs are enabled.
      void request('/metrics', 'other');
      await turns(5);
      cluster.readDelayMs = 1500;
      expect((await request('/metrics', token)).status).toBe(status);
    },
  );

  test('serves /metrics only to its own token until it knows whether ACLs are enabled', async () => {
    const { fail, request, restart } = setUp();
    await fail('silent');
    await restart(3000, 0);
    expect((await request('/metrics', 'unseen')).status).toBe(503);
    expect((await request('/metrics', 'own')).status).toBe(200);
  });

  test('does not detect the outage anew', async () => {
    const { expectKnown, restart } = await duringOutage();
    await restart(1000, 0);
    await expectKnown(DISCOVERY, 0);
  });

  test('refuses a token that was revoked two seconds ago, although the servers are slow', async () => {
    const { cluster, request, restart } = await duringOutage();
    const restarted = restart(2000, 0);
    cluster.faults.clear();
    cluster.tokens.delete('ann');
    cluster.latencyMs = 100;
    await restarted;
    expect((await request(DNS)).text).not.toContain('192.0.2.1');
  });

  test('stops serving stored responses as soon as a server responds', async () => {
    const { cluster, request, restart } = await duringOutage();
    const restarted = restart(100, 10);
    cluster.faults.clear();
    await restarted;
    expect((await request('/metrics', 'own')).text).toContain('\nproconsul_gateway_outage 0\n');
  });
});

test('a lookup of a new name waits out a short outage', async () => {
  const { clock, cluster, expectKnown, fail, request } = setUp();
  await request('/ready');
  await fail('refused', SERVERS, 1500);
  clock.setTimer(500, () => cluster.faults.clear());
  await expectKnown([DNS], 30_000);
});

test('a token that was seen revoked stays revoked after a restart without servers', async () => {
  const { clock, cluster, expectKnown, fail, request, restart } = setUp();
  await expectKnown(DISCOVERY, 0);
  cluster.tokens.delete('ann');
  await clock.advanceAsync(2000);
  expect((await request('/v1/agent/self')).status).toBe(403);
  await fail('refused');
  await restart();
  for (const path of DISCOVERY) expect((await request(path)).text).not.toContain('192.0.2.1');
});

test('a token that was revoked during a partition is refused within two seconds of its end', async () => {
  const { clock, cluster, expectKnown, fail, request } = setUp();
  await expectKnown(DISCOVERY, 0);
  await fail('refused', SERVERS, 120_000);
  cluster.tokens.delete('ann');
  cluster.faults.delete('s2');
  await clock.advanceAsync(2000);
  for (const path of DISCOVERY) expect((await request(path)).text).not.toContain('192.0.2.1');
});

test('neither tokens nor other reads reach the state directory', async () => {
  const { expectKnown, request, written } = setUp();
  await expectKnown(DISCOVERY, 0);
  const before = written.length;
  await request('/v1/kv/a?stale');
  await request(STALE);
  expect(written).toHaveLength(before);
  expect(written.join()).toContain('192.0.2.1');
  expect(written.join()).not.toMatch(/\bann\b/);
});

test.each(['PUT', 'GET'])(
  'a %s that a cut leader holds is resent soon after the election',
  async (method) => {
    const { clock, cluster, request } = setUp();
    expect((await request('/v1/kv/a', 'ann', method)).text).toBe('"s1"');
    cluster.cut = 's1';
    clock.setTimer(1000, () => {
      cluster.leader = 's3';
    });
    const { text, tookMs } = await request('/v1/kv/a', 'ann', method);
    expect(text).toBe('"s3"');
    expect(tookMs).toBeLessThanOrEqual(1250);
  },
);

describe('the processes of a gateway', () => {
  const OTHER = DNS.replace('web', 'other');

  test("share the answers from a token's first second", async () => {
    const { clock, cluster, expectKnown, fail, restart, switchProcess } = setUp();
    cluster.writeDelayMs = 1000;
    await expectKnown([DNS], 0);
    await switchProcess();
    await expectKnown([OTHER], 0);
    await clock.advanceAsync(1500);
    await fail('refused');
    await expectKnown([DNS, OTHER], 0);
    await restart();
    await expectKnown([DNS, OTHER], 0);
  });

  test('share no answer from before a change of permissions, even if it was undone', async () => {
    const { clock, cluster, expectKnown, fail, request, restart, switchProcess } = setUp();
    await expectKnown([DNS], 0);
    await switchProcess();
    for (const fingerprint of ['b', 'a']) {
      cluster.fingerprint = fingerprint;
      for (let i = 0; i < 2; i++) {
        await clock.advanceAsync(2000);
        await expectKnown([OTHER], 0);
      }
    }
    await fail('refused', SERVERS, 6000);
    await expectKnown([OTHER], 0);
    expect((await request(DNS)).text).toContain('"Status":2');
    await restart();
    await expectKnown([OTHER], 0);
    expect((await request(DNS)).text).toContain('"Status":2');
  });
});

describe.each([
  ['stored response', 1],
  ['view', 4],
])('DNS from a %s', (_, lookups) => {
  const withConfig = async (config: object, lastContactMs = 0) => {
    const gateway = setUp({ ...INIT, GATEWAY_DNS_CONFIG: JSON.stringify(config) });
    gateway.cluster.lastContactMs = lastContactMs;
    await gateway.expectKnown(Array(lookups).fill(DNS), 0);
    await gateway.fail('refused');
    return gateway;
  };

  test("ends when its age and its server's time without a leader exceed max_stale", async () => {
    const { clock, expectKnown, request } = await withConfig({ max_stale: '20s' }, 10_000);
    await expectKnown([DNS], 0);
    await clock.advanceAsync(8000);
    expect((await request(DNS)).text).toContain('"Status":2');
  });

  test('is never served without allow_stale', async () => {
    const { request } = await withConfig({ allow_stale: false });
    expect((await request(DNS)).text).toContain('"Status":2');
  });
});
