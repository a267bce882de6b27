/** A gateway's view of healthy and failed servers at the end of a long link. */

import { expect, test } from 'vitest';
import { sleep } from '../../shared/env.ts';
import { createLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { parseSettings } from '../settings.ts';
import { POOL_PATH } from './pool-listing.ts';
import { UpstreamError } from './transport.ts';
import { createUpstream } from './upstream.ts';

const NAMES = ['a', 'b', 'c'];
const SILENT = Number.POSITIVE_INFINITY;
const OUTAGE = 'no server responds; serving stored responses where possible';
const LISTING = NAMES.map((node) => ({
  node,
  id: node,
  role: 'server',
  status: 'alive',
  httpAddress: `http://${node}`,
  isLeader: node === 'a',
}));

/** As with `fetch`, opening a connection counts towards a request's timeout, and a timeout closes it. */
function start(roundTripMs, { isLongRunning = true, openingTrips = 0 } = {}) {
  const env = simulatedEnv(1);
  const { clock } = env;
  const links = Object.fromEntries(NAMES.map((name) => [name, roundTripMs]));
  const connected = new Set();
  const warnings = [];
  const sink = {
    wants: (level) => level !== 'DEBUG' && level !== 'INFO',
    write: ({ message }) => warnings.push(message),
  };
  const send = async (url, { target, timeoutMs }) => {
    const tookMs = links[new URL(url).host] * (connected.has(url) ? 1 : 1 + openingTrips);
    await sleep(clock, Math.min(tookMs, timeoutMs));
    if (tookMs > timeoutMs) {
      connected.delete(url);
      throw new UpstreamError('timeout', 'response timed out');
    }
    connected.add(url);
    return {
      status: 200,
      headers: [],
      body: Buffer.from(JSON.stringify(target === POOL_PATH ? LISTING : 'a')),
    };
  };
  const { poller } = createUpstream({
    settings: parseSettings({ GATEWAY_NODES: NAMES.map((name) => `http://${name}`).join() }),
    transport: { send, forget() {}, async close() {} },
    isLongRunning,
    env,
    logger: createLogger('', [sink], () => 0),
  });
  if (isLongRunning) poller.start();
  const setAll = (ms) => {
    for (const name of NAMES) links[name] = ms;
  };
  const untilOutageMs = async () => {
    const startMs = clock.monotonicMs();
    while (!poller.isOutage()) await clock.advanceAsync(20);
    return clock.monotonicMs() - startMs;
  };
  return { clock, links, poller, setAll, untilOutageMs, warnings };
}

test.each([380, 450, 600, 1000])(
  'at %i ms, a healthy cluster raises no outage, from the start',
  async (roundTripMs) => {
    const { clock, poller, warnings } = start(roundTripMs);
    for (let step = 0; step < 300; step++) {
      await clock.advanceAsync(100);
      expect(poller.isReported()).toBe(false);
      if (step >= 20) expect(poller.isDegraded() || poller.isOutage()).toBe(false);
    }
    expect(warnings).toEqual([]);
  },
);

test.each([
  [1, 2000],
  [99, 2100],
  [1000, 9000],
])('at %i ms, silent servers are noticed within %i ms', async (roundTripMs, limitMs) => {
  const { clock, poller, setAll, untilOutageMs, warnings } = start(roundTripMs);
  await clock.advanceAsync(10_000);
  setAll(SILENT);
  expect(await untilOutageMs()).toBeLessThanOrEqual(limitMs);
  expect([poller.isReported(), warnings.includes(OUTAGE)]).toEqual([true, true]);
});

test('a gateway that starts during an outage falls back at once, and reports it when its probes have failed', async () => {
  const { clock, untilOutageMs, warnings } = start(SILENT);
  expect(await untilOutageMs()).toBeLessThanOrEqual(800);
  await clock.advanceAsync(2000);
  expect(warnings).toContain(OUTAGE);
});

test('slow responses before a failure do not delay its detection', async () => {
  const { clock, setAll, untilOutageMs } = start(1);
  await clock.advanceAsync(10_000);
  setAll(390);
  await clock.advanceAsync(1000);
  setAll(SILENT);
  expect(await untilOutageMs()).toBeLessThanOrEqual(2000);
});

test('a distant server still serves when the near ones fail', async () => {
  const { clock, links, warnings } = start(1);
  links.c = 800;
  await clock.advanceAsync(10_000);
  links.a = links.b = SILENT;
  await clock.advanceAsync(20_000);
  expect(warnings).not.toContain(OUTAGE);
});

test('a link that grows or shrinks is learned within seconds', async () => {
  const { clock, poller, setAll, warnings } = start(1);
  await clock.advanceAsync(10_000);
  setAll(600);
  await clock.advanceAsync(5000);
  warnings.length = 0;
  await clock.advanceAsync(20_000);
  expect([warnings, poller.roundTrips.distanceMs()]).toEqual([[], 600]);
  setAll(1);
  await clock.advanceAsync(3000);
  expect(poller.roundTrips.distanceMs()).toBe(0);
});

test('a Worker lists a pool whose first response takes four round trips of a second', async () => {
  const { clock, poller } = start(1000, { isLongRunning: false, openingTrips: 3 });
  await Promise.all([poller.refresh(), clock.advanceAsync(10_000)]);
  expect(poller.hasLeader()).toBe(true);
});

test('a Worker waits longer for a silent pool only once a minute', async () => {
  const { clock, poller } = start(SILENT, { isLongRunning: false });
  const timed = async () => {
    const startMs = clock.monotonicMs();
    const ended = poller.refresh().then(() => clock.monotonicMs() - startMs);
    await clock.advanceAsync(20_000);
    return ended;
  };
  expect([await timed(), await timed()]).toEqual([9000, 6000]);
});
