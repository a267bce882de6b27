/** Kubernetes provider: discovers ready pods by label and field selectors. */

import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { CORE_SCHEMA, loadAll, mergeTag } from 'js-yaml';
import { joinHostPort } from '../../../shared/go-errors.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import { at, type FindAgents, fetchAllPages, fetchJson, listAt, textAt } from './cloud-api.ts';

const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';
/** Consul's annotation, then the alias that earlier releases read. */
const PORT_ANNOTATIONS = ['consul.hashicorp.com/auto-join-port', 'hashicorp/consul-auto-join-port'];

export const findInKubernetes: FindAgents = async (of, cloud) => {
  const { url, token, ...tls } = clusterFrom(of('kubeconfig'), cloud.env);
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const search = { labelSelector: of('label_selector'), fieldSelector: of('field_selector'), limit: '500' };
  const pods = `${url.replace(/\/$/, '')}/api/v1/namespaces/${of('namespace') || 'default'}/pods`;
  const pages = await fetchAllPages(
    (next) =>
      fetchJson(cloud, `${pods}?${new URLSearchParams({ ...search, continue: next })}`, { headers, tls }),
    (page) => textAt(page, 'metadata', 'continue'),
  );
  return pages
    .flatMap((page) => listAt(page, 'items'))
    .filter(isReady)
    .flatMap((pod) => addressOf(pod, /^(?:1|t|true)$/i.test(of('host_network'))));
};

export interface Cluster {
  readonly url: string;
  readonly token?: string | undefined;
  readonly ca?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly rejectUnauthorized: boolean;
}

/** Uses the given kubeconfig, the default kubeconfig, or the in-cluster service account. */
export function clusterFrom(file: string, env: NodeJS.ProcessEnv): Cluster {
  const path = file || env.KUBECONFIG?.split(':')[0] || join(env.HOME ?? homedir(), '.kube', 'config');
  if (file !== '' || existsSync(path)) return clusterOfFile(path);
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = env;
  if (!host || !port) throw new Error(`${path} not found, and the program is not running in a pod`);
  const [token = '', ca = ''] = ['token', 'ca.crt'].map((name) => readTextFile(join(ACCOUNT, name)));
  return {
    url: `https://${joinHostPort(host, Number(port))}`,
    token: token.trim(),
    ca,
    rejectUnauthorized: true,
  };
}

function clusterOfFile(path: string): Cluster {
  const [config] = loadAll(readTextFile(path), { schema: CORE_SCHEMA.withTags(mergeTag) });
  const named = (list: string, name: string, key: string) =>
    at(
      listAt(config, list).find((each) => at(each, 'name') === name),
      key,
    );
  const context = named('contexts', textAt(config, 'current-context'), 'context');
  const cluster = named('clusters', textAt(context, 'cluster'), 'cluster');
  const user = named('users', textAt(context, 'user'), 'user');
  const url = textAt(cluster, 'server');
  if (url === '') throw new Error(`${path} names no server for its current context`);
  const unsupported = ['exec', 'auth-provider', 'username'].find((key) => at(user, key) !== undefined);
  if (unsupported !== undefined)
    throw new Error(`${path} has a user with ${unsupported}: want a token or a certificate`);
  /** Reads a value that is given inline as base64 or as a file path. */
  const contentOf = (of: unknown, key: string) => {
    const inline = textAt(of, `${key}-data`);
    if (inline !== '') return Buffer.from(inline, 'base64').toString();
    const file = textAt(of, key);
    return file === '' ? undefined : readTextFile(resolve(dirname(path), file));
  };
  return {
    url,
    token: textAt(user, 'token') || contentOf(user, 'tokenFile')?.trim(),
    ca: contentOf(cluster, 'certificate-authority'),
    cert: contentOf(user, 'client-certificate'),
    key: contentOf(user, 'client-key'),
    rejectUnauthorized: at(cluster, 'insecure-skip-tls-verify') !== true,
  };
}

function isReady(pod: unknown): boolean {
  const isUnready = (condition: unknown) =>
    at(condition, 'type') === 'Ready' && at(condition, 'status') !== 'True';
  return textAt(pod, 'status', 'phase') === 'Running' && !listAt(pod, 'status', 'conditions').some(isUnready);
}

/** An annotation may specify the join port, by number or by container port name. */
function addressOf(pod: unknown, isHost: boolean): string[] {
  const ip = textAt(pod, 'status', isHost ? 'hostIP' : 'podIP');
  const wanted =
    PORT_ANNOTATIONS.map((name) => textAt(pod, 'metadata', 'annotations', name)).find(Boolean) ?? '';
  if (ip === '' || wanted === '') return ip === '' ? [] : [ip];
  const named = listAt(pod, 'spec', 'containers')
    .flatMap((container) => listAt(container, 'ports'))
    .filter((port) => at(port, 'name') === wanted)
    .map((port) => Number(at(port, isHost ? 'hostPort' : 'containerPort') ?? 0))
    .find((port) => port > 0);
  const port = named ?? Number(wanted);
  return port > 0 && port <= 65_535 ? [joinHostPort(ip, port)] : [];
}
