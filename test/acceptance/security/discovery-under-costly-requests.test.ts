/**
 * The main job, on a secured cluster with the heap of 512 MiB containers, while a caller without a token repeats the
 * costliest requests that it can send.
 *
 * @module-tag default-tier
 */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus } from '../../e2e/tools.ts';
import { anonymousRequests } from '../../fuzz/costly/scenarios.ts';
import { fill, MEMORY_BYTES, SMALL_HEAP } from '../../fuzz/costly/target.ts';

const program = findPrometheus();

test.skipIf(program === undefined)('Prometheus discovers a service that curl registers', async () => {
  await using cluster = await startCluster({
    servers: 3,
    isSecured: true,
    env: { NODE_OPTIONS: SMALL_HEAP },
    settings: { limits: { memory_max_bytes: MEMORY_BYTES } },
  });
  const gateway = cluster.firstGateway;
  await fill(cluster, await cluster.leader());
  const config = {
    scrape_configs: [
      {
        job_name: 'web',
        consul_sd_configs: [{ server: `127.0.0.1:${gateway.port}`, token: cluster.token, services: ['web'] }],
      },
    ],
  };

  const statuses = new Set();
  const rounds = new Map([gateway, ...cluster.servers].map((via) => [via, 0]));
  let isOver = false;
  const callers = [...rounds.keys()].map(async (via, variant) => {
    while (!isOver) {
      for (const { method, target, body } of anonymousRequests(variant)) {
        const response = await fetch(via.url + target, { method, body, headers: { 'X-Consul-Token': '' } });
        statuses.add(response.status);
        await response.arrayBuffer();
      }
      rounds.set(via, rounds.get(via) + 1);
    }
  });
  const prometheus = startPrometheusWith(program, JSON.stringify(config), (await freePorts(1))[0]);
  try {
    await Promise.race([eventually(() => Math.min(...rounds.values()) > 0), ...callers]);
    const definition = JSON.stringify({ ID: 'web-1', Name: 'web', Address: '127.0.0.1', Port: gateway.port });
    const url = `${gateway.url}/v1/agent/service/register`;
    await promisify(execFile)('curl', [
      '-fsS',
      '-X',
      'PUT',
      '-H',
      `X-Consul-Token: ${cluster.token}`,
      '-d',
      definition,
      url,
    ]);
    await eventually(async () =>
      (await prometheus.targets())?.some(
        ({ discoveredLabels }) => discoveredLabels.__meta_consul_service_id === 'web-1',
      ),
    );
  } finally {
    isOver = true;
    await Promise.all([prometheus.stop(), ...callers]);
  }
  expect(cluster.processes().filter((each) => !each.isRunning())).toEqual([]);
  // The transactions ran, and were not merely turned away.
  expect([...statuses]).toEqual(expect.arrayContaining([200, 409]));
});
