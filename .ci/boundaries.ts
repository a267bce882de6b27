// Enforces the import rules, forbids import cycles and folders that import each other, keeps clocks, timers and
// randomness behind `Env`, and forbids fixed delays in tests. Exits 1 with one line per violation.

import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize, relative } from 'node:path';

const ROOT = join(import.meta.dirname, '..');

/** Allowed dependencies of each module. A file belongs to the longest key that is a prefix of its path. */
const MAY_IMPORT: Readonly<Record<string, readonly string[]>> = {
  shared: [],
  gateway: ['shared'],
  'node/lib': ['shared'],
  'node/acl': ['shared', 'node/lib'],
  'node/raft': ['shared', 'node/lib'],
  'node/gossip': ['shared', 'node/lib'],
  'node/state': ['shared', 'node/lib'],
  'node/definitions': ['shared'],
  'node/cache': ['shared', 'node/lib'],
  'node/rpc': ['shared', 'node/lib', 'node/acl', 'node/cache', 'node/tls'],
  'node/prepared-query': ['shared', 'node/rpc'],
  'node/config': ['shared', 'node/lib'],
  'node/tls': ['shared', 'node/lib', 'node/config'],
  'node/server': [
    'shared',
    'node/lib',
    'node/acl',
    'node/cache',
    'node/config',
    'node/definitions',
    'node/state',
    'node/raft',
    'node/gossip',
    'node/rpc',
    'node/tls',
  ],
  'node/http': [
    'shared',
    'node/lib',
    'node/acl',
    'node/cache',
    'node/config',
    'node/prepared-query',
    'node/rpc',
    'node/tls',
  ],
  'node/agent': [
    'shared',
    'node/lib',
    'node/acl',
    'node/cache',
    'node/config',
    'node/definitions',
    'node/http',
    'node/prepared-query',
    'node/server',
    'node/state',
    'node/raft',
    'node/gossip',
    'node/rpc',
    'node/tls',
  ],
  'node/cli-runtime': ['shared', 'node/lib', 'node/config'],
  'node/cli': [
    'shared',
    'node/lib',
    'node/acl',
    'node/config',
    'node/definitions',
    'node/agent',
    'node/tls',
    'node/cli-runtime',
    'node/migration',
    'node/kubernetes-sync',
  ],
  'node/migration': [
    'shared',
    'node/lib',
    'node/config',
    'node/definitions',
    'node/agent',
    'node/cli-runtime',
  ],
  'node/kubernetes-sync': ['shared', 'node/lib', 'node/agent', 'node/cli-runtime'],
  'node/main.ts': ['node/cli', 'shared'],
};
/** Folders that may import from any module. */
const SPANNING = ['test', 'bench', 'launch', 'packaging', '.ci'];

/** The only production code that may import the input formats and the planner. */
const APPLY = 'shared/apply/';
const APPLY_USERS = [
  'node/cli/commands/undo/',
  'shared/undo/describe.ts',
  'shared/undo/plan.ts',
  'shared/undo/restore.ts',
  APPLY,
  'node/cli/commands/apply/',
  'gateway/ui/',
];

/** Transitive imports of these files may use only Web APIs, as may `shared` outside `shared/node`. */
const RUNTIME_NEUTRAL_ROOTS = ['gateway/index.ts', 'gateway/adapters/workers/worker.ts'];

/**
 * Every folder and top-level file of `gateway/`, from the outside in. Each may import only from the rows below its
 * own. Tests and their helpers are exempt.
 */
const GATEWAY_LAYERS = [
  ['index.ts'],
  ['adapters'],
  ['app.ts', 'api.ts'],
  ['services.ts'],
  ['layers.ts', 'middleware', 'routes'],
  ['telemetry'],
  ['cache'],
  ['upstream'],
  ['setting-warnings.ts'],
  ['settings.ts', 'rate-limits.ts'],
  ['http', 'counters.ts', 'gauge.ts', 'rate-limiter.ts', 'setting-types.ts'],
];
/** The web UI runs in a browser, so it shares no code with the rest of the gateway. */
const WEB_UI = 'ui';

