/** Starts the gateway from the packed package, outside the checkout, on each runtime that it supports. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build } from 'tsup';
import { type LocalProcess, startProcess } from '../../launch/process.ts';
import manifest from '../../package.json' with { type: 'json' };

const ROOT = join(import.meta.dirname, '../..');
export const WORKERD = join(ROOT, 'node_modules/.bin/workerd');

export interface Deployment {
  /** A project with the package installed. */
  readonly project: string;
  readonly port: number;
  /** Several are separated by commas. */
  readonly agentUrl: string;
  /** On workerd, the simulated edge uses the files in `GATEWAY_NODES_CA`, `_CERT` and `_KEY`. */
  readonly settings: Readonly<Record<string, string>>;
}

export interface Runtime {
  readonly name: string;
  readonly prefix: string;
  /** The spellings of a dot segment that reach the app unresolved. */
  readonly dotSegments?: readonly string[];
  start(deployment: Deployment): LocalProcess | Promise<LocalProcess>;
}

export const STANDALONE: Runtime = {
  name: 'Node, standalone',
  prefix: '',
  dotSegments: ['.', '..', '%2e%2e'],
  start: ({ project, port, agentUrl, settings }) =>
    startProcess({
      name: 'gateway',
      args: [
        join(project, 'node_modules/proconsul/dist/gateway/server.js'),
        `-nodes=${agentUrl}`,
        `-listen=127.0.0.1:${port}`,
      ],
      env: settings,
    }),
};

export const FOUR_PROCESSES: Runtime = {
  ...STANDALONE,
  name: 'Node, standalone, four processes',
  start: (deployment) =>
    STANDALONE.start({ ...deployment, settings: { ...deployment.settings, GATEWAY_PROCESSES: '4' } }),
};

export const WORKER: Runtime = {
  name: 'workerd, proconsul/worker',
  prefix: '',
  start: (deployment) => startWorkerd(deployment, "export { default } from 'proconsul/worker';"),
};

export const RUNTIMES: readonly Runtime[] = [
  STANDALONE,
  {
    name: 'Node, mounted',
    prefix: '/registry',
    // @hono/node-server refuses the escaped one.
    dotSegments: ['.', '..'],
    start: (deployment) =>
      startScript(
        deployment,
        [process.execPath],
        "(await import('@hono/node-server')).serve({ ...listen, fetch: app.fetch })",
      ),
  },
  WORKER,
  {
    name: 'workerd, mounted',
    prefix: '/registry',
    // Over plain HTTP the agent's advertised IP address would be a candidate.
    start: (deployment) =>
      startWorkerd(deployment, `${hostApp('http://agent.test', deployment)} export default app;`),
  },
  {
    name: 'Bun, mounted',
    prefix: '/registry',
    start: (deployment) =>
      startScript(
        deployment,
        [join(ROOT, '.cache/conda/bun/bin/bun'), '--no-install'],
        'Bun.serve({ ...listen, idleTimeout: 0, fetch: app.fetch })',
      ),
  },
  {
    name: 'Deno, mounted',
    prefix: '/registry',
    start: (deployment) =>
      startScript(
        deployment,
        [join(ROOT, '.cache/conda/deno/bin/deno'), 'run', '--allow-net=127.0.0.1'],
        'Deno.serve(listen, app.fetch)',
      ),
  },
];

