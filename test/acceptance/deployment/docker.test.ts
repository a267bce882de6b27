/**
 * Builds the image from a clone of the last commit with Git for Windows' line endings and umask 077, and runs the documented
 * containers on a private Docker daemon and network. To avoid needing a registry, all other images are replaced by Debian with the
 * host's Node and npm, Prometheus and Redis.
 *
 * @module-tag starts-first
 * @module-tag default-tier
 */

import { execFile, execFileSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer, get, type Server } from 'node:http';
import { connect } from 'node:net';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import manifest from '../../../package.json' with { type: 'json' };
import { cached, debianRoot } from '../../cache.ts';
import { Network } from '../../chaos/network.ts';
import { verifyShellClients } from '../../doctor-rule/shell.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { DOCKER_PLUGINS, DockerDaemon } from '../../e2e/docker-daemon.ts';
import { patternOf, withoutSpace } from '../../e2e/documented-commands.ts';
import { canUseNamespaces, findConsul, hasTool } from '../../e2e/tools.ts';
import { TIER } from '../../tier.ts';
import { startReader } from '../consul/gateway/guide.ts';
import * as steps from './compose-steps.ts';
import * as guide from './guide.ts';

const ROOT = join(import.meta.dirname, '../../..');
const CERTIFICATES = '/etc/ssl/certs/ca-certificates.crt';
/** The host's address as seen from the containers. */
const HOST_ADDRESS = '10.254.78.1';
const PROXY_PORT = 18_128;
const PROXY = `http://${HOST_ADDRESS}:${PROXY_PORT}`;
const BUILD_ARGS = { BASE_IMAGE: 'stand-in', http_proxy: PROXY, https_proxy: PROXY };

/** The upgrade builds two images, one with its own dependencies, while other tests share the cores. */
const UPGRADE_TIMEOUT_MS = 2_700_000;

const PROGRAMS = {
  prometheus: join(ROOT, '.cache/programs/prometheus'),
  promtool: join(ROOT, '.cache/programs/promtool'),
};
const EXPORTER = 'prometheus-node-exporter';
const EXPORTER_FLAGS = ['--collector.disable-defaults', '--collector.loadavg'];

const canRun =
  process.platform === 'linux' &&
  canUseNamespaces() &&
  [
    'dockerd',
    'docker',
    `${DOCKER_PLUGINS}/docker-compose`,
    ...Object.values(PROGRAMS),
    'openssl',
    'iptables',
    'mmdebstrap',
    EXPORTER,
    'dig',
    'curl',
    'jq',
  ].every(hasTool);

