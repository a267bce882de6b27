import { describe, expect, test } from 'vitest';
import { runCase } from './testing/run-case.ts';

test.each([
  ['maintenance', 400],
  ['add check', 400],
  ['read', 200],
])(
  '%s gets %i while a floating service moves, and an unreachable agent has the ID too',
  async (request, status) => {
    const situation = { instance: 'local and floating', holder: 'ejected', servers: 'up', placedAtMs: 1000 };
    expect(await runCase({ backend: 'proconsul', request, ...situation })).toMatchObject({ status });
  },
);

describe('without a leader', () => {
  const run = (given) => runCase({ servers: 'no leader', isWorker: true, ...given });

  test.each(['deregister', 'maintenance', 'add check', 'remove check'])(
    '%s of an agent-local instance does not wait for a write session',
    async (request) => {
      for (const [holder, status] of Object.entries({ usable: 200, ejected: 503 })) {
        const result = await run({ backend: 'proconsul', request, instance: 'local', holder });
        expect(result.status).toBe(status);
        expect(result.tookMs).toBeLessThanOrEqual(2000);
        expect(result.requests.join()).not.toContain('write-session');
      }
    },
  );

  test.each(['deregister', 'patch'])(
    "%s of a floating service in a hidden pool stays well within a Worker's 50 subrequests",
    async (request) => {
      const result = await run({ backend: 'hidden-pool', request, instance: 'floating', holder: 'ejected' });
      expect(result.text).toBe('No cluster leader');
      expect(result.requests.length).toBeLessThanOrEqual(40);
    },
  );
});
