/** Locates optional test dependencies. Tests skip when one is missing, except in CI, where they fail. */

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { canMakeNamespaces } from '../chaos/network.ts';

/** Whether the program is installed. Throws in CI if it is not. */
export function hasTool(name: string): boolean {
  const isInstalled = spawnSync('sh', ['-c', `command -v ${name}`]).status === 0;
  if (!isInstalled && process.env.PROCONSUL_REQUIRE_TOOLS === '1')
    throw new Error(`${name} must be installed here`);
  if (!isInstalled) process.stderr.write(`skipping tests that need ${name}: it is not installed\n`);
  return isInstalled;
}

/**
 * Returns PROCONSUL_PROMETHEUS or the Prometheus on PATH, provided that it supports `consul_sd_configs`,
 * which some distributions omit.
 */
export function findPrometheus(): string | undefined {
  const program = process.env.PROCONSUL_PROMETHEUS ?? 'prometheus';
  if (supportsDiscovery(program, "consul_sd_configs: [{server: 'localhost:8500'}]")) return program;
  return missing('a Prometheus with consul_sd_configs (PROCONSUL_PROMETHEUS)');
}

/** Returns the Prometheus 2 that `.ci/run` installs. */
export function findPrometheus2(): string | undefined {
  const program = join(import.meta.dirname, '../../.cache/conda/prometheus/bin/prometheus');
  return existsSync(program) ? program : missing('Prometheus 2 (.cache/conda/prometheus)');
}

/** Finds a Prometheus that supports `http_sd_configs` (2.28 and later), also trying the system's. */
export function findPrometheusWithHttp(): string | undefined {
  const programs = [process.env.PROCONSUL_PROMETHEUS ?? 'prometheus', 'prometheus', '/usr/bin/prometheus'];
  const found = programs.find((each) =>
    supportsDiscovery(each, "http_sd_configs: [{url: 'http://localhost/'}]"),
  );
  return found ?? missing('a Prometheus with http_sd_configs (2.28 or later)');
}

function supportsDiscovery(program: string, config: string): boolean {
  const dir = mkdtempSync(join(tmpdir(), 'promtool-'));
  try {
    const file = join(dir, 'prometheus.yml');
    writeFileSync(file, `scrape_configs:\n  - job_name: a\n    ${config}\n`);
    const tool = program.replace(/prometheus$/, 'promtool');
    return spawnSync(tool, ['check', 'config', file]).status === 0;
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Returns PROCONSUL_CONSUL or the Consul on PATH. */
export function findConsul(): string | undefined {
  const program = process.env.PROCONSUL_CONSUL ?? 'consul';
  const version = spawnSync(program, ['version'], { encoding: 'utf8' });
  if (version.status === 0 && version.stdout.startsWith('Consul v')) return program;
  return missing('Consul (PROCONSUL_CONSUL)');
}

/** Returns the consul_exporter that `.ci/run` builds. */
export function findConsulExporter(): string | undefined {
  const program = join(import.meta.dirname, '../../.cache/programs/consul_exporter');
  return existsSync(program) ? program : missing('consul_exporter (.cache/programs)');
}

/** Returns the directory with the ansible-playbook and ansible-lint that `.ci/run` installs. */
export function findAnsible(): string | undefined {
  const directory = join(import.meta.dirname, '../../.cache/conda/ansible/bin');
  return existsSync(join(directory, 'ansible-lint')) ? directory : missing('Ansible (.cache/conda/ansible)');
}

/**
 * Finds a Python that can `import consul`: the one on PATH, or the system's, for which Debian installs
 * python3-consul.
 */
export function findPythonConsul(): string | undefined {
  const canImport = (program: string) => spawnSync(program, ['-c', 'import consul.base']).status === 0;
  return ['python3', '/usr/bin/python3'].find(canImport) ?? missing('python3-consul');
}

/** Whether this process can create and link network namespaces (requires iproute2 and root). */
export function canUseNamespaces(): boolean {
  const isPermitted = canMakeNamespaces();
  if (!isPermitted) missing('permission to create network namespaces (iproute2, root)');
  return isPermitted;
}

/** macOS includes a `dig` that predates DNS over HTTPS. */
export function hasDigWithDoh(): boolean {
  const hasDoh = String(spawnSync('dig', ['-h']).stdout).includes('http-plain');
  if (!hasDoh) missing('dig 9.18 or later');
  return hasDoh;
}

/** Reports a skip. @throws Error in CI */
export function missing(dependency: string): undefined {
  if (process.env.PROCONSUL_REQUIRE_TOOLS === '1') throw new Error(`${dependency} is required`);
  process.stderr.write(`skipping tests that need ${dependency}: not available\n`);
  return undefined;
}

/** Runs `dig` and returns its trimmed output. */
export function dig(...args: string[]): string {
  return execFileSync('dig', ['+time=5', '+tries=2', ...args], { encoding: 'utf8' }).trim();
}
