/**
 * Builds the image from a clone of the last commit with Git for Windows' line endings, and runs the documented containers
 * on a private Docker daemon and network. To avoid needing a registry, all other images are replaced by Debian with the
 * host's Node and npm, Prometheus and Redis.
 *
 * @module-tag starts-first
 * @module-tag default-tier
 */

import { execFile, execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer, type Server } from 'node:http';
import { connect } from 'node:net';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import manifest from '../../../package.json' with { type: 'json' };
import { cached, containerRoot } from '../../cache.ts';
import { Network } from '../../chaos/network.ts';
import { CLIENT_FUNCTION, verifyShellClients } from '../../doctor-rule/shell.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { DOCKER_PLUGINS, DockerDaemon } from '../../e2e/docker-daemon.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canUseNamespaces, hasTool } from '../../e2e/tools.ts';

const ROOT = join(import.meta.dirname, '../../..');
const CERTIFICATES = '/etc/ssl/certs/ca-certificates.crt';
/** The host's address as seen from the containers. */
const HOST_ADDRESS = '10.254.78.1';
const PROXY_PORT = 18_128;
const BUILD_ARGS = { BASE_IMAGE: 'stand-in', HTTPS_PROXY: `http://${HOST_ADDRESS}:${PROXY_PORT}` };

const PROMETHEUS = join(ROOT, '.cache/conda/prometheus/bin/prometheus');
const EXPORTER = 'prometheus-node-exporter';

const [, cluster = '', profiles = '', restartAndDown = ''] = documentedCommands('start/local-cluster.md');
const [restart, down] = restartAndDown.split('\n');
const [walkThrough = '', lookUp, keys, inspect = ''] = documentedCommands('start/walk-through.md');
const register = walkThrough.replace(/\{.*\}/s, (json) => json.replaceAll('127.0.0.1', 'gateway'));

const [readmeUp, ...readmeSteps] = documentedCommands('../README.md', 'Register and discover services');

const FUNCTIONS = `
exec 3>&1 >&2
trap '[ $? = 0 ] || docker compose --profile "*" logs --tail 10' EXIT
say() { echo "$*" >&3; }
await() { for _ in $(seq 240); do eval "$1" && return; sleep 0.5; done; echo "timed out: $1"; docker compose ps -a; exit 1; }
proconsul() { docker compose exec -T server1 proconsul "$@"; }
${CLIENT_FUNCTION}
await_client() { request=$1; await 'client "$request"'; }
curl() { command curl -sS -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" "$@"; }
members() { docker inspect -f '{{.Id}} {{.State.StartedAt}}' $(docker compose ps -q server1 server2 server3 client1 client2 gateway) | sort; }
endpoints() { docker network inspect -f '{{len .Containers}}' pool; }
service() { dig +short @127.0.0.1 -p 8600 front.service.consul SRV | cut -d ' ' -f 3; }
`;

/** Runs without the `curl` function, which would supply a token that the README had forgotten. */
const README_STEPS = `(
unset -f curl
${readmeUp}
members >members.before
{ ${readmeSteps.join('')} } >readme.out
say "README lookup: $(grep -F .addr.dc1.consul. readme.out | cut -d ' ' -f 3), benchmark rows of the gateway: $(grep -c '^[a-z-]* *gateway ' readme.out)"
say "README left: $(curl -sS -H "$AUTH" $API/catalog/services)"
await 'curl -s -H "$AUTH" "$API/health/service/node?passing" | grep -q node-1'
await 'curl -s "http://127.0.0.1:9090/api/v1/query?query=node_load1" | grep -q host.docker.internal:9100'
await 'curl -s "http://127.0.0.1:9090/api/v1/query?query=up==1" | grep -q host.docker.internal:9100'
)`;

