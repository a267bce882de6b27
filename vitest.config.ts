import { availableParallelism } from 'node:os';
import { basename } from 'node:path';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { runSummary } from './test/run-summary.ts';
import { SIMULATION_FLAGS } from './test/tuning.ts';

/** The product's main job on a secured cluster behind the gateway: the part of `npm test` that spawns processes. */
const SMOKE = ['test/e2e/core-workflow.test.ts'];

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
];

/** Scenarios that allow no failed request while they inject faults, and therefore run apart from all other tests. */
const FAULTS = ['test/acceptance/{broken-links,cut-links,outage}.test.ts', 'test/e2e/chaos.test.ts'];

/** Slow tests that only compute, build or install. They measure no time, so CI runs them at a low priority. */
const COMPUTE = [
  'test/acceptance/{install,released-types}.test.ts',
  'test/acceptance/{floating-scale,identity-model,reachability-model,read-consistency,secured-model}.test.ts',
  'test/sim/{world,reachability/reachability,replicas/replicas}.test.ts',
];

/** Unit tests that need Vite's module runner, for JSX or to reload modules. Node runs the others faster by itself. */
const TRANSFORMED = ['gateway/ui/**/*.test.{ts,tsx}', 'test/docs/metrics.test.ts'];

/** Unit tests that limit the process's `requestMemory`, in which other files leave the requests of abandoned simulations. */
const ISOLATED = [
  'gateway/adapters/node/http1-connection.test.ts',
  'node/rpc/connection.test.ts',
  'shared/node/request-admission.test.ts',
];

/** These files start first, so that no run ends with one of them on an otherwise idle machine. */
const LONGEST = [
  'routine-work',
  'helm',
  'docker',
  'packages',
  'install',
  'programs',
  'migration',
  'broken-links',
  'outage',
];

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isLong = ({ moduleId }: TestSpecification) => LONGEST.includes(basename(moduleId, '.test.ts'));
    return (await super.sort(files)).sort((a, b) => Number(isLong(b)) - Number(isLong(a)));
  }
}

const globalSetup = 'test/e2e/global-setup.ts';
const withProcesses = { globalSetup, setupFiles: ['test/setup.ts', 'test/e2e/setup.ts'] };
// Installations take minutes with a cold package cache.
const withInstallations = {
  globalSetup,
  setupFiles: 'test/setup.ts',
  testTimeout: 900_000,
  hookTimeout: 900_000,
};
const summaryFolder = process.env.PROCONSUL_TEST_SUMMARY;

export default defineConfig({
  // The build defines it for the web UI's on-demand script.
  define: { PROCONSUL_UI_VERSION: '"test"' },
  test: {
    // Longer than the `eventually` timeout. These limits catch hangs; slowness never fails a test.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 120_000 } },
    // One more than the cores, because some tests wait. Each worker compiles and optimizes the code again.
    maxWorkers: Math.min(4, availableParallelism() + 1),
    sequence: { sequencer: LongestFirst },
    ...(summaryFolder !== undefined && { reporters: ['default', runSummary(summaryFolder)] }),
    tags: [
      {
        name: 'long',
        description: 'Simulates, fuzzes or fills memory for long; not in `npm test`.',
      },
    ],
    projects: [
      { extends: true, test: { name: 'smoke', include: SMOKE, ...withProcesses } },
      {
        extends: true,
        test: { name: 'e2e', include: E2E, exclude: [...SMOKE, ...ACCEPTANCE, ...COMPUTE], ...withProcesses },
      },
      {
        extends: true,
        test: {
          name: 'acceptance',
          include: ACCEPTANCE,
          exclude: [...FAULTS, ...COMPUTE],
          ...withInstallations,
        },
      },
      {
        extends: true,
        test: {
          name: 'compute',
          include: COMPUTE,
          execArgv: SIMULATION_FLAGS,
          globalSetup,
          setupFiles: 'test/setup.ts',
          testTimeout: 3_600_000,
          hookTimeout: 3_600_000,
        },
      },
      {
        extends: true,
        test: {
          name: 'faults',
          include: FAULTS,
          // `broken-links` occupies one of them, and mostly waits for timers.
          maxWorkers: 2,
          sequence: { groupOrder: 1 },
          ...withInstallations,
        },
      },
      {
        extends: true,
        test: {
          name: 'unit',
          include: ['{gateway,node,shared,bench,test}/**/*.test.ts'],
          exclude: [...E2E, ...ACCEPTANCE, ...COMPUTE, ...TRANSFORMED, ...ISOLATED],
          experimental: { viteModuleRunner: false, nodeLoader: false },
          // Starting a process takes longer than running most test files.
          isolate: false,
          execArgv: SIMULATION_FLAGS,
        },
      },
      { extends: true, test: { name: 'unit-vite', include: TRANSFORMED, isolate: false } },
      { extends: true, test: { name: 'unit-isolated', include: ISOLATED } },
    ],
  },
});