const TEST_CODE = /\.test\.tsx?$|(^|\/)(?:testing|testdata)(\/|\.tsx?)/;
const FORBIDDEN =
  /\b(?:Date\.now|Math\.random|performance\.now)\b|(?<![.\w])(?:setTimeout|setInterval)\(|new Date\(\)/;
/** Fixed delays, which make tests flaky on a busy machine. */
const WAITING =
  /(?<![.\w])set(?:Timeout|Interval)\(|\bwaitFor\(|\bsleep\(realEnv|\btimers\/promises\b|AbortSignal\.timeout/;
/** Exempt from the delay rule: the polling helpers, the timers of load generators, and programs that tests spawn. */
const MAY_WAIT = [
  'shared/testing/',
  'test/timing.ts',
  'test/e2e/cluster/lock-contender.ts',
  'test/fuzz/costly/turn-probe.ts',
  'test/acceptance/programs/instance-ids.ts',
];
/** Files that may use the real clock. */
const MAY_USE_CLOCK = ['shared/env.ts', 'tsup.config.ts'];

const problems: string[] = [];
const files = new Map([...sources(ROOT)].map((file) => [file, readFileSync(join(ROOT, file), 'utf8')]));
/** Relative imports of each file, including type imports. */
const importGraph = new Map([...files].map(([file, text]) => [file, localImportsOf(file, text)]));
const neutral = reachable(RUNTIME_NEUTRAL_ROOTS);
for (const [file, text] of files) {
  const isTest = TEST_CODE.test(file);
  if ((isTest || file.startsWith('test/')) && !MAY_WAIT.some((path) => file.startsWith(path)))
    forbid(file, text, WAITING, 'tests must wait with `eventually` (shared/testing)');
  if (!SPANNING.some((dir) => file.startsWith(`${dir}/`))) {
    checkImports(file, text, isTest);
    if (!isTest) checkGatewayLayer(file);
    if (!isTest) checkApplyUse(file);
    if (!isTest && !MAY_USE_CLOCK.includes(file))
      forbid(file, text, FORBIDDEN, 'time and randomness come from Env');
  }
  checkCycle(file);
}
checkSiblingFolders();
const lock: { packages: Record<string, { integrity?: string }> } = JSON.parse(
  readFileSync(join(ROOT, 'package-lock.json'), 'utf8'),
);
for (const [path, { integrity }] of Object.entries(lock.packages))
  if (path !== '' && integrity === undefined) problems.push(`package-lock.json: ${path} has no integrity`);
if (problems.length > 0) {
  for (const problem of problems) process.stderr.write(`${problem}\n`);
  process.exit(1);
}
process.stdout.write('module boundaries hold\n');

function checkImports(file: string, text: string, isTest: boolean): void {
  const from = moduleOf(file);
  if (from === undefined) return;
  for (const specifier of importsOf(text)) {
    if (specifier.startsWith('.')) {
      const target = normalize(join(dirname(file), specifier));
      if (target === 'package.json') continue;
      const to = moduleOf(target);
      const isAllowed = to === from || (to !== undefined && (MAY_IMPORT[from] ?? []).includes(to));
      if (!isAllowed && !(isTest && target.startsWith('node/') && from === 'node/server'))
        problems.push(`${file}: ${from} may not import ${target}`);
    } else if (
      specifier.startsWith('node:') &&
      !isTest &&
      (neutral.has(file) || /^shared\/(?!node\/)/.test(file))
    ) {
      problems.push(`${file}: runtime-neutral code may not import ${specifier}`);
    }
  }
}

function checkApplyUse(file: string): void {
  if (APPLY_USERS.some((dir) => file.startsWith(dir))) return;
  for (const target of importGraph.get(file) ?? [])
    if (target.startsWith(APPLY))
      problems.push(`${file}: only apply, undo and the web UI may import ${target}`);
}

function checkGatewayLayer(file: string): void {
  const from = gatewayEntryOf(file);
  if (from === undefined) return;
  if (from !== WEB_UI && Number.isNaN(layerOf(from))) problems.push(`${file}: add ${from} to GATEWAY_LAYERS`);
  for (const target of importGraph.get(file) ?? []) {
    const to: string = gatewayEntryOf(target) ?? from;
    if (to !== from && !(layerOf(to) > layerOf(from)))
      problems.push(`${file} may not import ${target}, which is not in a layer below it`);
  }
}

/** The folder or top-level file of `gateway/` that contains the path. */
function gatewayEntryOf(path: string): string | undefined {
  return /^gateway\/([^/]+)/.exec(path)?.[1];
}

/** NaN outside the layers, so that every comparison is false. */
function layerOf(entry: string): number {
  const index = GATEWAY_LAYERS.findIndex((layer) => layer.includes(entry));
  return index === -1 ? Number.NaN : index;
}

function checkCycle(file: string): void {
  for (const imported of importGraph.get(file) ?? [])
    if (reachable([imported]).has(file)) problems.push(`${file} and ${imported} form an import cycle`);
}

/** Of two folders with the same parent, only one may import the other. Subfolders and type imports count. */
function checkSiblingFolders(): void {
  /** The first import in each direction. */
  const examples = new Map<string, string>();
  for (const [file, targets] of importGraph) {
    if (moduleOf(file) === undefined || TEST_CODE.test(file)) continue;
    for (const target of targets) {
      const [from, to] = [outermostFolderWithout(file, target), outermostFolderWithout(target, file)];
      if (from === undefined || to === undefined || examples.has(`${from} ${to}`)) continue;
      const example = `${file} imports ${target}`;
      examples.set(`${from} ${to}`, example);
      const reverse = examples.get(`${to} ${from}`);
      if (reverse !== undefined) problems.push(`${from} and ${to} import each other: ${example}, ${reverse}`);
    }
  }
}

/** The outermost folder that contains `file` but not `other`. */
function outermostFolderWithout(file: string, other: string): string | undefined {
  const folders = [...file.matchAll(/\//g)].map(({ index }) => file.slice(0, index));
  return folders.find((folder) => !other.startsWith(`${folder}/`));
}

/** Returns the roots and their transitive imports. */
function reachable(roots: readonly string[]): Set<string> {
  const seen = new Set<string>();
  const pending = [...roots];
  for (let file = pending.pop(); file !== undefined; file = pending.pop()) {
    const next = importGraph.get(file);
    if (next === undefined || seen.has(file)) continue;
    seen.add(file);
    pending.push(...next);
  }
  return seen;
}

function localImportsOf(file: string, text: string): string[] {
  return importsOf(text)
    .filter((specifier) => specifier.startsWith('.'))
    .map((specifier) => normalize(join(dirname(file), specifier)));
}

function forbid(file: string, text: string, pattern: RegExp, rule: string): void {
  text.split('\n').forEach((line, i) => {
    const code = line.replace(/^\s*(?:\*|\/\/|\/\*).*$/, '').replace(/\/\/ .*$/, '');
    if (pattern.test(code)) problems.push(`${file}:${i + 1}: ${rule}: ${line.trim()}`);
  });
}

function moduleOf(path: string): string | undefined {
  return Object.keys(MAY_IMPORT)
    .filter((name) => path === name || path.startsWith(`${name}/`))
    .sort((a, b) => b.length - a.length)[0];
}

function importsOf(text: string): string[] {
  return [
    ...text.matchAll(
      /^\s*(?:import|export)\b[^'"]*?\bfrom\s+['"]([^'"]+)['"]|^\s*import\s+['"]([^'"]+)['"]|\bimport\(\s*['"]([^'"]+)['"]\s*\)/gm,
    ),
  ].map((match) => match[1] ?? match[2] ?? match[3] ?? '');
}

function* sources(dir: string): Generator<string> {
  for (const entry of readdirSync(dir, { withFileTypes: true })) {
    if (['node_modules', 'dist', '.git', '.cache'].includes(entry.name)) continue;
    const path = join(dir, entry.name);
    if (entry.isDirectory()) yield* sources(path);
    else if (/\.tsx?$/.test(entry.name)) yield relative(ROOT, path);
  }
}