/** The manual's steps. The test asserts every line of output. */
const FIRST_STEPS = `
docker network create pool
${README_STEPS}
say "token hints: $(docker compose logs --tail 3 init | grep -c 'export CONSUL_HTTP_TOKEN')"
${cluster}
say "users: $(docker compose exec -T client1 id -u) $(docker compose exec -T gateway id -u)"
${register}
# A user works in the checkout.
cp front.json proconsul
for file in README.md CHANGELOG.md monitoring/alerts.yml shared/instances/local-checks.test.ts; do echo >>proconsul/$file; done
docker compose --profile prometheus up -d --wait
say "containers kept: $(members | comm -12 - members.before | wc -l)"
await_client '[ -n "$(service)" ]'
say "by DNS: port $({ ${lookUp} } | awk '$4 == "SRV" { print $7 }')"
say "reads of the key: $({ ${keys} } | grep -o '"Flags": *42' | wc -l)"
proconsul kv delete web/key2
API=http://127.0.0.1:8500/v1
warnings() { curl -i -X PUT -d "$2" $API/agent/$1/register | sed -n 's/^x-proconsul-warning: //Ip' | grep -oE '^(no address|a check of localhost)' | paste -sd,; }
LOCAL='"HTTP": "http://127.0.0.1:9100/metrics", "Interval": "1s"'
say "without an address: $(warnings service '{"Name": "typo", "Address": "", "Port": 9100}')"
say "on loopback: $(warnings service '{"Name": "typo", "Address": "127.0.0.1", "Check": {'"$LOCAL"'}}')"
say "in a later check: $(warnings check '{"Name": "more", "ServiceID": "typo", '"$LOCAL"'}')"
await 'curl $API/internal/proconsul/definitions | grep -q "for the Docker host"'
curl -X PUT $API/agent/service/deregister/typo
say "checks of localhost: $(proconsul doctor | grep -c localhost)"
await 'docker compose exec -T server2 ls /consul/backups | grep -q snap$'
for name in server2 client1 gateway; do say "$name sees:" $(docker compose exec -T $name ls -A /consul/cluster); done

${profiles}
await_profiles() {
  await 'curl "http://127.0.0.1:9090/api/v1/targets?state=active" | grep -q http://gateway:8500/metrics'
  await 'curl "http://127.0.0.1:9090/api/v1/query?query=service:proconsul_instances:healthy" | grep -q service_name'
  await 'docker compose exec -T redis redis-cli client list | grep -qv addr=127.0.0.1'
}
await_profiles
# Five agents, the gateway, service health, and the examples of the README and the walk-through.
await 'curl -G --data-urlencode "query=sum(up) == 9 and min(up) == 1" http://127.0.0.1:9090/api/v1/query | grep -q value'
say "cluster alerts: $(curl http://127.0.0.1:9090/api/v1/rules | grep -c ProconsulNoSpareServer)"
${restart}
await_profiles
await '[ $(docker ps -q --filter health=healthy | wc -l) = 6 ]'
await '[ -z "$(docker ps -q --filter name=monitoring-token)" ]'
say "restarts after failures:" $(docker inspect -f '{{.RestartCount}}' $(docker ps -q))
say "endpoints: $(endpoints)"

since=$(date -u +%FT%TZ)
${process.execPath} ${import.meta.dirname}/bulk-mistake.ts

docker compose kill client1
docker compose kill $(proconsul operator raft list-peers | awk '$4 == "leader" { print $1 }')
say "written without the leader: $(curl -X PUT -d yes http://127.0.0.1:8500/v1/kv/kept)"
await_client '[ "$(service)" = 8500 ]'
${down}
say "left by down: $(docker ps -aq | wc -l) containers, $(endpoints) endpoints"
${profiles}
await_profiles
say "kept: $(curl 'http://127.0.0.1:8500/v1/kv/?keys')"
targets() { curl 'http://127.0.0.1:9090/api/v1/targets?state=active' | grep -o '"scrapeUrl":"http://127.0.0.9:' | wc -l; }
say "targets after the mistake: $(targets)"
say "$(proconsul undo -since=$since -yes | tail -1)"
await '[ $(targets) = 1000 ]'
say "keys: $(proconsul kv get -recurse | grep -c ':value$'), checks: $(curl http://127.0.0.1:8500/v1/health/checks/hosts | grep -o '"tcp"' | wc -l), later write: $(proconsul kv get kept)"
say "members: $({ ${inspect.replace('npx ', '')} } | grep -c :8301)"
await '[ -z "$(service)" ]'
say "volumes: $(docker volume ls -q | wc -l)"
docker compose --profile '*' kill
${down} -v

export PROCONSUL_ACLS=false CONSUL_HTTP_TOKEN= REDIS_URL=
docker compose up -d --wait
${register}
await_client '[ -n "$(service)" ]'
say "open, without a token: $(curl -X PUT -d yes http://127.0.0.1:8500/v1/kv/open)"
`;

const LEAVE_STEPS = `
state() { docker inspect -f '{{.State.Status}} {{.RestartCount}}' proconsul-$1-1; }
pid=$(docker inspect -f '{{.State.Pid}}' proconsul-client1-1)
[ $pid -gt 1 ]
kill -KILL $pid
await '[ "$(state client1)" = "running 1" ]'
await '[ $(proconsul operator raft list-peers | grep -c true) = 3 ]'
# The command shares the agent's container, so the agent's exit can kill it.
docker compose exec -T server3 proconsul leave || [ $? = 137 ]
await '[ "$(state server3)" != "running 0" ]'
say "$(state server3)"
`;

const canRun =
  process.platform === 'linux' &&
  canUseNamespaces() &&
  [
    'dockerd',
    'docker',
    `${DOCKER_PLUGINS}/docker-compose`,
    PROMETHEUS,
    'iptables',
    'mmdebstrap',
    EXPORTER,
    'dig',
    'curl',
  ].every(hasTool);

