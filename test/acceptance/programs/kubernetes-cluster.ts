/** A Kubernetes control plane for scenarios: etcd, kube-apiserver with RBAC, and the EndpointSlice controller. */

import { readFileSync, writeFileSync } from 'node:fs';
import { Agent, fetch } from 'undici';
import type { LocalProcess } from '../../../launch/process.ts';
import type { Scenario } from './scenario.ts';

const [CERT, KEY, CA] = ['init/client/cert.pem', 'init/client/key.pem', 'init/consul-agent-ca.pem'];
const FIRST_PORT = 6443;
export const ADMIN_TOKEN = 'admin-token';

export interface Kubernetes {
  readonly url: string;
  /** Trusts the API server's certificate. */
  readonly dispatcher: Agent;
  /** Calls the API as an administrator. `PATCH` sends a merge patch. */
  call(method: string, path: string, body?: unknown): Promise<unknown>;
  stopApi(): Promise<void>;
  startApi(): Promise<void>;
  startController(): void;
}

/** @param index distinguishes the clusters of one scenario. Cluster 0 starts etcd and is kubectl's context. */
export async function startKubernetes({ sh, start, until }: Scenario, index = 0): Promise<Kubernetes> {
  const port = FIRST_PORT + index;
  const url = `https://127.0.0.1:${port}`;
  const dispatcher = new Agent({ connect: { ca: readFileSync(CA) } });
  if (index === 0) {
    writeFileSync('users.csv', `${ADMIN_TOKEN},admin,1,system:masters\n`);
    start('etcd --unsafe-no-fsync --log-level error');
    await sh(`cp ${CA} kubernetes-ca.pem
      kubectl config set-cluster test --server ${url} --certificate-authority kubernetes-ca.pem
      kubectl config set-credentials admin --token ${ADMIN_TOKEN}
      kubectl config set-context test --cluster test --user admin
      kubectl config use-context test`);
  }
  let api: LocalProcess | undefined;
  const cluster: Kubernetes = {
    url,
    dispatcher,
    async call(method, path, body) {
      const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
      const headers = { authorization: `Bearer ${ADMIN_TOKEN}`, 'content-type': type };
      const response = await fetch(url + path, {
        method,
        headers,
        dispatcher,
        body: JSON.stringify(body) ?? null,
      });
      const text = await response.text();
      if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
      return text.startsWith('{') ? JSON.parse(text) : text;
    },
    stopApi: async () => api?.stop('SIGKILL'),
    async startApi() {
      api = start(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --etcd-prefix /cluster${index} \
        --bind-address 127.0.0.1 --secure-port ${port} --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
        --tls-cert-file ${CERT} --tls-private-key-file ${KEY} --service-cluster-ip-range 10.96.0.0/16 \
        --service-account-key-file ${KEY} --service-account-signing-key-file ${KEY} --service-account-issuer ${url} \
        --authorization-mode RBAC --token-auth-file users.csv --disable-admission-plugins ServiceAccount`);
      await until(() => cluster.call('GET', '/readyz'));
      await until(() => cluster.call('GET', '/api/v1/namespaces/default/services/kubernetes'));
    },
    startController: () =>
      void start(`kube-controller-manager --kubeconfig .kube/config --master ${url} --secure-port 0 \
        --leader-elect=false --controllers endpointslice`),
  };
  await cluster.startApi();
  return cluster;
}
