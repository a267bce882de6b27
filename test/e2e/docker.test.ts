/**
 * Builds the image and runs the documented containers on a private Docker daemon and network. To avoid
 * needing a registry, the base image is replaced by Debian with the host's Node and npm.
 */

import { execFile, execFileSync } from 'node:child_process';
import { cpSync, existsSync, realpathSync, symlinkSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalProcess, startProcess } from '../../launch/process.ts';
import manifest from '../../package.json' with { type: 'json' };
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';
import { Network } from '../chaos/network.ts';
import { temporaryFolder } from './agent-process.ts';
import { documentedCommands } from './documented-commands.ts';
import { canUseNamespaces, DEBIAN_MIRRORS, hasTool } from './tools.ts';

const ROOT = join(import.meta.dirname, '../..');
const CERTIFICATES = '/etc/ssl/certs/ca-certificates.crt';
/** The host's address as seen from the containers. */
const HOST_ADDRESS = '10.254.78.1';
const PROXY_PORT = 18_128;

const [, cluster = ''] = documentedCommands('../README.md', 'A cluster on this machine');
const [register = ''] = documentedCommands('../README.md', 'Walk-through');

/** The README's steps. The test asserts every line of output. */
const STEPS = `
# docker-compose 1.29 has no --wait.
up() { docker-compose up -d; until [ $(healthy) = 6 ]; do sleep 1; done; }
docker() { case "$1 $2" in compose\\ up) up;; compose*) shift; docker-compose "$@";; *) command docker "$@";; esac; }
healthy() { docker ps -q --filter health=healthy | wc -l; }
proconsul() { docker compose exec -T server1 proconsul "$@"; }
curl() { command curl -sS -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" "$@"; }
service() { dig +short @127.0.0.1 -p 8600 front.service.consul SRV | cut -d ' ' -f 3; }
${cluster}
echo "users: $(docker compose exec -T client1 id -u) $(docker compose exec -T gateway id -u)"
( ${register} ) >/dev/null
until [ -n "$(service)" ]; do sleep 1; done
echo "by DNS: port $(service)"
echo "token hints: $(docker compose logs init | grep -c 'export CONSUL_HTTP_TOKEN')"
for name in server2 client1 gateway; do echo "$name sees:" $(docker compose exec -T $name ls /consul/cluster); done
docker compose kill client1
docker compose kill $(proconsul operator raft list-peers | awk '$4 == "leader" { print $1 }')
echo "written without the leader: $(curl -X PUT -d yes http://127.0.0.1:8500/v1/kv/kept)"
until [ "$(service)" = 8500 ]; do sleep 1; done
docker compose down
docker compose up -d
echo "kept: $(curl 'http://127.0.0.1:8500/v1/kv/?keys')"
echo "volumes: $(docker volume ls -q | wc -l)"
docker compose kill
docker compose down -v
export PROCONSUL_ACLS=false CONSUL_HTTP_TOKEN=
docker compose up -d
( ${register} ) >/dev/null
until [ -n "$(service)" ]; do sleep 1; done
echo "open, without a token: $(curl -X PUT -d yes http://127.0.0.1:8500/v1/kv/open)"
`;

const canRun =
  process.platform === 'linux' &&
  canUseNamespaces() &&
  ['dockerd', 'docker', 'docker-compose', 'iptables', 'mmdebstrap', 'dig', 'curl'].every(hasTool);

