import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { relative, resolve } from 'node:path';
import { build, defineConfig, type Options } from 'tsup';
import { NOTICES_FILE } from './node/cli/license-notices.ts';
import { collectNotices, formatNotices, type Notices, type Plugin } from './packaging/notices.ts';
import { sourceDateSeconds } from './packaging/source-date.ts';
import { UI_FILE_TYPES } from './shared/http/ui-bundle.ts';
import { REQUIREMENTS } from './shared/model/api/requirements.ts';

mkdirSync('dist', { recursive: true });
const notices: Notices = new Map();
/** The builds run concurrently, so each one rewrites the file. */
const noticesPlugin = collectNotices(notices, () =>
  writeFileSync(`dist/${NOTICES_FILE}`, formatNotices(notices)),
);
/** The declarations that this table derives from would bring along every schema. */
const requirementsPlugin: Plugin = {
  name: 'evaluate-requirements',
  setup: ({ onLoad }) =>
    onLoad({ filter: /api[\\/]requirements\.ts$/ }, () => ({
      contents: `export const REQUIREMENTS = ${JSON.stringify(REQUIREMENTS)};`,
    })),
};

/** tsup bundles only development dependencies by itself. These are listed as dependencies so that audits see them. */
const ALWAYS_BUNDLED = ['@exodus/bytes', 'eventsource-parser', 'ioredis-mock', 'tinyqueue'];
const shared = {
  format: 'esm',
  target: 'node22',
  sourcemap: true,
  splitting: false,
  dts: false,
  clean: false,
  // Some built-in modules can be imported only with the `node:` prefix.
  removeNodeProtocol: false,
  noExternal: ALWAYS_BUNDLED,
  esbuildPlugins: [noticesPlugin],
} satisfies Options;