/** Unpacks the output of `npm pack` into `project`, and links only the declared dependencies. */
export function installPackage(project: string): void {
  const target = join(project, 'node_modules/proconsul');
  mkdirSync(target, { recursive: true });
  execFileSync('npm', ['pack', '--ignore-scripts', '--silent', '--pack-destination', project], { cwd: ROOT });
  execFileSync('tar', [
    '-xzf',
    join(project, `proconsul-${manifest.version}.tgz`),
    '--strip-components=1',
    '-C',
    target,
  ]);
  for (const name of Object.keys(manifest.dependencies)) {
    const link = join(project, 'node_modules', name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules', name), link);
  }
  writeFileSync(
    join(project, 'package.json'),
    JSON.stringify({ type: 'module', dependencies: { hono: '*', proconsul: '*' } }),
  );
}

/** The source of an application that mounts the gateway behind its own middleware. */
export function hostApp(agentUrl: string, { settings }: Pick<Deployment, 'settings'>): string {
  return `import { Hono } from 'hono';
import { etag } from 'hono/etag';
import { createGateway } from 'proconsul/gateway';
const gateway = createGateway(${JSON.stringify({ nodes: agentUrl.split(','), settings })});
const app = new Hono();
app.use('/registry/*', etag(), async (c, next) => {
  await next();
  c.header('X-Host-App', 'seen');
});
app.route('/registry', gateway.app);
`;
}

function startScript(
  deployment: Deployment,
  [program = '', ...args]: readonly string[],
  serve: string,
): LocalProcess {
  const { project, port, agentUrl } = deployment;
  const script = join(project, `app-${port}.js`);
  writeFileSync(
    script,
    `${hostApp(agentUrl, deployment)}const listen = { hostname: '127.0.0.1', port: ${port} };\n${serve};`,
  );
  const env = { DENO_NO_UPDATE_CHECK: '1', DENO_DIR: join(project, 'deno'), DO_NOT_TRACK: '1' };
  return startProcess({ name: 'app', program, args: [...args, script], env });
}

/**
 * Refuses IP addresses as Cloudflare does, and delays pool lookups so that clients can disconnect during them. Only it knows
 * the names `agent.test`, `agent1.test` and so on. Like a tunnel, it responds with 502 for an agent that is down.
 */
const EDGE = `export default {
  async fetch(request, agents) {
    const { hostname, pathname } = new URL(request.url);
    const agent = agents[/^(agent\\d*)\\.test$/.exec(hostname)?.[1]];
    if (agent === undefined) return new Response('error code: 1003', { status: 403 });
    if (pathname.endsWith('/pool')) await scheduler.wait(20);
    return agent.fetch(request).catch(() => new Response('error code: 502', { status: 502 }));
  },
};`;

async function startWorkerd(
  { project, port, agentUrl, settings }: Deployment,
  source: string,
): Promise<LocalProcess> {
  const folder = join(project, `worker-${port}`);
  await bundleWorker(folder, source);
  const agents = agentUrl.split(',').map((url, i) => ({ name: `agent${i || ''}`, url: new URL(url) }));
  const GATEWAY_NODES = agents.map(({ name }) => `https://${name}.test`).join(',');
  const bindings = Object.entries({ GATEWAY_NODES, ...settings })
    .filter(([name]) => !name.startsWith('GATEWAY_NODES_'))
    .map(([name, text]) => `(name = "${name}", text = "${text}")`);
  const tunnels = agents.map(
    ({ name, url }) =>
      `(name = "${name}", external = (address = "${url.host}", ${protocolOf(url, settings)}))`,
  );
  const compatibility = 'compatibilityDate = "2026-05-01", compatibilityFlags = ["enable_request_signal"]';
  writeFileSync(
    join(folder, 'config.capnp'),
    `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "gateway", worker = (${compatibility}, globalOutbound = "edge",
      modules = [(name = "main", esModule = embed "main.js")], bindings = [${bindings.join(', ')}])),
    (name = "edge", worker = (${compatibility},
      modules = [(name = "main", esModule = ${JSON.stringify(EDGE)})],
      bindings = [${agents.map(({ name }) => `(name = "${name}", service = "${name}")`).join(', ')}])),
    ${tunnels.join(', ')},
  ],
  sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "gateway")],
);`,
  );
  return startProcess({
    name: 'workerd',
    program: WORKERD,
    args: ['serve', join(folder, 'config.capnp')],
  });
}

function protocolOf({ protocol }: URL, settings: Deployment['settings']): string {
  if (protocol === 'http:') return 'http = ()';
  const pem = (file: string) => JSON.stringify(readFileSync(settings[`GATEWAY_NODES_${file}`] ?? '', 'utf8'));
  const keypair = settings.GATEWAY_NODES_KEY
    ? `, keypair = (privateKey = ${pem('KEY')}, certificateChain = ${pem('CERT')})`
    : '';
  return `https = (certificateHost = "localhost", tlsOptions = (trustedCertificates = [${pem('CA')}]${keypair}))`;
}

/** Creates `folder` and bundles the module into its `main.js`. */
export async function bundleWorker(folder: string, source: string): Promise<void> {
  mkdirSync(folder);
  writeFileSync(join(folder, 'entry.js'), source);
  await build({
    entry: { main: join(folder, 'entry.js') },
    outDir: folder,
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    noExternal: [/^(?!cloudflare:)/],
    external: ['cloudflare:workers'],
    config: false,
    silent: true,
    // Wrangler's export conditions.
    esbuildOptions: (options) =>
      void Object.assign(options, { conditions: ['workerd', 'worker', 'browser'] }),
  });
}
