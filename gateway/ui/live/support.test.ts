import { expect, test } from 'vitest';
import { POOL_PATH } from '../../../shared/model/api/support.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { AbsenceError, ApiError } from '../api.ts';
import { responseOf } from '../testing/show-page.tsx';
import { Support } from './support.ts';

const CONSUL = { '/v1/status/leader': '10.0.0.1:8300' };
const proconsul = (version: string) => ({ [POOL_PATH]: [{ status: 'alive', version }], '/v1/history': [] });

/** @param bodies by path; other paths get 404 */
function setUp(bodies: object) {
  const { clock } = simulatedEnv(1);
  const cluster = { bodies, failure: undefined, paths: [] };
  const send = async ({ path }) => {
    cluster.paths.push(path);
    if (cluster.failure) throw cluster.failure;
    return responseOf(cluster.bodies[path]);
  };
  const support = new Support();
  const stop = support.follow(
    send,
    clock,
    () => undefined,
    () => true,
  );
  const outcome = (path: string) =>
    support
      .guard(send)({ path })
      .then(
        ({ isFound }) => (isFound ? 'found' : 'missing'),
        (error) => (error instanceof AbsenceError ? error.absence : error.status),
      );
  return { clock, cluster, outcome, stop, support };
}

test("Consul's 404 is never a result, before and after the decision", async () => {
  const { cluster, outcome } = setUp(CONSUL);
  expect(await outcome('/v1/internal/ui/locks')).toBe('not available with Consul');
  cluster.paths = [];
  expect(await outcome('/v1/internal/ui/locks')).toBe('not available with Consul');
  expect(await outcome('/v1/kv/none')).toBe('missing');
  expect(cluster.paths).toEqual(['/v1/kv/none']);
});

test('an outdated release lacks the extensions', async () => {
  const { outcome } = setUp(proconsul('0.10.0'));
  expect(await outcome('/v1/undo')).toContain('needs Proconsul 0.11.0');
});

test.each([
  [403, CONSUL, 'not available with Consul'],
  [0, CONSUL, 'not available with Consul'],
  [403, proconsul('0.11.0'), 403],
  [0, proconsul('0.11.0'), 0],
])('status %i does not change the decision about %j', async (status, bodies, expected) => {
  const { clock, cluster, outcome, support } = setUp(bodies);
  await clock.advanceAsync(1000);
  const { backend } = support;
  Object.assign(cluster, { failure: new ApiError(status, ''), paths: [] });
  await clock.advanceAsync(300_000);
  expect(cluster.paths).toContain(POOL_PATH);
  expect([support.backend, await outcome('/v1/history')]).toEqual([backend, expected]);
});

test("a proxy's 404 for everything is a failed read", async () => {
  const { clock, cluster, outcome, support } = setUp(proconsul('0.11.0'));
  await clock.advanceAsync(1000);
  cluster.bodies = {};
  await clock.advanceAsync(300_000);
  expect([support.backend.product, await outcome('/v1/history')]).toEqual(['proconsul', 404]);
});

test('the decision follows a migration and its rollback within a minute, until it is stopped', async () => {
  const { clock, cluster, outcome, stop } = setUp(CONSUL);
  await clock.advanceAsync(1000);
  for (const [bodies, expected] of [
    [proconsul('0.11.0'), 'found'],
    [CONSUL, 'not available with Consul'],
  ]) {
    cluster.bodies = bodies;
    await clock.advanceAsync(60_000);
    expect(await outcome('/v1/history')).toBe(expected);
  }
  stop();
  cluster.paths = [];
  await clock.advanceAsync(300_000);
  expect(cluster.paths).toEqual([]);
});
