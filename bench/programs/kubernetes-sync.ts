/**
 * The time from a pod's readiness change until a blocking query through the gateway returns it, with a real API server
 * and EndpointSlice controller. No kubelet runs. Then counts the syncer's writes while nothing changes. Needs root, and
 * the programs that `.ci/run` installs.
 *
 * npm run bench:kubernetes -- [--services 50] [--pods 100] [--changes 500] [--idle-seconds 130]
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { HealthEntry } from '../../shared/model/catalog.ts';
import { startKubernetes } from '../../test/acceptance/programs/kubernetes-cluster.ts';
import {
  createNode,
  createPod,
  createService,
  createSyncToken,
  setReady,
  startSyncer,
} from '../../test/acceptance/programs/kubernetes-workloads.ts';
import { runScenario } from '../../test/acceptance/programs/scenario.ts';
import { parseFlags } from '../harness/flags.ts';
import { cpuUs, residentKib } from '../harness/process-usage.ts';

/** Below the controller's default limit of 20 requests per second. */
const CHANGE_INTERVAL_MS = 150;
const WRITERS = 8;

const flags = parseFlags({
  services: { type: 'string', default: '50' },
  pods: { type: 'string', default: '100' },
  changes: { type: 'string', default: '500' },
  // Covers two of the syncer's full comparisons.
  'idle-seconds': { type: 'string', default: '130' },
});
const services = Number(flags.services);
const total = services * Number(flags.pods);
const changes = Math.min(Number(flags.changes), total);
const appOf = (pod: number) => `app-${pod % services}`;

await runScenario([], 3, async (scenario) => {
  const { cluster, gateway, until } = scenario;
  const kubernetes = await startKubernetes(scenario);
  await createNode(kubernetes, 'node1', '192.0.2.1');
  const pods = Array.from({ length: total }, (_, pod) => pod).values();
  const createPods = async () => {
    for (const pod of pods)
      await createPod(kubernetes, appOf(pod), `pod-${pod}`, `10.1.${pod >> 8}.${pod & 255}`);
  };
  await Promise.all(Array.from({ length: WRITERS }, createPods));
  for (let n = 0; n < services; n++)
    await createService(kubernetes, appOf(n), { selector: { app: appOf(n) } });
  kubernetes.startController();
  const env = { CONSUL_HTTP_ADDR: gateway.url, CONSUL_HTTP_TOKEN: await createSyncToken(scenario, 'prod') };
  const syncer = await startSyncer(['-cluster=prod'], env);
  await until(async () => (await syncer.metric('instances')) === total);

  const read = async (path: string, index = '0') => {
    const response = await cluster.fetch(gateway, `${path}?index=${index}`);
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return { index: response.headers.get('X-Consul-Index') ?? '', value: await response.json() };
  };
  async function timeChange(pod: number): Promise<number> {
    const path = `health/service/${appOf(pod)}-default`;
    let { index } = await read(path);
    const startMs = performance.now();
    await setReady(kubernetes, `pod-${pod}`, false);
    for (;;) {
      const response = await read(path, index);
      const entry = (response.value as HealthEntry[]).find(
        ({ Service }) => Service.Meta?.['external-k8s-ref-name'] === `pod-${pod}`,
      );
      if (entry?.Checks[0]?.Status === 'critical') return performance.now() - startMs;
      index = response.index;
    }
  }
  const startCpuUs = cpuUs([syncer.pid]);
  // Changes start on a schedule, so that a stall counts against every change that it delays.
  const pending: Promise<number>[] = [];
  for (let pod = 0; pod < changes; pod++)
    pending.push(sleep(pod * CHANGE_INTERVAL_MS).then(() => timeChange(pod)));
  const latencies = (await Promise.all(pending)).sort((a, b) => a - b);
  const quantile = (q: number) => latencies[Math.ceil(q * changes) - 1]?.toFixed(0);
  console.log(
    `${total} endpoints, ${changes} changes: p50 ${quantile(0.5)} ms, p99 ${quantile(0.99)} ms, max ${quantile(1)} ms`,
  );
  console.log(
    `syncer: ${((cpuUs([syncer.pid]) - startCpuUs) / 1000 / changes).toFixed(1)} ms of CPU time per change`,
  );

  const progress = async () => ({
    writes:
      (await syncer.metric('instances_written_total')) + (await syncer.metric('instances_removed_total')),
    index: Number((await read('health/node/k8s-sync-prod')).index),
  });
  await until(async () => (await progress()).writes >= total + changes);
  const before = await progress();
  await sleep(Number(flags['idle-seconds']) * 1000);
  const after = await progress();
  console.log(
    `${flags['idle-seconds']} s idle: ${after.writes - before.writes} writes, index +${after.index - before.index}`,
  );
  console.log(`syncer: ${(residentKib(syncer.pid) / 1024).toFixed(0)} MiB resident`);
});
