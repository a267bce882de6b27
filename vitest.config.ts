import { availableParallelism } from 'node:os';
import { configDefaults, defineConfig, type TestProjectConfiguration } from 'vitest/config';
import { BaseSequencer, type ProjectConfig, type TestSpecification } from 'vitest/node';
import { runSummary } from './test/run-summary.ts';
import { skipSummary } from './test/skip-summary.ts';
import { PROJECTS, type Project, testFiles } from './test/suites.ts';
import { TIER } from './test/tier.ts';
import { SIMULATION_FLAGS } from './test/tuning.ts';

const files = testFiles(TIER);

function project(name: Project, options: ProjectConfig = {}): TestProjectConfiguration {
  const include = files.filter((file) => file.project === name).map(({ path }) => path);
  return { extends: true, test: { name, include, ...options } };
}

class LongestFirst extends BaseSequencer {
  override async sort(specifications: TestSpecification[]): Promise<TestSpecification[]> {
    const longest = files.filter(({ tags }) => tags.includes('starts-first'));
    const isLong = ({ moduleId }: TestSpecification) => longest.some(({ path }) => moduleId.endsWith(path));
    return (await super.sort(specifications)).sort((a, b) => Number(isLong(b)) - Number(isLong(a)));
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
// CI runs computations at the lowest priority, where they can take fifty times as long.
const LOW_PRIORITY_TIMEOUT_MS = 3_600_000;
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
    reporters: [
      ...configDefaults.reporters,
      skipSummary(),
      ...(summaryFolder === undefined ? [] : [runSummary(summaryFolder)]),
    ],
    coverage: {
      include: ['{gateway,node,shared}/**/*.{ts,tsx}'],
      exclude: ['**/testing/**', '**/*.test.*', '**/*.d.ts'],
      reporter: ['text-summary', 'html', 'json'],
    },
    tags: [
      {
        name: 'long',
        description: 'Simulates, fuzzes or fills memory for long; not in `npm test`.',
        timeout: LOW_PRIORITY_TIMEOUT_MS,
      },
      { name: 'default-tier', description: 'Adds an acceptance file to the default tier of `.ci/run`.' },
      { name: 'nightly', description: 'Removes a file from that tier.' },
      { name: 'starts-first', description: 'Would otherwise run alone at the end of its suite.' },
      ...PROJECTS.map((name) => ({ name, description: `Moves a file to the ${name} project.` })),
    ],
    projects: [
      // The part of `npm test` that spawns processes.
      project('smoke', withProcesses),
      project('e2e', withProcesses),
      project('acceptance', withInstallations),
      // These only compute, build or install. They measure no time, so CI runs them at a low priority.
      project('compute', {
        ...withInstallations,
        execArgv: SIMULATION_FLAGS,
        testTimeout: LOW_PRIORITY_TIMEOUT_MS,
        hookTimeout: LOW_PRIORITY_TIMEOUT_MS,
      }),
      // These allow no failed request, and therefore run apart from all other tests.
      project('faults', { ...withInstallations, maxWorkers: 2, sequence: { groupOrder: 1 } }),
      // These allow none either, and a Kubernetes node with its pods needs two cores to itself.
      project('kubernetes', { ...withInstallations, sequence: { groupOrder: 2 } }),
      project('unit', {
        experimental: { viteModuleRunner: false, nodeLoader: false },
        // Starting a process takes longer than running most test files.
        isolate: false,
        execArgv: SIMULATION_FLAGS,
      }),
      // These need Vite's module runner, for JSX or to reload modules. Node runs the others faster by itself.
      project('unit-vite', { isolate: false }),
      // These limit the process's `ledger`, in which other files leave the requests of abandoned simulations.
      project('unit-isolated'),
    ],
  },
});
