/**
 * Runs every Prometheus job that the project prints or ships with both versions, on a secured cluster. Only addresses,
 * directories and job names are replaced.
 *
 * @module-tag default-tier
 */

import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { scrapeConfig } from '../../../gateway/ui/instance-editing/scrape-config.tsx';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus, findPrometheus2 } from '../../e2e/tools.ts';

const ROOT = join(import.meta.dirname, '../../..');
/** Its cluster has no ACLs. */
const OPEN_EXAMPLE = 'docs/examples/docker/prometheus.yml';
const EXPORTER = '127.0.0.9:9';
const PROGRAMS = { 2: findPrometheus2(), 3: findPrometheus() };

let secured: LocalCluster;
let open: LocalCluster;

const hostOf = (url: string) => new URL(url).host;
const register = (cluster, member, Name, address) => {
  const [Address, port] = address.split(':');
  return cluster.call(member, 'agent/service/register', {
    Name,
    Address,
    Port: Number(port),
    Tags: ['metrics'],
  });
};

beforeAll(async () => {
  const settings = { telemetry: { prometheus_retention_time: '1m' } };
  [secured, open] = await Promise.all([
    startCluster({ servers: 1, isSecured: true, settings }),
    startCluster({ servers: 1 }),
  ]);
  const client = (name: string) => join(secured.folder, 'init/client', name);
  const tls = { GATEWAY_TLS_CERT: client('cert.pem'), GATEWAY_TLS_KEY: client('key.pem') };
  const https = await secured.gateway('https', tls);
  https.start();
  await eventually(() => https.process.output().includes('gateway is listening'));
  const gateway = secured.firstGateway;
  const Rules = 'operator = "read" agent_prefix "" { policy = "read" }';
  await secured.call(gateway, 'acl/policy', { Name: 'metrics', Rules });
  const { SecretID } = await secured.call(gateway, 'acl/token', { Policies: [{ Name: 'metrics' }] });
  const [discovery, ca] = ['discovery.token', 'consul-agent-ca.pem'].map((name) =>
    secured.readInitFile(name),
  );
  const files = {
    'monitoring.token': SecretID,
    'discovery.token': discovery,
    'lookup.token': discovery,
    'prometheus.token': discovery,
    'ca.pem': ca,
    'consul-agent-ca.pem': ca,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(secured.folder, name), text);
  await register(secured, gateway, 'gateway', hostOf(gateway.url));
  await register(open, open.agents[0], 'exporter', EXPORTER);
});
afterAll(() => Promise.all([secured?.stop(), open?.stop()]));

/** The configurations, by the file that has them. */
function printedConfigs(): [string, string][] {
  const args = ['grep', '-lE', '^scrape_configs:', '--', '*.md', '*.yml', '*.yaml', ':!CHANGELOG.md'];
  const files = execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim().split('\n');
  const inFiles = files.flatMap((file) =>
    [...readFileSync(join(ROOT, file), 'utf8').matchAll(/^scrape_configs:\n(?:(?: .*)?\n)+/gm)].map(
      ([text]) => [file, text],
    ),
  );
  const token = secured.readInitFile('discovery.token').trim();
  const fromUi = [{}, { mode: 'blackbox', exporter: EXPORTER, module: 'http_2xx' }].map((settings) => [
    'the web UI',
    scrapeConfig(new URL(secured.firstGateway.url), 'dc1', true, (name) => settings[name] ?? '').replace(
      'REPLACE_ME',
      token,
    ),
  ]);
  return [...inFiles, ...fromUi];
}

function localized(text: string): string {
  return text
    .replace(/\[('?[\w.]+:8501'?(, )?)+\]/g, `['${hostOf(secured.gatewayNodes[0])}']`)
    .replace(/(127\.0\.0\.1|gateway|gateway\.example\.com):8500/g, hostOf(secured.firstGateway.url))
    .replace('192.0.2.1:8500', `127.0.0.1:${secured.gateways[1].port}`)
    .replace('proconsul:8500', hostOf(open.agents[0].url))
    .replace(/_file: (?:[\w/]+\/)?/g, `_file: ${secured.folder}/`);
}

function jobsFor(version: string) {
  return printedConfigs().flatMap(([file, text], i) => {
    // As the comment on that line says.
    const usable =
      version === '2' && file === 'docker/prometheus.yml'
        ? text.replace(/.*fallback_scrape_protocol:.*\n/, '')
        : text;
    // The README's job is for `npm start`, which has no ACLs.
    const addressed =
      file === 'README.md' ? usable.replace('127.0.0.1:8500', hostOf(open.firstGateway.url)) : usable;
    const { scrape_configs } = parse(localized(addressed));
    return scrape_configs.map((job) => ({ ...job, job_name: `${file} ${i} ${job.job_name}` }));
  });
}

describe.each(Object.entries(PROGRAMS))('Prometheus %s', (version, program) => {
  const start = async (jobs) => {
    const [port] = await freePorts(1);
    const config = JSON.stringify({ global: { scrape_interval: '2s' }, scrape_configs: jobs });
    const prometheus = startPrometheusWith(program, config, port);
    onTestFinished(() => prometheus.stop());
    return prometheus;
  };
  const addressesOf = async (prometheus) =>
    (await prometheus.targets())?.map(({ discoveredLabels }) => discoveredLabels.__address__);

  test.runIf(program)('every job discovers its targets, or scrapes them with its token', async () => {
    await register(secured, secured.firstGateway, 'exporter', EXPORTER);
    const jobs = jobsFor(version);
    expect(jobs.map(({ job_name }) => job_name.split(' ')[0])).toEqual(
      expect.arrayContaining([
        'README.md',
        'docs/guides/prometheus.md',
        'docker/prometheus.yml',
        OPEN_EXAMPLE,
      ]),
    );
    const prometheus = await start(jobs);
    const works = (job, { discoveredLabels, health, scrapePool }) =>
      scrapePool === job.job_name &&
      (job.static_configs || job.authorization ? health === 'up' : discoveredLabels.__address__ === EXPORTER);
    await eventually(async () => {
      const targets = (await prometheus.targets()) ?? [];
      const failing = jobs.filter((job) => !targets.some((target) => works(job, target)));
      expect(
        failing.map(({ job_name }) => job_name),
        prometheus.log(),
      ).toEqual([]);
      return true;
    });
  });

  test.runIf(program)(
    'HTTP discovery reports a missing token, and drops a service that scales to zero',
    async () => {
      await register(secured, secured.firstGateway, 'scaling', '127.0.0.8:8');
      const printed = jobsFor(version).find((job) => job.http_sd_configs).http_sd_configs[0];
      const withToken = { ...printed, url: `${printed.url}&service=scaling`, refresh_interval: '1s' };
      const prometheus = await start([
        { job_name: 'token', http_sd_configs: [withToken] },
        { job_name: 'anonymous', http_sd_configs: [{ ...withToken, authorization: undefined }] },
      ]);
      await eventually(async () => String(await addressesOf(prometheus)) === '127.0.0.8:8');
      await eventually(() => prometheus.log().includes('403 Forbidden'), 'Prometheus to log the refusal');
      await secured.call(secured.firstGateway, 'agent/service/deregister/scaling', {});
      await eventually(async () => (await addressesOf(prometheus))?.length === 0);
    },
  );
});
