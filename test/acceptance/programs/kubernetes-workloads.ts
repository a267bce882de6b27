/** Kubernetes objects and syncer processes for the test and the benchmark of `sync kubernetes`. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CURRENT } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import type { Kubernetes } from './kubernetes-cluster.ts';
import type { Scenario } from './scenario.ts';

export const DEFAULT_NAMESPACE = '/api/v1/namespaces/default';
const GUIDE = readFileSync(join(import.meta.dirname, '../../../docs/guides/kubernetes-sync.md'), 'utf8');

/** The guide's first code block in this language. */
export const documented = (language: string): string =>
  new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\``, 'ms').exec(GUIDE)?.[1] ?? '';

/** @returns a token with the documented policy and `moreRules` */
export async function createSyncToken({ api }: Scenario, cluster: string, moreRules = ''): Promise<string> {
  await api('acl/policy', {
    Name: cluster,
    Rules: documented('hcl').replaceAll('prod', cluster) + moreRules,
  });
  return (await api<{ SecretID: string }>('acl/token', { Policies: [{ Name: cluster }] })).SecretID;
}

export interface Syncer extends LocalProcess {
  get(path: string): Promise<Response>;
  metric(name: string): Promise<number>;
}

export async function startSyncer(args: readonly string[], env: Record<string, string>): Promise<Syncer> {
  const listen = `127.0.0.1:${await freePorts(1)}`;
  const get = (path: string) => fetch(`http://${listen}${path}`);
  return {
    ...startProcess({
      name: 'syncer',
      args: [CURRENT.agent, 'sync', 'kubernetes', '-listen', listen, ...args],
      env,
    }),
    get,
    metric: async (name) =>
      Number(new RegExp(`^proconsul_sync_${name} (.*)`, 'm').exec(await (await get('/metrics')).text())?.[1]),
  };
}

export async function createNode({ call }: Kubernetes, name: string, address: string): Promise<void> {
  const labels = { 'topology.kubernetes.io/zone': 'zone-a', 'topology.kubernetes.io/region': 'north' };
  const status = { addresses: [{ type: 'InternalIP', address }] };
  await call('POST', '/api/v1/nodes', { metadata: { name, labels }, status });
}

/** Creates an annotated Service with the port 80. */
export async function createService(
  { call }: Kubernetes,
  name: string,
  spec: object,
  namespace = 'default',
): Promise<void> {
  const metadata = { name, annotations: { 'consul.hashicorp.com/service-sync': 'true' } };
  const ports = [{ name: 'http', port: 80, targetPort: 8080 }];
  await call('POST', `/api/v1/namespaces/${namespace}/services`, { metadata, spec: { ports, ...spec } });
}

/** Creates a ready pod on `node1`, and reports its status as a kubelet would. */
export async function createPod(
  kubernetes: Kubernetes,
  app: string,
  name: string,
  ip: string,
): Promise<void> {
  const spec = { nodeName: 'node1', containers: [{ name: 'main', image: 'none' }] };
  await kubernetes.call('POST', `${DEFAULT_NAMESPACE}/pods`, { metadata: { name, labels: { app } }, spec });
  await setReady(kubernetes, name, true, { phase: 'Running', podIP: ip, podIPs: [{ ip }] });
}

export async function setReady(
  { call }: Kubernetes,
  pod: string,
  isReady: boolean,
  more: object = {},
): Promise<void> {
  const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False' }];
  await call('PATCH', `${DEFAULT_NAMESPACE}/pods/${pod}/status`, { status: { ...more, conditions } });
}
