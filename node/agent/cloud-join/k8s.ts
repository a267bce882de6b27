/** Kubernetes provider: discovers ready pods by label and field selectors. */

import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { at, type FindAgents, fetchAllPages, fetchJson, listAt, textAt } from './cloud-api.ts';
import { clusterFrom } from './kubeconfig.ts';
import { PluginCredentials } from './kubeconfig-plugin.ts';

const PORT_ANNOTATION = 'consul.hashicorp.com/auto-join-port';

export const findInKubernetes: FindAgents = async (of, cloud) => {
  const cluster = clusterFrom(of('kubeconfig'), cloud.env);
  const { request } = await new PluginCredentials(cloud.clock).authenticate(cluster);
  const search = { labelSelector: of('label_selector'), fieldSelector: of('field_selector'), limit: '500' };
  const pods = `${cluster.url}/api/v1/namespaces/${of('namespace') || 'default'}/pods`;
  const pages = await fetchAllPages(
    (next) => fetchJson(cloud, `${pods}?${new URLSearchParams({ ...search, continue: next })}`, request),
    (page) => textAt(page, 'metadata', 'continue'),
  );
  return pages
    .flatMap((page) => listAt(page, 'items'))
    .filter(isReady)
    .flatMap((pod) => addressOf(pod, /^(?:1|t|true)$/i.test(of('host_network'))));
};

function isReady(pod: unknown): boolean {
  const isUnready = (condition: unknown) =>
    at(condition, 'type') === 'Ready' && at(condition, 'status') !== 'True';
  return textAt(pod, 'status', 'phase') === 'Running' && !listAt(pod, 'status', 'conditions').some(isUnready);
}

/** An annotation may specify the join port, by number or by container port name. */
function addressOf(pod: unknown, isHost: boolean): string[] {
  const ip = textAt(pod, 'status', isHost ? 'hostIP' : 'podIP');
  const wanted = textAt(pod, 'metadata', 'annotations', PORT_ANNOTATION);
  if (ip === '' || wanted === '') return ip === '' ? [] : [ip];
  const named = listAt(pod, 'spec', 'containers')
    .flatMap((container) => listAt(container, 'ports'))
    .filter((port) => at(port, 'name') === wanted)
    .map((port) => Number(at(port, isHost ? 'hostPort' : 'containerPort') ?? 0))
    .find((port) => port > 0);
  const port = named ?? Number(wanted);
  return port > 0 && port <= 65_535 ? [joinHostPort(ip, port)] : [];
}