describe.runIf(canRun)('Docker', () => {
  const folder = temporaryFolder();
  const run = promisify(execFile);
  const clone = join(folder.path, 'proconsul');
  const COMPOSE_FILE = `${clone}/docker-compose.yml:${folder.path}/stand-ins.yml`;
  const daemon = new DockerDaemon(folder.path, { COMPOSE_FILE });
  const { docker, env } = daemon;
  const shell = async (steps: string) => {
    const inside = ['netns', 'exec', network.hub, 'sh', '-ec', FUNCTIONS + steps];
    // Docker 20.10 can miscount the endpoints of containers that start at once, and then refuses to remove their network
    // (https://github.com/moby/moby/issues/42119). Running containers therefore use a network that `down` leaves alone.
    const withNetwork = { ...env, COMPOSE_FILE: `${COMPOSE_FILE}:${folder.path}/network.yml` };
    return (await run('ip', inside, { env: withNetwork, cwd: folder.path, maxBuffer: 2 ** 26 })).stdout;
  };
  let network: Network;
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
    await run('git', ['clone', '--quiet', '--config=core.autocrlf=true', ROOT, clone]);
    const services = {
      init: { build: { args: BUILD_ARGS } },
      prometheus: { image: 'stand-in', entrypoint: ['prometheus'] },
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
  });

  afterEach(() => verifyShellClients(folder.path));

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
    const debian = await containerRoot();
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
      statSync(PROMETHEUS).size,
      files.map((path) => readFileSync(path, 'utf8')),
    ];
    const entry = await cached('docker', inputs, async (draft) => {
      await daemon.start(network.hub);
      const base = join(folder.path, 'base');
      mkdirSync(base);
      await run('tar', ['--extract', `--file=${debian}`, `--directory=${base}`]);
      const put = (from: string, to: string) => cpSync(from, join(base, to), { recursive: true });
      put(process.execPath, 'usr/local/bin/node');
      put(PROMETHEUS, 'usr/local/bin/prometheus');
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

  test('explains a bind mount that belongs to root', async () => {
    const flags = ['--rm', '--network=none', `--volume=${folder.path}/mounted:/consul/data`];
    await expect(
      docker('run', ...flags, 'proconsul:local', 'agent', '-server', '-bind=127.0.0.1'),
    ).rejects.toThrow('chown -R 1000:1000');
  });

  test('down removes the containers of all profiles, and their network', async () => {
    const list = async (...args: string[]) => (await docker(...args, '--quiet')).stdout.match(/\w+/g) ?? [];
    const counts = async () => ({
      containers: (await list('ps', '--all')).length,
      networks: (await list('network', 'ls', '--filter=name=proconsul')).length,
    });
    expect(await counts()).toEqual({ containers: 10, networks: 1 });
    await run('sh', ['-c', `${down}`], { env });
    expect(await counts()).toEqual({ containers: 0, networks: 0 });
  });

  test('the containers form a cluster', { timeout: 900_000 }, async () => {
    const exporter = startProcess({
      name: 'exporter',
      program: EXPORTER,
      args: ['--collector.disable-defaults', '--collector.loadavg'],
      wrapper: ['ip', 'netns', 'exec', network.hub],
    });
    onTestFinished(async () => void (await exporter.stop('SIGTERM')));
    expect(await shell(FIRST_STEPS)).toMatchInlineSnapshot(`
      "README lookup: 8080, benchmark rows of the gateway: 7
      README left: {"consul":[],"node":["metrics"]}
      token hints: 1
      users: 1000 1000
      containers kept: 6
      by DNS: port 8500
      reads of the key: 2
      without an address: no address
      on loopback: a check of localhost
      in a later check: a check of localhost
      checks of localhost: 0
      server2 sees: consul-agent-ca.pem management.token server2
      client1 sees: client
      gateway sees: gateway
      cluster alerts: 1
      restarts after failures: 0 0 0 0 0 0 0 0
      endpoints: 8
      written without the leader: true
      left by down: 0 containers, 0 endpoints
      kept: ["kept"]
      targets after the mistake: 0
      Restored 11000 objects.
      keys: 10000, checks: 1000, later write: yes
      members: 5
      volumes: 15
      open, without a token: true
      "
    `);
  });

  test('agents return after a crash and with the daemon, but not after leave', async () => {
    expect(await shell(LEAVE_STEPS)).toBe('exited 0\n');
    await daemon.stop();
    await daemon.start(network.hub);
    const running = async () =>
      (await docker('compose', 'ps', '--services')).stdout.trim().split('\n').sort();
    await expect.poll(running).toEqual(['client1', 'client2', 'gateway', 'server1', 'server2']);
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