const ui = {
  ...shared,
  config: false,
  silent: true,
  outDir: 'dist/ui',
  platform: 'browser',
  target: 'es2022',
  noExternal: [/.*/],
  minify: true,
  sourcemap: false,
} satisfies Options;
/** The description that a schema constructor takes as its first argument. */
const SCHEMA_DESCRIPTION = /\b(bool|duration|durationText|int|struct|text)\(\s*(?:'[^'\\\n]*'|"[^"\\\n]*")/g;
// The web UI is built first, because the gateway library and the worker embed it.
await build({
  ...ui,
  entry: {
    start: 'gateway/ui/app.tsx',
    'on-demand': 'gateway/ui/on-demand-pages.ts',
    app: 'gateway/ui/app.css',
  },
  publicDir: 'gateway/ui/static',
  define: { PROCONSUL_UI_VERSION: JSON.stringify(JSON.parse(readFileSync('package.json', 'utf8')).version) },
  // Both scripts contain the application, so all of it becomes their shared chunk, `app.js`. A page then starts with one
  // script, and cannot get halves of two releases from a load balancer.
  splitting: true,
  esbuildOptions(options) {
    options.chunkNames = 'app';
  },
  // The import page loads the file readers and the planner on demand.
  noExternal: [/^[^.]/],
  esbuildPlugins: [
    noticesPlugin,
    {
      name: 'share-application',
      setup: ({ onLoad }) =>
        onLoad({ filter: /on-demand-pages\.ts$/ }, ({ path }) => ({
          contents: `import './app.tsx';\n${readFileSync(path, 'utf8')}`,
          loader: 'ts',
        })),
    },
    {
      name: 'separate-readers',
      setup: ({ onResolve }) =>
        onResolve({ filter: /apply\/preview\.ts$/ }, () => ({ path: './readers.js', external: true })),
    },
    requirementsPlugin,
    {
      // Only the API reference shows these descriptions, which would add 2 kB to the compressed bundle.
      name: 'drop-schema-descriptions',
      setup: ({ onLoad }) =>
        onLoad({ filter: /shared[\\/]model[\\/](catalog|definitions)\.ts$/ }, ({ path }) => ({
          contents: readFileSync(path, 'utf8').replace(SCHEMA_DESCRIPTION, "$1(''"),
          loader: 'ts',
        })),
    },
  ],
});
await rm('dist/ui/start.js');
await build({ ...ui, entry: { readers: 'shared/apply/preview.ts' } });
const uiFiles = Object.keys(UI_FILE_TYPES).map((name) => [name, readFileSync(`dist/ui/${name}`, 'utf8')]);
const embeddedUi = { PROCONSUL_UI: JSON.stringify(Object.fromEntries(uiFiles)) };

/** V8 keeps a module's source in memory, at two bytes per character if a comment is not ASCII. Names are kept. */
const program = {
  ...shared,
  platform: 'node',
  // Each command and feature loads only what it needs.
  splitting: true,
  minifyWhitespace: true,
  esbuildOptions(options) {
    options.lineLimit = 200;
  },
} satisfies Options;
/** Libraries that are bundled into the programs, because resolving their files takes longer than running them. */
const AGENT_LIBRARIES = [
  ...ALWAYS_BUNDLED,
  '@noble/hashes',
  '@peculiar/asn1-schema',
  '@peculiar/asn1-x509',
  '@peculiar/utils',
  'asn1js',
  'jose',
  'lru-cache',
];
const GATEWAY_LIBRARIES = [
  ...ALWAYS_BUNDLED,
  '@hono/node-server',
  '@noble/hashes',
  'hono',
  /^ioredis\/built/,
  'lru-cache',
  'undici',
];
/** Bundling msgpackr costs its native addon. launch/code-cache.ts defers @noble/hashes. */
const TEST_AGENT_LIBRARIES = [...AGENT_LIBRARIES.filter((name) => name !== '@noble/hashes'), 'msgpackr'];
const agentAndCli = {
  ...program,
  outDir: 'dist/node',
  noExternal: AGENT_LIBRARIES,
  esbuildPlugins: [noticesPlugin, requirementsPlugin],
  env: { PROCONSUL_BUILD_DATE: `${new Date(sourceDateSeconds() * 1000).toISOString().slice(0, 19)}Z` },
};
/** What most commands need, relative to `node/`. */
const IMPORT_CLI_CORE = [
  'cli/root',
  'cli/run-process',
  'cli/client-command',
  'cli/data-argument',
  'cli-runtime/table',
]
  .map((name) => `import './${name}.ts';`)
  .join('');
/**
 * esbuild makes a chunk for each set of entry points that share a module, so a short command would load 24 files. If `main` and
 * every target of `import()` depend on the whole core, it becomes one chunk.
 */
const cliCorePlugin: Plugin = {
  name: 'share-cli-core',
  setup({ onLoad, onResolve }) {
    const namespace = 'with-core';
    onLoad({ filter: /node[\\/]main\.ts$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8') + IMPORT_CLI_CORE,
      loader: 'ts',
    }));
    onResolve({ filter: /\.ts$/ }, ({ kind, path, resolveDir }) =>
      kind === 'dynamic-import'
        ? { path: relative('node', resolve(resolveDir, path)), namespace }
        : undefined,
    );
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `${IMPORT_CLI_CORE}export * from ${JSON.stringify(`./${path}`)};`,
      resolveDir: resolve('node'),
    }));
  },
};
/** Importing a built-in module evaluates all of its lazy exports, which for these loads 20 more modules. */
const lazyBuiltinsPlugin: Plugin = {
  name: 'lazy-builtins',
  setup({ onLoad, onResolve }) {
    const namespace = 'builtin';
    onResolve({ filter: /^node:(buffer|fs|stream)$/ }, ({ path }) => ({ path, namespace }));
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule('${path}');`,
    }));
  },
};
for (const dir of [agentAndCli.outDir, 'dist/gateway-library'])
  await rm(dir, { recursive: true, force: true });

export default defineConfig([
  // Built with the other commands, the agent would be split into 80 chunks, and resolving them dominates its startup.
  { ...agentAndCli, entry: ['node/cli/commands/agent-command.ts'] },
  {
    ...agentAndCli,
    entry: { main: 'node/main.ts' },
    esbuildPlugins: [
      ...agentAndCli.esbuildPlugins,
      {
        name: 'separate-agent',
        setup: ({ onResolve }) =>
          onResolve({ filter: /agent-command\.ts$/ }, () => ({ path: './agent-command.js', external: true })),
      },
      cliCorePlugin,
      lazyBuiltinsPlugin,
    ],
  },
  {
    ...program,
    entry: { server: 'gateway/adapters/node/server.ts' },
    outDir: 'dist/gateway',
    clean: ['!worker.js*'],
    noExternal: GATEWAY_LIBRARIES,
    esbuildPlugins: [
      noticesPlugin,
      {
        // The embedded store runs no Lua scripts, and each process would load the interpreter.
        name: 'without-lua',
        setup: ({ onLoad }) =>
          onLoad({ filter: /node_modules[\\/]fengari(-interop)?[\\/]/ }, () => ({
            contents: 'module.exports = {};',
          })),
      },
      {
        name: 'undici-dispatchers',
        setup: ({ onResolve }) =>
          onResolve({ filter: /^undici$/ }, () => ({ path: resolve('packaging/undici-dispatchers.mjs') })),
      },
    ],
    // undici and ioredis-mock are CommonJS, and require only built-in modules.
    banner: { js: '#!/usr/bin/env node\nconst require = process.getBuiltinModule;' },
  },
  {
    ...shared,
    entry: { worker: 'gateway/adapters/workers/worker.ts' },
    outDir: 'dist/gateway',
    platform: 'browser',
    target: 'es2022',
    noExternal: [/.*/],
    define: embeddedUi,
  },
  {
    ...shared,
    // `proconsul/gateway`; its declarations come from tsconfig.gateway.json.
    entry: { index: 'gateway/index.ts', node: 'gateway/adapters/node/index.ts' },
    outDir: 'dist/gateway-library',
    platform: 'node',
    splitting: true,
    sourcemap: false,
    define: embeddedUi,
  },
  {
    ...shared,
    // `proconsul/gateway` for `require`. It loads the same build of Hono 4 as a CommonJS application.
    entry: { node: 'gateway/adapters/node/index.ts' },
    outDir: 'dist/gateway-library/cjs',
    platform: 'node',
    format: 'cjs',
    sourcemap: false,
    // @noble/hashes is published only as ES modules.
    noExternal: [...ALWAYS_BUNDLED, '@noble/hashes'],
    define: embeddedUi,
    onSuccess: () => writeFile('dist/gateway-library/cjs/package.json', '{ "type": "commonjs" }\n'),
  },
  {
    ...shared,
    // `proconsul/client`; its declarations come from tsconfig.client.json.
    entry: { index: 'shared/client/client.ts' },
    outDir: 'dist/client',
    platform: 'neutral',
    target: 'es2022',
    format: ['esm', 'cjs'],
    // TypeScript lets both module systems import CommonJS declarations, but only ES modules import ES ones.
    async onSuccess() {
      await mkdir('dist/client/types', { recursive: true });
      await writeFile('dist/client/types/package.json', '{ "type": "commonjs" }\n');
    },
  },
  {
    ...shared,
    // `proconsul/testing`; it imports the built client, so that both have the same `RequestError`.
    entry: { testing: 'launch/start-server.ts' },
    outDir: 'dist',
    platform: 'node',
    format: ['esm', 'cjs'],
    shims: true,
    sourcemap: false,
    external: ['proconsul/client'],
  },
  {
    ...shared,
    entry: ['launch/tethered-main.ts'],
    outDir: 'dist',
    platform: 'node',
    format: 'cjs',
    sourcemap: false,
  },
  {
    ...agentAndCli,
    // The agent of `proconsul/testing`: one script without `import()`, as launch/code-cache.ts requires.
    entry: { bundle: 'node/cli/agent-main.ts' },
    format: 'cjs',
    splitting: false,
    minifyIdentifiers: true,
    minifySyntax: true,
    shims: true,
    sourcemap: false,
    noExternal: TEST_AGENT_LIBRARIES,
    external: ['msgpackr-extract'],
    define: { 'process.env.MSGPACKR_NATIVE_ACCELERATION_DISABLED': '"true"' },
    esbuildOptions(options) {
      program.esbuildOptions(options);
      options.supported = { 'dynamic-import': false };
    },
  },
]);