describe.runIf(canRun)('Docker', () => {
  const folder = temporaryFolder();
  const run = promisify(execFile);
  const env = {
    ...process.env,
    // Debian's client has BuildKit built in; others may need a plugin.
    PATH: `/usr/bin:${process.env.PATH}`,
    DOCKER_BUILDKIT: '1',
    DOCKER_HOST: `unix://${folder.path}/docker.sock`,
    COMPOSE_FILE: join(ROOT, 'docker-compose.yml'),
    COMPOSE_PROJECT_NAME: 'proconsul',
  };
  const docker = (...args: string[]) => run('docker', args, { env, cwd: ROOT });
  let network: Network;
  let daemon: LocalProcess;
  let proxy: Server;

  beforeAll(async () => {
    network = Network.create(0);
    const ip = (args: string) => execFileSync('ip', args.split(' '));
    const link = `pc-out${process.pid}`;
    ip(`link add ${link} type veth peer name out netns ${network.hub}`);
    ip(`address add ${HOST_ADDRESS}/30 dev ${link}`);
    ip(`link set ${link} up`);
    ip(`-n ${network.hub} address add 10.254.78.2/30 dev out`);
    ip(`-n ${network.hub} link set out up`);
    proxy = await startProxy();
    daemon = startProcess({
      name: 'dockerd',
      program: 'nsenter',
      args: [
        `--net=/run/netns/${network.hub}`,
        'dockerd',
        `--host=${env.DOCKER_HOST}`,
        `--data-root=${folder.path}/data`,
        `--exec-root=${folder.path}/exec`,
        `--pidfile=${folder.path}/pid`,
      ],
    });
    await eventually(async () => {
      if (!daemon.isRunning()) throw new AbortPolling(daemon.output());
      return (await docker('version')).stdout;
    }, 'the daemon');
  });
  afterAll(async () => {
    await run('docker-compose', ['kill'], { env }).catch(() => undefined);
    await daemon?.stop('SIGTERM', 60_000);
    proxy?.close();
    network?.[Symbol.dispose]();
    folder.remove();
  });

  // The build downloads and installs all dependencies, hence the long timeout.
  test('builds the image', { timeout: 900_000 }, async () => {
    const base = join(folder.path, 'base');
    const programs = '--include=base-files,bash,coreutils,dash,gzip,libatomic1,libstdc++6,tar';
    await run('mmdebstrap', ['--quiet', '--variant=extract', programs, 'bookworm', base, ...DEBIAN_MIRRORS]);
    const put = (from: string, to: string) => cpSync(from, join(base, to), { recursive: true });
    put(process.execPath, 'usr/local/bin/node');
    put(
      join(realpathSync(execFileSync('which', ['npm'], { encoding: 'utf8' }).trim()), '../..'),
      'usr/local/npm',
    );
    symlinkSync('../npm/bin/npm-cli.js', join(base, 'usr/local/bin/npm'));
    if (existsSync(CERTIFICATES)) put(CERTIFICATES, CERTIFICATES);
    await run('tar', ['--create', `--file=${base}.tar`, `--directory=${base}`, '.']);
    await docker('import', `--change=ENV NODE_EXTRA_CA_CERTS=${CERTIFICATES}`, `${base}.tar`, 'stand-in');
    const args = ['BASE_IMAGE=stand-in', `HTTPS_PROXY=http://${HOST_ADDRESS}:${PROXY_PORT}`];
    await docker('build', ...args.map((arg) => `--build-arg=${arg}`), '--tag=proconsul:local', '.');
    expect((await docker('run', '--rm', 'proconsul:local', 'version')).stdout).toContain(manifest.version);
  });

  test('the containers form a cluster', { timeout: 900_000 }, async () => {
    const inside = ['netns', 'exec', network.hub, 'sh', '-ec', STEPS];
    const { stdout } = await run('ip', inside, { env, cwd: folder.path });
    expect(stdout).toMatchInlineSnapshot(`
      "users: 1000 1000
      by DNS: port 8500
      token hints: 1
      server2 sees: consul-agent-ca.pem management.token server2
      client1 sees: client
      gateway sees: gateway
      written without the leader: true
      kept: ["kept"]
      volumes: 13
      open, without a token: true
      "
    `);
  });
});

/** Proxies the npm registry for the build, because the test network is isolated. */
async function startProxy(): Promise<Server> {
  const server = createServer((_, response) => response.writeHead(501).end());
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
