/** The main job on a secured cluster whose disks take a second per write. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { startCluster } from '../../launch/local-cluster.ts';
import { eventuallyHolds } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { SlowDisks } from '../chaos/slow-disks.ts';
import { documentedPage } from '../e2e/documented-commands.ts';
import { startPrometheusWith } from '../e2e/prometheus.ts';
import { findPrometheus, findPrometheus2, hasTool } from '../e2e/tools.ts';

const PROGRAMS = [findPrometheus2(), findPrometheus()];
const PORTS = Array.from({ length: 10 }, (_, i) => 9000 + i);

/** The two discovery jobs of the guide. */
function printedJobs(cluster) {
  return [...documentedPage('guides/prometheus.md').matchAll(/^```yaml\n(.*?)^```/gms)].flatMap(
    ([, text]) =>
      parse(
        text
          .replace('127.0.0.1:8500', new URL(cluster.firstGateway.url).host)
          .replace('prometheus.token', join(cluster.folder, 'init/discovery.token')),
      ).scrape_configs,
  );
}

test.runIf(PROGRAMS.every(Boolean) && hasTool('cc') && hasTool('curl'))(
  'curl registers services through the gateway, and Prometheus 2 and 3 discover them',
  async () => {
    using disks = new SlowDisks();
    await using cluster = await startCluster({ servers: 3, clients: 1, isSecured: true, env: disks.env });
    const term = async () => (await cluster.call(cluster.servers[0], 'agent/self')).Stats.raft.term;
    const firstTerm = await term();
    disks.delay(1000);
    const curl = (path, ...args) =>
      promisify(execFile)('curl', [
        ...['-sS', '--fail-with-body', '-X', 'PUT', '-H', `X-Consul-Token: ${cluster.token}`],
        ...[`${cluster.firstGateway.url}/v1/agent/service/${path}`, ...args],
      ]);
    const jobs = printedJobs(cluster);
    expect(jobs.map(({ job_name }) => job_name)).toEqual(['services', 'consul']);
    for (const job of jobs) (job.http_sd_configs ?? job.consul_sd_configs)[0].refresh_interval = '1s';
    const ports = await freePorts(PROGRAMS.length);
    const config = JSON.stringify({ scrape_configs: jobs });
    const servers = PROGRAMS.map((program, i) => startPrometheusWith(program, config, ports[i]));
    onTestFinished(() => Promise.all(servers.map((each) => each.stop())));
    const expectTargets = (wanted) =>
      eventuallyHolds(async () => {
        const expected = jobs.flatMap(({ job_name }) =>
          wanted.map((port) => `${job_name} 127.0.0.9:${port}`),
        );
        for (const prometheus of servers) {
          const found = (await prometheus.targets())?.map(({ labels }) => `${labels.job} ${labels.instance}`);
          expect(found?.sort()).toEqual(expected.sort());
        }
      });

    await Promise.all(
      PORTS.map((Port) => {
        const service = { ID: `web-${Port}`, Name: 'web', Address: '127.0.0.9', Port, Tags: ['metrics'] };
        return curl(
          'register',
          '-d',
          JSON.stringify({ ...service, Check: { TTL: '1h', Status: 'passing' } }),
        );
      }),
    );
    await expectTargets(PORTS);
    await curl(`deregister/web-${PORTS[0]}`);
    await expectTargets(PORTS.slice(1));
    expect(await term()).toBe(firstTerm);
  },
);
