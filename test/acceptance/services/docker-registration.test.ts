/**
 * The agent's `docker` block with a private daemon. To avoid needing a registry, every image is an almost empty one with
 * the host's programs mounted into it.
 */

import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFailed, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { Network } from '../../chaos/network.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { DOCKER_PLUGINS, DockerDaemon } from '../../e2e/docker-daemon.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canUseNamespaces, hasTool } from '../../e2e/tools.ts';

const ROOT = join(import.meta.dirname, '../../..');
const EXAMPLE = join(ROOT, 'docs/examples/docker');
const NGINX = join(ROOT, '.cache/conda/nginx/bin/nginx');
const PROMETHEUS = join(ROOT, '.cache/conda/prometheus/bin/prometheus');

/** Prints the status and body of one request after another. */
const LOAD = `for (;;) console.log(await fetch('http://127.0.0.1:8080').then(
  async (response) => response.status + ' ' + (await response.text()).trim().split('\\n')[0], String))`;

const canRun =
  process.platform === 'linux' &&
  canUseNamespaces() &&
  ['dockerd', 'docker', 'iptables', 'curl', `${DOCKER_PLUGINS}/docker-compose`, NGINX, PROMETHEUS].every(
    hasTool,
  );

describe.runIf(canRun)('Docker registration', () => {
  const folder = temporaryFolder();
  const daemon = new DockerDaemon(folder.path, {
    COMPOSE_FILE: `${EXAMPLE}/compose.yml:${folder.path}/stand-ins.yml`,
    DOCKER_SOCKET: join(folder.path, 'docker.sock'),
    DOCKER_GID: '0',
  });
  const docker = async (command: string) => (await daemon.docker(...command.split(' '))).stdout.trim();
  const mounts = ['/usr', ROOT, realpathSync(join(ROOT, '.cache')), process.execPath].map(
    (path) => `${path}:${path}:ro`,
  );
  let network: Network;
  const inside = (...command: string[]) => ['netns', 'exec', network.hub, ...command];
  const shell = async (script = 'false') =>
    (await promisify(execFile)('ip', inside('sh', '-ec', script), { env: daemon.env })).stdout;

  beforeAll(async () => {
    network = Network.create(0);
    await daemon.start(network.hub, '--live-restore');
    const base = join(folder.path, 'base');
    for (const name of ['etc', 'tmp']) mkdirSync(join(base, name), { recursive: true });
    for (const name of ['bin', 'lib', 'lib64']) symlinkSync(`usr/${name}`, join(base, name));
    writeFileSync(join(base, 'etc/passwd'), 'root:x:0:0::/:\nnobody:x:65534:65534::/:\n');
    writeFileSync(join(base, 'etc/group'), 'root:x:0:\nnobody:x:65534:\nnogroup:x:65534:\n');
    execFileSync('tar', ['--create', `--file=${base}.tar`, `--directory=${base}`, '.']);
    await docker(`import ${base}.tar stand-in`);
  });

  afterEach(async () => {
    // With live restore, containers outlast the daemon.
    await docker('version').catch(() => daemon.start(network.hub, '--live-restore'));
    const containers = await docker('ps --all --quiet');
    if (containers !== '') await docker(`rm --force ${containers.replaceAll('\n', ' ')}`);
  });

  afterAll(async () => {
    await daemon.stop();
    // A daemon that has left containers running never removes this mount.
    spawnSync('umount', [join(folder.path, 'data')]);
    network[Symbol.dispose]();
    folder.remove();
  });

  test('follows containers across stops, pauses, and restarts of the daemon and the agent', async () => {
    await using cluster = new LocalCluster();
    await cluster.init(CURRENT, 1);
    const server = await cluster.agent('server1');
    await server.run(CURRENT);
    const [, Rules] =
      /^(service_prefix .*)$/m.exec(readFileSync(join(ROOT, 'docs/guides/docker.md'), 'utf8')) ?? [];
    await eventually(() => cluster.call(server, 'acl/policy', { Name: 'web', Rules }));
    const { SecretID: token } = (await cluster.call(server, 'acl/token', {
      Policies: [{ Name: 'web' }],
    })) as {
      SecretID: string;
    };
    const agent = await cluster.agent('client', {
      docker: { enabled: true, host: daemon.env.DOCKER_HOST, token },
    });
    const entries = (name = 'web') =>
      cluster.call(server, `health/service/${name}`) as Promise<HealthEntry[]>;
    const checks = async () =>
      (await entries()).flatMap(({ Checks }) => Checks.filter(({ ServiceID }) => ServiceID !== ''));
    // A change of the output alone reaches the catalog only after `check_update_interval`.
    const local = async () => Object.values((await cluster.call(agent, 'agent/checks')) as object);
    const states = () =>
      expect.poll(async () =>
        (await checks()).map(
          ({ ServiceID, Status, Output }) =>
            `${ServiceID} ${Status} ${Output.slice('The container is '.length)}`,
        ),
      );
    // As process 1, `sleep` ignores every signal but SIGKILL.
    const common = '--detach --volume=/usr:/usr:ro --publish=80 --label=SERVICE_NAME=web';
    const start = (name: string, ...flags: string[]) =>
      docker(['run', `--name=${name}`, common, ...flags, 'stand-in sleep 3600'].join(' '));

    await start('app1', '--env=SERVICE_PASSWORD=secret --label=SERVICE_TEAM=red --stop-signal=SIGQUIT');
    await agent.run(CURRENT);
    const first = 'client:app1:80 passing running';
    await states().toEqual([first]);
    const { Address, Port, Meta } = (await entries())[0]?.Service ?? {};
    expect(await docker('port app1 80')).toContain(`0.0.0.0:${Port}`);
    expect([Address, Meta]).toEqual(['127.0.0.1', { team: 'red', 'proconsul-owner': 'source:docker' }]);

    await start('denied', '--label=SERVICE_NAME=db');
    await start('script', '--label=SERVICE_CHECK_SCRIPT=true');
    await start('app2', '--health-cmd=/tmp/healthy --health-interval=200ms --health-retries=1');
    await expect
      .poll(local)
      .toContainEqual(expect.objectContaining({ Output: 'The container is unhealthy' }));
    await states().toEqual([first, expect.stringContaining('client:app2:80 critical')]);
    await docker('exec app2 ln -s /bin/true /tmp/healthy');
    await states().toEqual([first, 'client:app2:80 passing healthy']);
    await docker('rm --force app2');
    await start('app3');
    await docker('kill --signal=HUP app1');
    await docker('pause app3');
    await states().toEqual([first, 'client:app3:80 critical paused']);
    await docker('unpause app3');
    const third = 'client:app3:80 passing running';
    await states().toEqual([first, third]);
    expect(await entries('db')).toEqual([]);
    expect(agent.process.output().match(/cannot sync container .*/g)).toEqual([
      expect.stringMatching(/container denied .*Permission denied/),
      expect.stringMatching(/container script .*SERVICE_CHECK_SCRIPT: labels cannot run scripts/),
    ]);

    // The agent restarts without changing the catalog, and then notices what it has missed.
    const before = [(await entries())[0]?.Service, (await checks())[0]];
    await agent.process.stop('SIGKILL');
    await docker('kill --signal=QUIT app1');
    await docker('rename app3 app4');
    await agent.run(CURRENT);
    const renamed = 'client:app4:80 passing running';
    await states().toEqual(['client:app1:80 critical stopping', renamed]);
    expect([(await entries())[0]?.Service, (await checks())[0]?.CreateIndex]).toEqual([
      before[0],
      before[1]?.CreateIndex,
    ]);
    await docker('restart --time=0 app1');
    await states().toEqual([first, renamed]);

    // A rename never takes an instance out of discovery, although its own check would not run for a long time.
    const maintain = (id: string) =>
      cluster.call(agent, `agent/service/maintenance/${id}?enable=true&reason=repair`, {});
    const outline = async () =>
      (await entries('web-ttl')).map(({ Service, Checks }) =>
        [Service.ID, ...Checks.flatMap(({ Status, CheckID }) => (Status === 'passing' ? [] : CheckID))].join(
          ' ',
        ),
      );
    await start(
      'ttl1',
      '--label=SERVICE_NAME=web-ttl --label=SERVICE_CHECK_TCP=true --label=SERVICE_80_CHECK_TTL=1h',
    );
    await eventually(() =>
      cluster.call(agent, 'agent/check/pass/service:client:ttl1:80', {}).then(() => true),
    );
    await expect.poll(outline).toEqual(['client:ttl1:80']);
    /** @returns whether the service had a passing instance, at each look until the rename has taken effect */
    const rename = async (from: string, to: string, expected: string) => {
      const renaming = docker(`rename ${from} ${to}`);
      const seen = new Set<boolean>();
      const isPassing = (line: string) => !line.includes(' ');
      await expect
        .poll(
          async () => {
            const lines = await outline();
            seen.add(lines.some(isPassing));
            return lines;
          },
          { interval: 1 },
        )
        .toEqual([expected]);
      await renaming;
      return [...seen];
    };
    expect(await rename('ttl1', 'ttl2', 'client:ttl2:80')).toEqual([true]);

    // Maintenance mode outlasts a rename, a restart, and a stop during which the agent restarts.
    await maintain('client:ttl2:80');
    const maintained = 'client:ttl3:80 _service_maintenance:client:ttl3:80';
    expect(await rename('ttl2', 'ttl3', maintained)).toEqual([false]);
    const isBackInMaintenance = async () => {
      const port = Number(/:(\d+)/.exec(await docker('port ttl3 80'))?.[1]);
      await expect.poll(async () => (await entries('web-ttl'))[0]?.Service.Port).toBe(port);
      await expect.poll(outline).toEqual([maintained]);
    };
    await docker('restart --time=0 ttl3');
    await isBackInMaintenance();
    await docker('stop --time=0 ttl3');
    await expect.poll(outline).toEqual([`${maintained} docker:client:ttl3:80`]);
    await agent.run(CURRENT, 'SIGKILL');
    await eventually(() => agent.process.output().includes('cannot sync container script'));
    await docker('start ttl3');
    await isBackInMaintenance();
    await docker('rm --force ttl3');
    await expect.poll(outline).toEqual([]);

    // Without a daemon nothing is removed, even by an agent that starts during the outage.
    await daemon.stop();
    const stale = expect.objectContaining({
      Status: 'passing',
      Output: expect.stringContaining('unreachable'),
    });
    await expect.poll(local).toEqual([stale, stale]);
    const services = (await entries()).map(({ Service }) => Service);
    await agent.run(CURRENT, 'SIGKILL');
    await eventually(() => agent.process.output().includes('reading from Docker failed'));
    await expect.poll(local).toMatchObject([{ Status: 'passing' }, { Status: 'passing' }]);
    await daemon.start(network.hub, '--live-restore');
    await eventually(() => agent.process.output().includes('reading from Docker has resumed'));
    await docker('pause app4');
    await states().toMatchObject([
      expect.stringContaining('client:app1:80 passing'),
      'client:app4:80 critical paused',
    ]);
    expect((await entries()).map(({ Service }) => Service)).toEqual(services);
    await docker('rm --force app1 app4 denied script');
    await states().toEqual([]);
  });

  test('the Compose example scales, and no request through nginx fails during a graceful stop', async () => {
    const standIn = (entrypoint: string[], more: object = {}) => ({
      image: 'stand-in',
      volumes: mounts,
      entrypoint,
      ...more,
    });
    const services = {
      proconsul: standIn([process.execPath, CURRENT.agent], {
        command: `${/command: (agent .*)/.exec(readFileSync(`${EXAMPLE}/compose.yml`, 'utf8'))?.[1]} -config-dir=/consul/config`,
      }),
      // The test ends the drain, so that it holds on a machine of any speed.
      web: standIn([process.execPath], {
        command: '/web.mjs',
        environment: ['DRAIN_SECONDS=600'],
        stop_grace_period: '600s',
      }),
      nginx: standIn(
        [NGINX, '-c', '/etc/nginx/nginx.conf', '-e', 'stderr', '-g', 'daemon off; pid /tmp/pid;'],
        {
          tmpfs: ['tmp/nginx', 'log/nginx'].map((path) => join(realpathSync(NGINX), '../../var', path)),
        },
      ),
      prometheus: standIn([PROMETHEUS, '--config.file=/etc/prometheus/prometheus.yml']),
    };
    writeFileSync(join(folder.path, 'stand-ins.yml'), JSON.stringify({ services }));
    expect(await docker('compose config')).not.toContain('/var/run/docker.sock');
    const [scaleUp, scaleDown] = documentedCommands('guides/docker.md', 'Example: scaling with Compose');
    const replicas = async () =>
      (await docker('compose ps --quiet web')).split('\n').map((id) => id.slice(0, 12));
    const scraped = async () => {
      const { data } = JSON.parse(await shell('curl -sS http://127.0.0.1:9090/api/v1/targets'));
      return data.activeTargets.map(({ health }: { health: string }) => health);
    };
    onTestFailed(async () => console.error(await docker('compose logs --tail=20')));

    await shell(scaleUp);
    await expect.poll(scraped).toEqual(['up', 'up', 'up']);
    await eventually(() => shell('curl -sSf http://127.0.0.1:8080'));
    const load = spawn('ip', inside(process.execPath, '--input-type=module', '--eval', LOAD));
    onTestFinished(() => void load.kill());
    const responses: string[] = [];
    createInterface(load.stdout).on('line', (line) => responses.push(line));
    const balancesOver = (ids: string[]) =>
      expect.poll(() => new Set(responses.slice(-200))).toEqual(new Set(ids.map((id) => `200 ${id}`)));
    const all = await replicas();
    await balancesOver(all);

    const scaling = shell(scaleDown);
    // Both containers still run and pass their HTTP checks when nginx drops them.
    const kept = await eventually(() => {
      const [only, other] = new Set(responses.slice(-200));
      return other === undefined && only?.slice('200 '.length);
    });
    expect(await replicas()).toEqual(all);
    await docker(`kill ${all.filter((id) => id !== kept).join(' ')}`);
    await scaling;
    await expect.poll(scraped).toEqual(['up']);
    await balancesOver([kept]);
    load.kill();
    await once(load, 'close');
    expect(responses.filter((line) => !line.startsWith('200 '))).toEqual([]);
  });
});
