import { defineConfig } from 'vitest/config';

/** Tests that spawn processes. */
const E2E = [
  'test/{e2e,chaos}/**/*.test.ts',
  'gateway/adapters/node/server.test.ts',
  'node/main.test.ts',
  'node/gossip/serf-interop.test.ts',
];

/** Acceptance tests, which run documented procedures on whole installations, and other slow tests: `npm run test:acceptance`. */
const ACCEPTANCE = [
  'test/acceptance/**/*.test.ts',
  'test/e2e/{chaos,consul-elections,docker,fuzz,import,majority-recovery,migration,packages,replacement-recovery,runbook,securing,ui,upgrade}.test.ts',
  'test/e2e/{lifecycle,prometheus-discovery,workers-limits}.test.ts',
  'test/sim/{world,reachability/reachability}.test.ts',
];

const globalSetup = 'test/e2e/global-setup.ts';

export default defineConfig({
  test: {
    // Longer than the `eventually` timeout. These limits catch hangs; slowness never fails a test.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 120_000 } },
    // May exceed the core count, because e2e tests mostly wait.
    maxWorkers: 4,
    tags: [
      {
        name: 'long',
        description: 'Simulates, fuzzes or fills memory for long; not in `npm run test:quick`.',
      },
    ],
    projects: [
      {
        extends: true,
        test: {
          name: 'e2e',
          include: E2E,
          exclude: ACCEPTANCE,
          globalSetup,
          setupFiles: 'test/e2e/setup.ts',
        },
      },
      {
        extends: true,
        test: {
          name: 'acceptance',
          include: ACCEPTANCE,
          globalSetup,
          setupFiles: 'test/acceptance/setup.ts',
          // Installations take minutes with a cold package cache.
          testTimeout: 900_000,
          hookTimeout: 900_000,
        },
      },
      {
        extends: true,
        test: {
          name: 'unit',
          include: ['{gateway,node,shared,bench,test}/**/*.test.{ts,tsx}'],
          exclude: [...E2E, ...ACCEPTANCE],
          // Starting a process takes longer than running most test files.
          isolate: false,
        },
      },
    ],
  },
});
