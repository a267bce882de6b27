/** Two Prometheus servers that discover the same targets, as a highly available pair does. */

import { freePorts } from '../../shared/testing/ports.ts';
import { startPrometheusWith } from '../../test/e2e/prometheus.ts';
import type { MonitoredCluster } from './monitored-cluster.ts';

export const TAG = 'node-exporter';

/** What one server's own metrics say. */
export interface Discovery {
  readonly targets: number;
  /** Responses that changed a service. */
  readonly updates: number;
  /** Finished requests for a service, including expired and failed ones. */
  readonly requests: number;
  readonly failures: number;
}

export interface Discoverers {
  read(): Promise<Discovery[]>;
  /** Changes the job, because an unchanged one keeps its watches. */
  reload(): void;
  /** The latest lines of the servers' logs that report one. */
  errors(): string[];
}

export async function startDiscoverers(
  program: string,
  cluster: MonitoredCluster,
  token: string,
  cleanup: AsyncDisposableStack,
  count = 2,
  tag = TAG,
): Promise<Discoverers> {
  const config = (separator: string) => configFor(cluster, token, tag, separator);
  const servers = (await freePorts(count)).map((port) => startPrometheusWith(program, config(','), port));
  for (const server of servers) cleanup.defer(() => server.stop());
  return {
    read: () => Promise.all(servers.map(async (server) => parse(await server.metrics()))),
    errors: () =>
      servers.flatMap(
        (server) =>
          server
            .log()
            .match(/.*level=error.*/gi)
            ?.slice(-3) ?? [],
      ),
    reload() {
      for (const server of servers) server.reload(config(';'));
    },
  };
}

/** Drops all targets after discovery, because scrapes would only compete with the cluster for CPU. */
function configFor(
  { caFile, frontEnd }: MonitoredCluster,
  token: string,
  tag: string,
  separator: string,
): string {
  const tls = caFile === undefined ? '' : `, scheme: https, tls_config: { ca_file: '${caFile}' }`;
  return `scrape_configs:
  - job_name: targets
    consul_sd_configs:
      - { server: '${frontEnd.url.host}', token: '${token}', tags: [${tag}], tag_separator: '${separator}'${tls} }
    relabel_configs: [{ source_labels: [__address__], regex: '.*', action: drop }]
`;
}

function parse(metrics: string): Discovery {
  const value = (series: string) =>
    Number(new RegExp(`^prometheus_sd_${series}\\S* (\\S+)$`, 'm').exec(metrics)?.[1] ?? 0);
  return {
    targets: value('discovered_targets.*name="scrape"'),
    updates: value('received_updates_total.*name="scrape"'),
    requests: value('consul_rpc_duration_seconds_count.*call="service"'),
    failures: value('consul_rpc_failures_total'),
  };
}
