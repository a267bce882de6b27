/** Follows the README's quick start: `npm start`, the example, a second start and `npm run cluster`. */

import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { existsSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { startProcess } from '../../../launch/process.ts';
import manifest from '../../../package.json' with { type: 'json' };
import { eventually } from '../../../shared/testing/eventually.ts';
import { Network } from '../../chaos/network.ts';
import { pace } from '../../timing.ts';
import { temporaryFolder } from '../agent-process.ts';
import {
  documentedCommands,
  documentedExamples,
  documentedPage,
  patternOf,
  withoutSpace,
} from '../documented-commands.ts';
import { canUseNamespaces, findPrometheus, hasTool } from '../tools.ts';

const ROOT = join(import.meta.dirname, '../../..');
const [LOOK_UP, DEREGISTER] = documentedExamples('../README.md', 'Register and discover services');
const prometheus = findPrometheus();

describe.skipIf(!canUseNamespaces() || !hasTool('dig') || !hasTool('jq'))(
  'in a private network namespace',
  () => {
    const folder = temporaryFolder();
    let network: Network;
    beforeAll(() => {
      network = Network.create(0);
    });
    afterAll(() => {
      network[Symbol.dispose]();
      folder.remove();
    });

    const inside = () => ['ip', 'netns', 'exec', network.hub];
    const launch = (name: string, ...flags: string[]) =>
      startProcess({ name, args: [join(ROOT, 'launch', `${name}.ts`), ...flags], wrapper: inside() });
    const shell = (script: string) => {
      const [program = '', ...args] = [...inside(), 'sh', '-c', script];
      return execFileSync(program, args, { cwd: folder.path, encoding: 'utf8', stdio: 'pipe' });
    };

    const follow = ({ commands, output }) =>
      expect(withoutSpace(shell(commands)), commands).toMatch(patternOf(output));

    const followQuickStart = async () => {
      const [register = '', lookUp = ''] = documentedCommands('start/compose.md', 'Your first service');
      const onLoopback = `curl -fs -X PUT $API/agent/service/register -d '{"Name": "front", "Address": "127.0.0.1",
      "Check": {"HTTP": "http://127.0.0.1:8500/v1/status/leader", "Interval": "2s"}}'`;
      expect(
        shell(`curl() { command curl -i "$@"; }\nAPI=http://127.0.0.1:8500/v1\n${register}${onLoopback}`),
      ).not.toMatch(/proconsul-warning/i);
      await eventually(() => shell(lookUp) === '10.0.0.5\n', 'the instance in DNS');
      await eventually(() => shell(lookUp.replace('hello', 'front')) === '127.0.0.1\n', 'the passing check');
    };

    test('the README example and the quick start work, and a second start reports the port conflict', async () => {
      const first = launch('start', '-dev');
      await eventually(() => first.output().includes('Proconsul is running'), 'the start');
      for (const example of [LOOK_UP, DEREGISTER]) follow(example);
      await followQuickStart();
      for (const port of [8500, 8501]) {
        const put = (flags: string) =>
          shell(`curl -s -o /dev/null -w '%{http_code}' -X PUT ${flags} http://127.0.0.1:${port}/v1/kv/a`);
        const foreign = '-H Origin:http://app.example';
        const requests = [
          foreign,
          `${foreign} -H Host:app.example`,
          '-H Host:app.example',
          `-H Origin:http://127.0.0.1:${port}`,
        ];
        expect(requests.map(put)).toEqual(['403', '403', '200', '200']);
      }
      for (const name of ['start', 'cluster']) {
        const second = launch(name);
        expect(await second.exited).toMatchObject({ code: 1 });
        expect(second.output()).toMatch(/^Port 8500 is taken\..*Stop it first\.\n$/);
      }
      await first.stop('SIGINT');
      expect(await first.exited).toMatchObject({ code: 0 });
    });

    test.runIf(prometheus)("the README's Prometheus job finds the instance, and drops it again", async () => {
      const start = launch('start', '-dev');
      onTestFinished(async () => void (await start.stop('SIGINT')));
      await eventually(() => start.output().includes('Proconsul is running'), 'the start');
      follow(LOOK_UP);
      const config = join(folder.path, 'prometheus.yml');
      writeFileSync(config, /^```yaml\n(.*?)^```/ms.exec(documentedPage('../README.md'))[1]);
      const args = [`--config.file=${config}`, `--storage.tsdb.path=${join(folder.path, 'metrics')}`];
      const scraper = startProcess({ name: 'prometheus', program: prometheus, args, wrapper: inside() });
      onTestFinished(async () => void (await scraper.stop('SIGKILL')));
      const targets = () =>
        JSON.parse(shell('curl -fsS http://127.0.0.1:9090/api/v1/targets')).data.activeTargets.map(
          ({ labels }) => labels,
        );
      await expect.poll(targets).toEqual([{ instance: '10.0.0.5:8080', job: 'services', service: 'web' }]);
      follow(DEREGISTER);
      await expect.poll(targets).toEqual([]);
    });

    test("the data outlasts kill -9 and a new host name, and the banner's example is the README's", async () => {
      const startAs = async (hostName: string, ...flags: string[]) => {
        const script = `cd ${folder.path} && hostname ${hostName} && exec "$@"`;
        const wrapper = [...inside(), 'unshare', '--uts', 'sh', '-c', script, 'sh'];
        const start = startProcess({
          name: 'start',
          args: [join(ROOT, 'launch/start.ts'), ...flags],
          wrapper,
        });
        await eventually(() => start.output().includes('Proconsul is running'), 'the start');
        return start;
      };
      const pids = () =>
        execFileSync('ip', ['netns', 'pids', network.hub], { encoding: 'utf8' }).match(/\d+/g) ?? [];
      const killAll = async () => {
        for (const pid of pids()) spawnSync('kill', ['-9', pid]);
        await eventually(() => pids().length === 0);
      };
      onTestFinished(killAll);
      const read = (path: string) => JSON.parse(shell(`curl -fsS 'http://127.0.0.1:8500/v1/${path}'`));

      const banner = (await startAs('first')).output();
      expect(banner).toContain(join(folder.path, 'local-data'));
      expect(withoutSpace(banner)).toContain(withoutSpace(LOOK_UP.commands));
      follow(LOOK_UP);
      await killAll();

      const dev = await startAs('first', '-dev');
      expect([read('health/service/web'), dev.output()]).toEqual([[], expect.stringContaining('in memory')]);
      await killAll();

      await startAs('second');
      await expect.poll(() => read('health/service/web?passing')).toHaveLength(1);
      expect(read('catalog/nodes')).toHaveLength(1);
    });

    test('a start whose agent fails reports no success', async () => {
      writeFileSync(join(folder.path, 'server_metadata.json'), '{"last_seen_unix":1}');
      const failed = launch('start', `-data-dir=${folder.path}`, '-hcl=server_rejoin_age_max = "168h"');
      expect(await failed.exited).toMatchObject({ code: 1 });
      expect(failed.output()).toContain('raise or remove the setting');
      expect(failed.output()).not.toContain('Proconsul is running');
    });

    test('SIGTERM to npm alone stops every process', async () => {
      // The build is stubbed out, because it would replace the files that other tests are running.
      const scripts = { build: 'true', start: manifest.scripts.start };
      writeFileSync(join(folder.path, 'package.json'), JSON.stringify({ scripts }));
      symlinkSync(join(ROOT, 'launch'), join(folder.path, 'launch'));
      const args = ['start', `--prefix=${folder.path}`, '--no-update-notifier'];
      const npm = startProcess({ name: 'npm', program: 'npm', args, wrapper: inside() });
      await eventually(() => npm.output().includes('Proconsul is running'), 'the start');
      npm.kill('SIGTERM');
      await eventually(() => execFileSync('ip', ['netns', 'pids', network.hub]).length === 0);
    });

    test('the quick start works on a cluster', async () => {
      const cluster = launch('cluster');
      try {
        await eventually(() => cluster.output().includes('Ctrl-C stops everything'), 'the start');
        expect(cluster.output()).toMatch(/Web UI: http:\/\/127.0.0.1:8500\/ui\/.*data is temporary/s);
        await followQuickStart();
      } finally {
        await cluster.stop('SIGINT', 120_000);
      }
    });

    test('a cluster leaves neither processes nor files', async () => {
      const cluster = launch('cluster');
      const dataRoot = () => /data in (\S+)/.exec(cluster.output())?.[1];
      const path = await eventually(dataRoot, 'the folder');
      await eventually(() => existsSync(join(path, 'server1/raft')), 'data');
      // Both the terminal and npm send the signal.
      cluster.kill('SIGINT');
      cluster.kill('SIGINT');
      expect(await cluster.exited).toMatchObject({ code: 0 });
      expect(existsSync(path)).toBe(false);
      expect(execFileSync('ip', ['netns', 'pids', network.hub], { encoding: 'utf8' })).toBe('');
    });
  },
);

test.runIf(hasTool('jq')).each([false, true])(
  'the first examples and stale reads log no warning (ACLs: %s)',
  async (isSecured) => {
    await using cluster = await startCluster({ servers: 1, clients: 1, isSecured });
    const gateway = cluster.firstGateway;
    const logs = () => [...cluster.agents, gateway].map((member) => member.process.output());
    const started = logs();
    const [exporter] = documentedCommands('guides/prometheus.md', 'Scrape your own machine');
    const withToken = `curl() { command curl -H "$AUTH" "$@"; }\n`;
    // The gateway stands in for the exporter, so that the check passes.
    const script = (exporter + withToken + LOOK_UP.commands + DEREGISTER.commands)
      .replace(/^dig .*/gm, '')
      .replaceAll('http://127.0.0.1:8500', gateway.url)
      .replace(/http:\/\/\S+:9100\/metrics/, `${gateway.url}/health`);
    const env = { ...process.env, API: `${gateway.url}/v1`, AUTH: `X-Consul-Token: ${cluster.token}` };
    await promisify(execFile)('sh', ['-ec', script], { env });
    for (let n = 0; n < 10; n++) {
      await cluster.call(gateway, 'catalog/services?stale');
      expect((await cluster.fetch(gateway, 'catalog/services?stale', { headers: {} })).status).toBe(200);
      await pace(500);
    }
    expect(await cluster.call(gateway, 'health/service/node')).toHaveLength(1);
    expect(
      logs().flatMap((log, i) => log.slice(started[i].length).match(/.*\[(WARN|ERROR)\].*/g) ?? []),
    ).toEqual([]);
  },
);
