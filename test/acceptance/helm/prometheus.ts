/** A real Prometheus, configured from ServiceMonitors and PrometheusRules as the Prometheus Operator's API describes. */

import { writeFileSync } from 'node:fs';
import { CONDA, type Manifest, sh, start } from './node.ts';

interface SecretKey {
  readonly name: string;
  readonly key: string;
}

interface Endpoint {
  readonly port: string;
  readonly scheme: string;
  readonly path: string;
  readonly params?: object;
  readonly authorization?: { readonly credentials: SecretKey };
  readonly tlsConfig?: { readonly serverName: string; readonly ca: { readonly secret: SecretKey } };
  readonly relabelings: readonly Relabeling[];
  readonly metricRelabelings?: readonly Relabeling[];
}

interface Relabeling {
  readonly sourceLabels?: readonly string[];
  readonly targetLabel?: string;
}

interface Monitor {
  readonly selector: { readonly matchLabels: Readonly<Record<string, string>> };
  readonly endpoints: readonly Endpoint[];
}

interface Series {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [time: number, value: string];
}

const ADDRESS = '127.0.0.1:9090';
const TARGET_LABELS = {
  namespace: 'namespace',
  job: 'service_name',
  service: 'service_name',
  pod: 'pod_name',
  container: 'pod_container_name',
  endpoint: 'endpoint_port_name',
};

/** @returns a function that stops it */
export async function startPrometheus(objects: readonly Manifest[]): Promise<() => Promise<unknown>> {
  const jobs: object[] = [];
  const ruleFiles: string[] = [];
  for (const { kind, metadata, spec } of objects) {
    if (kind === 'PrometheusRule') {
      ruleFiles.push(`${metadata.name}.rules`);
      writeFileSync(`${metadata.name}.rules`, JSON.stringify(spec));
    }
    if (kind !== 'ServiceMonitor') continue;
    const { selector, endpoints } = spec as Monitor;
    for (const [i, endpoint] of endpoints.entries())
      jobs.push({
        job_name: `${metadata.name}/${i}`,
        ...(await jobOf(metadata.namespace, selector, endpoint)),
      });
  }
  const global = { scrape_interval: '2s', evaluation_interval: '1s' };
  writeFileSync('prometheus.json', JSON.stringify({ global, rule_files: ruleFiles, scrape_configs: jobs }));
  const prometheus = start(
    `${CONDA}/prometheus/bin/prometheus --config.file prometheus.json --web.listen-address ${ADDRESS}`,
  );
  return () => prometheus.stop('SIGKILL');
}

/** @returns the value of each series, by the given label */
export async function query(expression: string, label: string): Promise<[string | undefined, number][]> {
  const response = await fetch(`http://${ADDRESS}/api/v1/query?query=${encodeURIComponent(expression)}`);
  const { data }: { data: { result: readonly Series[] } } = await response.json();
  return data.result
    .map(({ metric, value }): [string | undefined, number] => [metric[label], Number(value[1])])
    .sort();
}

async function jobOf(namespace: string, selector: Monitor['selector'], endpoint: Endpoint): Promise<object> {
  const { port, scheme, path, params, authorization, tlsConfig, relabelings } = endpoint;
  const fileOf = async ({ name, key }: SecretKey): Promise<string> => {
    const template = `go-template={{ index .data "${key}" | base64decode }}`;
    await sh(`kubectl -n ${namespace} get secret ${name} -o '${template}' >${name}-${key}`);
    return `${name}-${key}`;
  };
  const meta = (name: string) => ({ source_labels: [`__meta_kubernetes_${name.replace(/\W/g, '_')}`] });
  return {
    kubernetes_sd_configs: [
      { role: 'endpoints', kubeconfig_file: 'kubeconfig', namespaces: { names: [namespace] } },
    ],
    scheme,
    metrics_path: path,
    params,
    authorization: authorization && { credentials_file: await fileOf(authorization.credentials) },
    tls_config: tlsConfig && {
      server_name: tlsConfig.serverName,
      ca_file: await fileOf(tlsConfig.ca.secret),
    },
    relabel_configs: [
      ...Object.entries(selector.matchLabels).map(([name, regex]) => ({
        action: 'keep',
        ...meta(`service_label_${name}`),
        regex,
      })),
      { action: 'keep', ...meta('endpoint_port_name'), regex: port },
      ...Object.entries(TARGET_LABELS).map(([label, source]) => ({ ...meta(source), target_label: label })),
      ...relabelings.map(relabelConfig),
    ],
    metric_relabel_configs: endpoint.metricRelabelings?.map(relabelConfig),
  };
}

function relabelConfig({ sourceLabels, targetLabel, ...rest }: Relabeling): object {
  return { ...rest, source_labels: sourceLabels, target_label: targetLabel };
}
