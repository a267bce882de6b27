/** Generates a Prometheus job that scrapes or probes the registered instances. */

import { PROBE_TARGET_KEY } from '../../../shared/instances/prometheus-target.ts';
import { useHasAcls } from '../acl/acl.ts';
import { parseJson } from '../api.ts';
import { Copy } from '../components/copy.tsx';
import { PageHead } from '../components/parts.tsx';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { record } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { SelectField, TextField } from './fields.tsx';

const DEFAULTS = {
  service: '',
  tag: '',
  mode: '',
  maintenance: '',
  exporter: '127.0.0.1:9115',
  module: 'http_2xx',
};
type Setting = keyof typeof DEFAULTS;

export function ScrapeConfigPage() {
  const { dc, narrow, origin, query } = useScope();
  const hasAcls = useHasAcls();
  const services = useLive({ path: '/v1/catalog/services', query: { dc } }, (response) =>
    Object.keys(record(parseJson(response))),
  );
  const setting = (name: Setting): string => query.get(name) || DEFAULTS[name];
  const bind = (name: Setting) => ({
    name,
    value: query.get(name) ?? '',
    change: (value: string) => narrow({ [name]: value }),
  });
  const field = (name: Setting, label: string) => (
    <TextField label={label} placeholder={DEFAULTS[name] || 'Any'} {...bind(name)} />
  );
  const names = [...new Set([...(services.value ?? []), setting('service')])].filter(
    (name) => name !== '' && name !== 'consul',
  );
  const config = scrapeConfig(new URL(origin), dc, hasAcls === true, setting);
  return (
    <>
      <PageHead title="Scrape configuration" />
      <Unread of={{ services: errorIfNoValue(services) }} />
      <form class="card instance-form" onSubmit={(event) => event.preventDefault()}>
        <div class="field-row">
          <SelectField
            label="Service"
            options={[['', 'All'], ...names.map((name) => [name, name] as const)]}
            {...bind('service')}
          />
          {field('tag', 'Tag')}
          <SelectField
            label="Method"
            options={[
              ['', 'Scrape directly'],
              ['blackbox', 'Probe with blackbox exporter'],
            ]}
            {...bind('mode')}
          />
          <SelectField
            label="Instances in maintenance"
            options={[
              ['', 'Include'],
              ['drop', 'Leave out'],
            ]}
            {...bind('maintenance')}
          />
        </div>
        {setting('mode') === 'blackbox' && (
          <div class="field-row">
            {field('exporter', 'Exporter address')}
            {field('module', 'Module')}
          </div>
        )}
        <div class="label-row">
          <p>
            Add this job to <code>prometheus.yml</code>. Meta keys become labels, and <code>job</code> and{' '}
            <code>service</code> get the prefix <code>exported_</code>.
          </p>
          <Copy text={config} documentName="the configuration">
            Copy configuration
          </Copy>
        </div>
        <pre>{config}</pre>
      </form>
    </>
  );
}

/** Uses `consul_sd_configs`, which works with agents as well as gateways. */
export function scrapeConfig(
  api: URL,
  dc: string,
  hasAcls: boolean,
  setting: (name: Setting) => string,
): string {
  const quote = (text: string): string => JSON.stringify(text);
  const isProbe = setting('mode') === 'blackbox';
  const rule = (source: string, ...lines: string[]): string[] => [
    `      - source_labels: [${source}]`,
    ...lines.map((line) => `        ${line}`),
  ];
  // Prometheus rejects two jobs with one name, and jobs that differ in these settings can be used together.
  const jobName = [
    setting('service') || 'services',
    setting('tag'),
    isProbe && 'probe',
    isProbe && setting('module') !== DEFAULTS.module && setting('module'),
  ];
  const lines = [
    'scrape_configs:',
    `  - job_name: ${quote(jobName.filter(Boolean).join('-'))}`,
    isProbe && ['    metrics_path: /probe', '    params:', `      module: [${quote(setting('module'))}]`],
    '    consul_sd_configs:',
    `      - server: ${quote(api.host)}`,
    api.protocol === 'https:' && [
      '        scheme: https',
      '        # For a private CA: tls_config: { ca_file: /path/to/ca.pem }',
    ],
    api.pathname !== '/' && `        path_prefix: ${quote(api.pathname)}`,
    `        datacenter: ${quote(dc)}`,
    setting('service') && `        services: [${quote(setting('service'))}]`,
    setting('tag') && `        tags: [${quote(setting('tag'))}]`,
    '        refresh_interval: 5s',
    hasAcls && '        token: REPLACE_ME  # a token with service:read and node:read',
    '    relabel_configs:',
    !setting('service') && rule('__meta_consul_service', 'regex: consul', 'action: drop'),
    setting('maintenance') === 'drop' && rule('__meta_consul_health', 'regex: maintenance', 'action: drop'),
    rule('__meta_consul_service', 'target_label: service'),
    rule('__address__', 'regex: (.+):0  # an instance without a port', 'target_label: __address__'),
    isProbe && [
      ...rule('__address__', 'target_label: __param_target'),
      ...rule(
        `__meta_consul_service_metadata_${PROBE_TARGET_KEY}`,
        'regex: (.+)',
        'target_label: __param_target',
      ),
      ...rule('__param_target', 'target_label: instance'),
      '      - target_label: __address__',
      `        replacement: ${quote(setting('exporter'))}`,
    ],
    rule('__meta_consul_service_metadata_job', 'target_label: exported_job'),
    rule('__meta_consul_service_metadata_service', 'target_label: exported_service'),
    '      - regex: __meta_consul_service_metadata_(job|service)',
    '        action: labeldrop',
    '      - regex: __meta_consul_service_metadata_(.+)',
    '        action: labelmap',
    `      - regex: proconsul_owner|${PROBE_TARGET_KEY}`,
    '        action: labeldrop',
  ];
  return `${lines.flat().filter(Boolean).join('\n')}\n`;
}
