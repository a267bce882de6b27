/** Generates a Prometheus job that scrapes or probes the registered instances. */

import type { RegisteredInstance } from '../../../shared/apply/registry.ts';
import { formatTags, parseTags } from '../../../shared/apply/row.ts';
import { type FilterWord, filterWords, matchesWord } from '../../../shared/formats/word-filter.ts';
import { PROBE_TARGET_KEY } from '../../../shared/instances/prometheus-target.ts';
import { isMaintenanceCheck } from '../../../shared/model/instance-state.ts';
import { useHasAcls } from '../acl/acl.ts';
import { parseJson } from '../api.ts';
import { Copy } from '../components/copy.tsx';
import { PageHead } from '../components/parts.tsx';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { pluralize } from '../format.ts';
import { readNodes, record } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import type { Pairs } from './edits.ts';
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
const META = 'meta.';

/** Translates the filters of the list of instances. `omitted` names those that Prometheus cannot apply. */
export function scrapeParameters(
  list: URLSearchParams,
  instances: readonly RegisteredInstance[],
): URLSearchParams {
  const parameters = new URLSearchParams(
    [...list].filter(([name, value]) => value && (name === 'service' || name.startsWith(META))),
  );
  const words = filterWords(list.get('filter') ?? '');
  const tags = words.filter((word) => selectsOneTag(word, instances));
  const omitted = [
    ...words.filter((word) => !tags.includes(word)).map(({ text }) => text),
    ...(list.get('status') ? [`status:${list.get('status')}`] : []),
    ...(list.get('only') ? ['one cause'] : []),
  ];
  if (tags.length > 0) parameters.set('tag', formatTags(tags.map(({ value }) => value)));
  if (omitted.length > 0) parameters.set('omitted', omitted.join(' '));
  return parameters;
}

/** Prometheus compares whole tags, while the list also matches part of a tag, in any case. */
function selectsOneTag(word: FilterWord, instances: readonly RegisteredInstance[]): boolean {
  if (word.field !== 'tag' || word.value === '') return false;
  return instances.every(({ Definition }) => {
    const tag = Definition.Tags ?? [];
    return matchesWord(word, { tag }) === tag.includes(word.value);
  });
}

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
  const meta = [...query].flatMap(
    ([name, value]): Pairs => (name.startsWith(META) && value ? [[name.slice(META.length), value]] : []),
  );
  const config = scrapeConfig(new URL(origin), dc, hasAcls === true, setting, meta);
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
          {field('tag', 'Tags (all must match)')}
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
        {meta.length > 0 && (
          <div class="actions">
            {meta.map(([key, value]) => (
              <button key={key} class="filter" type="button" onClick={() => narrow({ [META + key]: '' })}>
                {key}={value} <span aria-hidden="true">✕</span>
                <span class="unseen">, remove filter</span>
              </button>
            ))}
          </div>
        )}
        {setting('mode') === 'blackbox' && (
          <div class="field-row">
            {field('exporter', 'Exporter address')}
            {field('module', 'Module')}
          </div>
        )}
        {query.get('omitted') && (
          <p class="note warning">
            The job does not have the list's filter “{query.get('omitted')}”. It can select by service, whole
            tags and Meta.
          </p>
        )}
        <TargetCount setting={setting} meta={meta} />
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

function TargetCount({ setting, meta }: { setting: (name: Setting) => string; meta: Pairs }) {
  const instances = useLive({ path: '/v1/internal/ui/nodes', query: { dc: useScope().dc } }, (response) =>
    readNodes(parseJson(response)).flatMap((node) => node.instances),
  );
  const [service, tags] = [setting('service'), parseTags(setting('tag').trim())];
  const count = instances.value?.filter(
    (each) =>
      (service === '' ? each.service !== 'consul' : each.service === service) &&
      tags.every((tag) => each.tags.includes(tag)) &&
      meta.every(([key, value]) => each.meta.some(([name, text]) => name === key && text === value)) &&
      !(
        setting('maintenance') === 'drop' && each.checks.some(({ id }) => isMaintenanceCheck({ CheckID: id }))
      ),
  ).length;
  if (count === undefined) return <Unread of={{ targets: instances.error }} />;
  return (
    <p class={count === 0 ? 'note warning' : ''} role="status">
      This job finds {count === 0 ? 'no targets' : pluralize(count, 'target')} now.
    </p>
  );
}

/** Uses `consul_sd_configs`, which works with agents as well as gateways. */
export function scrapeConfig(
  api: URL,
  dc: string,
  hasAcls: boolean,
  setting: (name: Setting) => string,
  meta: Pairs = [],
): string {
  const tags = parseTags(setting('tag').trim());
  const quote = (text: string): string => JSON.stringify(text);
  const isProbe = setting('mode') === 'blackbox';
  const rule = (source: string, ...lines: string[]): string[] => [
    `      - source_labels: [${source}]`,
    ...lines.map((line) => `        ${line}`),
  ];
  // Prometheus rejects two jobs with one name, and jobs that differ in these settings can be used together.
  const jobName = [
    setting('service') || 'services',
    ...tags,
    ...meta.map(([, value]) => value),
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
    tags.length > 0 && `        tags: [${tags.map(quote).join(', ')}]`,
    '        refresh_interval: 5s',
    hasAcls && '        token: REPLACE_ME  # a token with service:read and node:read',
    '    relabel_configs:',
    !setting('service') && rule('__meta_consul_service', 'regex: consul', 'action: drop'),
    setting('maintenance') === 'drop' && rule('__meta_consul_health', 'regex: maintenance', 'action: drop'),
    // Prometheus replaces the characters that a label's name cannot have.
    ...meta.map(([key, value]) =>
      rule(
        `__meta_consul_service_metadata_${key.replace(/\W/g, '_')}`,
        `regex: ${quote(value.replace(/[\\.+*?()|[\]{}^$]/g, '\\$&'))}`,
        'action: keep',
      ),
    ),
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