describe.runIf(canRun)('Docker', () => {
  const folder = temporaryFolder();
  const run = promisify(execFile);
  const clone = join(folder.path, 'proconsul');
  const COMPOSE_FILE = `${clone}/docker-compose.yml:${folder.path}/stand-ins.yml`;
  const daemon = new DockerDaemon(folder.path, { COMPOSE_FILE });
  const { docker, env } = daemon;
  const shell = async (script: string) => {
    const inside = ['netns', 'exec', network.hub, 'sh', '-ec', steps.FUNCTIONS + script];
    // Docker 20.10 can miscount the endpoints of containers that start at once, and then refuses to remove their network
    // (https://github.com/moby/moby/issues/42119). Running containers therefore use a network that `down` leaves alone.
    const withNetwork = {
      ...env,
      OTHER: network.namespaceOf(0),
      COMPOSE_FILE: `${COMPOSE_FILE}:${folder.path}/network.yml`,
    };
    return (await run('ip', inside, { env: withNetwork, cwd: clone, maxBuffer: 2 ** 26 })).stdout;
  };
  let network: Network;
  let proxy: Server;

  beforeAll(async () => {
    network = Network.create(1);
    const ip = (args: string) => execFileSync('ip', args.split(' '));
    const link = `pc-out${process.pid}`;
    ip(`link add ${link} type veth peer name out netns ${network.hub}`);
    ip(`address add ${HOST_ADDRESS}/30 dev ${link}`);
    ip(`link set ${link} up`);
    ip(`-n ${network.hub} address add 10.254.78.2/30 dev out`);
    ip(`-n ${network.hub} link set out up`);
    ip(`-n ${network.hub} address add 192.0.2.1/24 dev eth0`);
    ip(`-n ${network.namespaceOf(0)} address add 192.0.2.2/24 dev eth0`);
    mkdirSync(join(folder.path, 'other'));
    proxy = await startProxy();
    await run('sh', [
      '-c',
      'umask 077 && git clone --quiet --config=core.autocrlf=true "$0" "$1"',
      ROOT,
      clone,
    ]);
    const services = {
      init: { build: { args: BUILD_ARGS } },
      prometheus: {
        image: 'stand-in',
        entrypoint: ['prometheus'],
        volumes: Object.entries(PROGRAMS).map(([name, path]) => `${path}:/usr/local/bin/${name}:ro`),
      },
      redis: { image: 'stand-in', entrypoint: ['redis-server', '--protected-mode', 'no'] },
    };
    writeFileSync(join(folder.path, 'stand-ins.yml'), JSON.stringify({ services }));
    writeFileSync(join(folder.path, 'network.yml'), 'networks: { pool: { external: true } }');
    // The build is stubbed out, because it would replace the files that other tests are running.
    const scripts = { build: 'true', bench: `${manifest.scripts.bench} --seconds 0.05 --connections 2` };
    writeFileSync(join(folder.path, 'package.json'), JSON.stringify({ scripts }));
    writeFileSync(join(folder.path, '.npmrc'), 'update-notifier=false');
    for (const name of ['bench', 'node_modules']) symlinkSync(join(ROOT, name), join(folder.path, name));
    await restoreCachedImages();
    await daemon.start(network.hub);
    await docker('network', 'create', 'pool');
  });

  afterEach(() => verifyShellClients(clone));

  afterAll(async () => {
    await docker('compose', '--profile=*', 'kill').catch(() => undefined);
    await daemon.stop();
    proxy?.close();
    network?.[Symbol.dispose]();
    folder.remove();
  });

  /**
   * Restores the base image and the stages that install dependencies, none of which contains the sources. It copies the
   * daemon's files, because the builder would not use images from `docker load` as its cache.
   */
  async function restoreCachedImages(): Promise<void> {
    const debian = await debianRoot(
      '--variant=apt',
      '--dpkgopt=force-unsafe-io',
      '--include=libatomic1,redis-server',
    );
    const tar = (...args: string[]) =>
      run('tar', ['--xattrs', '--xattrs-include=*', `--directory=${folder.path}`, ...args]);
    const npm = join(realpathSync(execFileSync('which', ['npm'], { encoding: 'utf8' }).trim()), '../..');
    const certificates = existsSync(CERTIFICATES) ? [CERTIFICATES] : [];
    const files = [
      ...['Dockerfile', 'package.json', 'package-lock.json'].map((name) => join(clone, name)),
      join(npm, 'package.json'),
      ...certificates,
    ];
    const inputs = [
      basename(dirname(debian)),
      process.version,
      files.map((path) => readFileSync(path, 'utf8')),
    ];
    const entry = await cached('docker', inputs, async (draft) => {
      await daemon.start(network.hub);
      const base = join(folder.path, 'base');
      mkdirSync(base);
      await run('tar', ['--extract', `--file=${debian}`, `--directory=${base}`]);
      const put = (from: string, to: string) => cpSync(from, join(base, to), { recursive: true });
      put(process.execPath, 'usr/local/bin/node');
      put(npm, 'usr/local/npm');
      symlinkSync('../npm/bin/npm-cli.js', join(base, 'usr/local/bin/npm'));
      for (const path of certificates) put(path, path);
      await run('tar', ['--create', `--file=${base}.tar`, `--directory=${base}`, '.']);
      await docker('import', `--change=ENV NODE_EXTRA_CA_CERTS=${CERTIFICATES}`, `${base}.tar`, 'stand-in');
      // Compose's checksums of the copied files differ from those of `docker build`.
      const stage = { image: 'runtime', build: { context: clone, args: BUILD_ARGS, target: 'runtime' } };
      writeFileSync(join(folder.path, 'stage.yml'), JSON.stringify({ services: { stage } }));
      await docker('compose', `--file=${folder.path}/stage.yml`, '--project-name=stage', 'build');
      await daemon.stop();
      await tar('--create', `--file=${draft}/data.tar`, '--remove-files', 'data');
    });
    await tar('--extract', `--file=${entry}/data.tar`);
  }

  test('builds the image once, without installing the unchanged dependencies again', async () => {
    const { services } = JSON.parse((await docker('compose', 'config', '--format=json')).stdout);
    expect(Object.keys(services).filter((name) => 'build' in services[name])).toEqual(['init']);
    const { stdout } = await docker('compose', '--profile=*', 'create');
    expect(stdout.match(/Successfully tagged.*/g)).toEqual(['Successfully tagged proconsul:local']);
    expect(stdout.match(/RUN npm (ci|prune) .*\s+---> Using cache/g)).toHaveLength(2);
    expect((await docker('run', '--rm', 'proconsul:local', 'version')).stdout).toContain(manifest.version);
    expect((await docker('run', '--rm', 'proconsul:local', 'version', '-licenses')).stdout).toMatch(
      /^preact /m,
    );
  });

  test("the image passes the Release workflow's check", async () => {
    expect(await shell('packaging/check-image proconsul:local >&3')).toContain(manifest.version);
  });

  test('explains a bind mount that belongs to root', async () => {
    const flags = ['--rm', '--network=none', `--volume=${folder.path}/mounted:/consul/data`];
    await expect(
      docker('run', ...flags, 'proconsul:local', 'agent', '-server', '-bind=127.0.0.1'),
    ).rejects.toThrow('chown -R 1000:1000');
  });

  test("every user can read the image's files, and only root can change them", async () => {
    const wrong = '! -type l ( ! -perm -444 -o -perm /022 -o -perm -100 ! -perm -111 -o ! -user root )';
    const find = `/usr/bin/find /opt/proconsul /usr/local/bin ${wrong}`.split(' ');
    expect((await docker('run', '--rm', '--network=none', 'proconsul:local', ...find)).stdout).toBe('');
  });

  test('names the chmod for unreadable mounts, and then finds the configured address', async () => {
    const config = join(folder.path, 'config');
    mkdirSync(config, 0o700);
    for (const name of ['agent.hcl', 'unused.key'])
      writeFileSync(join(config, name), 'ports { http = 8123 dns = 53 }', { mode: 0o600 });
    const container = [
      ...['--rm', '--read-only', '--cap-drop=ALL', '--memory=128m', '--env=CONSUL_CLIENT_INTERFACE=eth0'],
      ...['--hostname=consul', `--volume=${config}:/consul/config:ro`, 'proconsul:local'],
      ...['agent', '-server', '-bootstrap-expect=1'],
    ];
    for (const [path, mode] of [
      ['', 0o750],
      ['/agent.hcl', 0o640],
    ] as const) {
      await expect(docker('run', ...container)).rejects.toThrow(
        `cannot read /consul/config${path}. For a container's bind mount, run "chgrp 1000" and "chmod g+rX"`,
      );
      chownSync(config + path, 0, 1000);
      chmodSync(config + path, mode);
    }
    await expect(docker('run', '--env=CONSUL_LOCAL_CONFIG={}', ...container)).rejects.toThrow(
      'needs a writable /consul/config',
    );
    const key =
      '-hcl=tls { defaults { cert_file = "/consul/config/unused.key" key_file = "/consul/config/unused.key" } }';
    await expect(docker('run', ...container, key)).rejects.toThrow('cannot read /consul/config/unused.key.');

    await docker('run', '--detach', '--name=single', '--health-interval=1s', ...container);
    onTestFinished(async () => void (await docker('rm', '--force', '--volumes', 'single')));
    const health = async () =>
      (await docker('inspect', '--format={{.State.Health.Status}}', 'single')).stdout;
    await expect.poll(health).toBe('healthy\n');
    const { stdout } = await docker('exec', 'single', 'curl', '-f', 'http://consul:8123/v1/status/leader');
    expect(stdout).toContain(':8300');
  });

  test('down removes the containers of all profiles, and their network', async () => {
    const list = async (...args: string[]) => (await docker(...args, '--quiet')).stdout.match(/\w+/g) ?? [];
    const counts = async () => ({
      containers: (await list('ps', '--all')).length,
      networks: (await list('network', 'ls', '--filter=name=proconsul')).length,
    });
    expect(await counts()).toEqual({ containers: 10, networks: 1 });
    await run('sh', ['-c', steps.DOWN], { env });
    expect(await counts()).toEqual({ containers: 0, networks: 0 });
  });

  test("names the chmod for Prometheus's files", async () => {
    expect(await shell(steps.UNREADABLE_STEPS)).toBe(
      'status 1\nchmod a+r docker/prometheus.yml monitoring/alerts.yml monitoring/service-alerts.yml\n',
    );
  });

  const consul = findConsul();
  test.runIf(consul !== undefined)('the Compose example runs a gateway in front of Consul', async () => {
    await docker('tag', 'proconsul:local', 'proconsul');
    await using reader = await startReader(consul, network.hub, env);
    for (const { commands, output, printed } of (await reader.follow('compose')).examples)
      expect.soft(withoutSpace(printed), commands).toMatch(patternOf(output));
  });

  if (TIER === 'all')
    test("the guide's examples print what it shows", async () => {
      const printed = (await shell(guide.STEPS)).split(guide.END_OF_EXAMPLE);
      for (const [i, { commands, output }] of guide.EXAMPLES.entries())
        expect.soft(withoutSpace(printed[i]), commands).toMatch(patternOf(output));
    });

  test('the containers form a cluster', async () => {
    startIn(network.hub, EXPORTER, EXPORTER_FLAGS);
    expect(await shell(steps.FIRST_STEPS)).toMatchInlineSnapshot(`
      "README printed: {"ID":"web-1","Address":"10.0.0.5","Port":8080} 10.0.0.5 []
      benchmark rows of the gateway: 7
      README left: {"consul":[],"node":["metrics"]}
      token hints: 1
      users: 1000 1000
      containers kept: 6
      by DNS: port 8500
      without an address: a port without an address
      on loopback: a check of localhost
      in a later check: a check of localhost
      checks of localhost: 0
      server2 sees: consul-agent-ca.pem discovery.token management.token server2
      client1 sees: client
      gateway sees: gateway
      cluster alerts: 1
      "
    `);
  });

  test('another machine registers and scrapes over HTTPS, also after a restore into new volumes', async () => {
    const other = network.namespaceOf(0);
    const exporter = startIn(other, EXPORTER, EXPORTER_FLAGS);
    expect(await shell(steps.PUBLISH_STEPS)).toMatchInlineSnapshot(`
      "token modes: 600 600 600
      by default: refused
      published: ready, warnings: 0
      containers kept: 5
      exporters: 200 403
      prometheus: 200 200 200 200 403
      viewer: 200 200 200 200 200 200 200 200 403 403
      "
    `);
    const prelude = `cd ${folder.path}/other; prometheus() { exec ${PROGRAMS.prometheus} "$@"; }`;
    startIn(other, 'sh', ['-ec', `${prelude}\n${steps.OTHER_PROMETHEUS}`]);
    expect(await shell(steps.RESTORE_STEPS)).toMatchInlineSnapshot(`
      "volumes: 15
      Restored snapshot
      with an old token: yes
      untracked:
      "
    `);
    await exporter.stop('SIGTERM');
    expect(await shell(steps.FAULT_STEPS)).toMatchInlineSnapshot(`
      "proconsul acl token create -policy-name=gateways -secret=SECRET
      Overview: "token-rejected"
      "
    `);
  });

  test('a published cluster without ACLs warns, and restarts with all profiles', async () => {
    expect(await shell(steps.OPEN_STEPS)).toMatchInlineSnapshot(`
      "left by down: 0 containers, 0 endpoints
      warnings: 1
      open, without a token: true
      restarts after failures: 0 0 0 0 0 0 0 0
      endpoints: 8
      "
    `);
  });

  test('containers return after a crash and with the daemon, but not after leave', async () => {
    expect(await shell(steps.LEAVE_STEPS)).toBe('exited 0\n');
    await daemon.stop();
    await daemon.start(network.hub);
    const running = async () =>
      (await docker('compose', 'ps', '--services')).stdout.trim().split('\n').sort();
    await expect
      .poll(running)
      .toEqual(['client1', 'client2', 'gateway', 'prometheus', 'redis', 'server1', 'server2']);
  });

  test('up --wait fails if Prometheus cannot load its rules', async () => {
    expect(await shell(steps.BAD_PROMETHEUS_STEPS)).toMatch(/proconsul-prometheus-1 (is unhealthy|exited)/);
  });

  if (TIER === 'default') return;

  test(
    'git pull and up upgrade 0.8.0 with its volumes, and its snapshot restores a new installation',
    async () => {
      expect(await shell(steps.UPGRADE_STEPS)).toMatchInlineSnapshot(`
      "containers kept: 0
      earlier samples: kept
      restored, with the old token: front
      "
    `);
    },
    UPGRADE_TIMEOUT_MS,
  );

  test('undo reverts a bulk deletion after a crash of the leader and down', async () => {
    expect(await shell(steps.UNDO_STEPS)).toMatchInlineSnapshot(`
      "written without the leader: true
      kept: ["kept"]
      targets after the mistake: 0
      Restored 11000 objects.
      keys: 10000, checks: 1000, later write: yes
      "
    `);
  });
});

/** Runs a program in a network namespace until the test ends. */
function startIn(namespace: string, program: string, args: string[]) {
  const started = startProcess({ name: program, program, args, wrapper: ['ip', 'netns', 'exec', namespace] });
  onTestFinished(async () => void (await started.stop('SIGTERM')));
  return started;
}

/** Proxies the npm registry and Debian's mirror for the build, because the test network is isolated. */
async function startProxy(): Promise<Server> {
  const server = createServer(({ url = '', headers }, response) => {
    get(url, { headers }, (upstream) =>
      upstream.pipe(response.writeHead(upstream.statusCode, upstream.headers)),
    ).on('error', () => response.destroy());
  });
  server.on('connect', ({ url = '' }, client) => {
    const { hostname, port } = new URL(`http://${url}`);
    const upstream = connect(Number(port || 80), hostname, () => {
      client.write('HTTP/1.1 200 OK\r\n\r\n');
      upstream.pipe(client).pipe(upstream);
    });
    upstream.on('error', () => client.destroy());
    client.on('error', () => upstream.destroy());
  });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject).listen(PROXY_PORT, HOST_ADDRESS, resolve);
  await promise;
  return server;
}
