/**
 * Upgrades the last release by docs/operate/kubernetes.md while 2,000 instances send heartbeats. `helm.test.ts` runs it in
 * isolation, with both image archives and the chart of the last release as arguments.
 */

import assert from 'node:assert/strict';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { inParallel } from '../../../shared/async/in-parallel.ts';
import { messageOf } from '../../../shared/errors.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { pace } from '../../timing.ts';
import { createNamespace, sh, startKubernetes, until } from './node.ts';

const [releasedImages = '', images = '', releasedChart = ''] = process.argv.slice(2);
const [install = '', connect = '', , upgrade = ''] = documentedCommands('operate/kubernetes.md');
const IDS = Array.from({ length: 2000 }, (_, i) => `web-${i}`);
const PERIOD_MS = 10_000;
const SLICES = 100;

try {
  await startKubernetes(releasedImages);
  await sh(`ctr --namespace k8s.io images import '${images}'`);
  symlinkSync(join(import.meta.dirname, '../../../packaging'), 'packaging');
  await createNamespace('proconsul');
  writeFileSync(
    'values.yaml',
    'image: { repository: registry.example/proconsul }\nservers: { antiAffinity: preferred }\n',
  );
  await sh((install.split('\n')[0] ?? '').replace('packaging/helm', releasedChart));
  await until(connect.replace('curl', 'curl --fail'));
  await upgradesUnderLoad((await sh(`${connect} echo; echo $CONSUL_HTTP_TOKEN`)).split('\n').at(-1) ?? '');
  console.log('passed');
} catch (error) {
  console.error(error);
  const logs =
    'kubectl get pods -A; kubectl -n proconsul logs --prefix --tail 25 -l app.kubernetes.io/name=proconsul';
  console.error(await sh(logs).catch(String));
}
// The end of the PID namespace stops all components and pods.
process.exit();

async function upgradesUnderLoad(token: string): Promise<void> {
  const dispatcher = new Agent({ connect: { ca: readFileSync('ca.pem') }, connections: 64 });
  const failures: string[] = [];
  /** @returns undefined after a failure */
  const call = async (method: 'GET' | 'PUT', path: string, body?: unknown): Promise<string | undefined> => {
    try {
      const options = {
        method,
        dispatcher,
        headers: { 'X-Consul-Token': token },
        body: JSON.stringify(body),
      };
      const response = await request(`https://proconsul.proconsul.svc:8501/v1/${path}`, options);
      const text = await response.body.text();
      if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${text}`);
      return text;
    } catch (error) {
      failures.push(`${new Date().toISOString()} ${path}: ${messageOf(error)}`);
      return undefined;
    }
  };
  const list = async (path: string) => JSON.parse((await call('GET', path)) ?? '[]');
  const registered = new Set<string>();
  let isRunning = true;
  const repeating = async (pauseMs: number, work: (round: number) => Promise<unknown>) => {
    const pending = [];
    for (let n = 0; isRunning; await pace(pauseMs)) pending.push(work(n++));
    await Promise.all(pending);
  };
  const applications = [
    repeating(PERIOD_MS / SLICES, (n) => {
      const due = IDS.filter((id, i) => i % SLICES === n % SLICES && registered.has(id));
      return Promise.all(due.map((id) => call('PUT', `agent/check/pass/service:${id}`)));
    }),
    repeating(1000, async () => {
      for (const { CheckID, ServiceID, Output } of await list('health/state/critical'))
        if (ServiceID.startsWith('web-'))
          failures.push(`${new Date().toISOString()} ${CheckID} is critical: ${Output}`);
    }),
  ];
  try {
    const definition = { Name: 'web', Address: '192.0.2.1', Check: { TTL: '30s', Status: 'passing' } };
    await inParallel(IDS, 16, async (ID) => {
      await call('PUT', 'agent/service/register', { ID, ...definition });
      registered.add(ID);
    });
    await sh(upgrade);
    await sh('kubectl -n proconsul rollout status statefulset,deployment');
    await pace(35_000);
  } finally {
    isRunning = false;
    await Promise.all(applications);
  }
  const sample = failures.filter((_, i) => i % Math.ceil(failures.length / 30) === 0);
  assert.equal(failures.length, 0, `${failures.length} failures, such as:\n${sample.join('\n')}`);
  assert.equal((await list('health/service/web?passing')).length, IDS.length);
}
