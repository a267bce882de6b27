/** Runs a real Prometheus that discovers targets only through the gateway. */

import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fetchJson } from '../../launch/programs.ts';

export interface Target {
  readonly labels: Readonly<Record<string, string>>;
  /** Labels before relabeling. */
  readonly discoveredLabels: Readonly<Record<string, string>>;
  readonly scrapeUrl: string;
  readonly health: string;
}

export interface Prometheus {
  /** Returns the active targets, or undefined while Prometheus is unreachable. */
  targets(): Promise<readonly Target[] | undefined>;
  /**
   * Counts discovered targets, which is much cheaper than listing them. Returns 0 while Prometheus is
   * unreachable.
   */
  discovered(): Promise<number>;
  /** Returns its own metrics, or '' while it is unreachable. */
  metrics(): Promise<string>;
  /** @param config the new text of prometheus.yml */
  reload(config: string): void;
  /** The most recent log output. */
  log(): string;
  stop(): Promise<void>;
}

/** Uses `consul_sd_configs`, keeps services tagged `node-exporter` and maps metadata to labels. */
export function startPrometheus(program: string, gatewayAddress: string, port: number): Prometheus {
  return startPrometheusWith(program, configFor(gatewayAddress), port);
}

/** @param config the text of prometheus.yml */
export function startPrometheusWith(program: string, config: string, port: number): Prometheus {
  const dir = mkdtempSync(join(tmpdir(), 'prometheus-'));
  const file = join(dir, 'prometheus.yml');
  writeFileSync(file, config);
  const child = spawn(
    program,
    [
      `--config.file=${file}`,
      `--storage.tsdb.path=${join(dir, 'data')}`,
      `--web.listen-address=127.0.0.1:${port}`,
    ],
    { stdio: ['ignore', 'ignore', 'pipe'] },
  );
  let log = '';
  child.stderr.on('data', (bytes) => {
    log = (log + bytes).slice(-4096);
  });
  const exited = new Promise((resolve) => child.once('exit', resolve));
  const metrics = () => fetchText(`http://127.0.0.1:${port}/metrics`);
  return {
    metrics,
    reload(text) {
      writeFileSync(file, text);
      child.kill('SIGHUP');
    },
    async targets() {
      type TargetsResponse = { data: { activeTargets: Target[] } };
      return (await fetchJson<TargetsResponse>(`http://127.0.0.1:${port}/api/v1/targets`))?.data
        .activeTargets;
    },
    async discovered() {
      const text = await metrics();
      const counts = text.matchAll(/^prometheus_sd_discovered_targets\{.*name="scrape".*\} (\d+)$/gm);
      return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
    },
    log: () => log,
    async stop() {
      child.kill('SIGKILL');
      await exited;
      rmSync(dir, { recursive: true, force: true });
    },
  };
}

async function fetchText(url: string): Promise<string> {
  try {
    return await (await fetch(url)).text();
  } catch {
    // Prometheus is not listening yet.
    return '';
  }
}

function configFor(gatewayAddress: string): string {
  return `
global:
  scrape_interval: 1s
scrape_configs:
  - job_name: consul-node-exporter
    consul_sd_configs:
      - server: '${gatewayAddress}'
        services: []
        refresh_interval: 1s
    relabel_configs:
      - source_labels: [__meta_consul_tags]
        regex: .*node-exporter.*
        action: keep
      - regex: __meta_consul_service_metadata_(.+)
        action: labelmap
`;
}
