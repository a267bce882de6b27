/** The Helm chart, with the real Helm, Kubernetes, containerd and CoreDNS that `.ci/run` installs. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import manifest from '../../../package.json' with { type: 'json' };
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';
import { writeImages, writeReleasedImages } from './image.ts';
import { runIsolated } from './isolation.ts';

const ROOT = join(import.meta.dirname, '../../..');

const helm = (...args: string[]) =>
  execFileSync(join(ROOT, '.cache/conda/helm/bin/helm'), args, {
    cwd: ROOT,
    encoding: 'utf8',
    stdio: 'pipe',
  });
const template = (...args: string[]) =>
  parseAllDocuments(helm('template', 'a', '--namespace=own', ...args)).flatMap((each) => each.toJS() ?? []);
const objectsOf = (values: string, ...flags: string[]) =>
  template('packaging/helm', `--set=image.repository=image,${values}`, ...flags);
const podsOf = (objects) => objects.flatMap(({ spec }) => spec?.template ?? []);
const ofKind = (objects, wanted: string) => objects.filter(({ kind }) => kind === wanted);
const releasedChart = () => join(releaseBuild(LAST_RELEASE).root, 'packaging/helm');

const UMBRELLA = 'test/acceptance/helm/umbrella';
const SYNC = 'sync.enabled=true,sync.cluster=a';
const INGRESS = 'ingress.enabled=true,ingress.hosts[0].host=a.example';
const MONITORING = 'serviceMonitor.enabled=true,prometheusRule.enabled=true';

test('the chart has the version of the package, and passes lint', () => {
  expect(helm('show', 'chart', 'packaging/helm').match(/(?<=ersion: )[\d.]+$/gm)).toEqual([
    manifest.version,
    manifest.version,
  ]);
  expect(helm('lint', '--strict', 'packaging/helm', '--set=image.repository=image')).toContain(
    ' 0 chart(s) failed',
  );
});

test.for([
  ['datacenter=dc1', 'set image.repository'],
  ['image.repository=a,sync.enabled=true', 'set sync.cluster'],
  ['image.repository=a,servers.replicas=5', 'replicas'],
  ['image.repository=a,datacenter=DC 1', 'datacenter'],
  ['image.repository=a,enabled=false', 'needs a condition'],
  ['image.repository=a,ingress.enabled=true', 'set ingress.hosts'],
  ['image.repository=a,podLabels.app\\.kubernetes\\.io/name=b', 'podLabels cannot set'],
  ['image.repository=a,gateway.extraDnsNames={a b}', 'extraDnsNames'],
  ['image.repository=a,gateway.extraIpAddresses={a.example}', 'extraIpAddresses'],
  ['image.repository=a,gateway.extraDnsNames={a},existingSecret=b', 'does not change an existingSecret'],
])('refuses the values %s', ([values, message]) => {
  expect(() => template('packaging/helm', '--set', values)).toThrow(message);
});

test('templates contain no secret, and every pod is confined', () => {
  const objects = objectsOf(SYNC, '--is-upgrade');
  expect(objectsOf(SYNC, '--is-upgrade')).toEqual(objects);
  expect(objects.map(({ kind }) => kind)).not.toContain('Secret');
  const pods = podsOf(objects).map(({ spec }) => spec);
  expect(pods).toHaveLength(6);
  for (const pod of pods)
    expect(pod).toMatchObject({
      securityContext: { runAsNonRoot: true },
      containers: [
        {
          securityContext: { readOnlyRootFilesystem: true },
          resources: { requests: { cpu: expect.any(String) } },
        },
      ],
    });
  expect(JSON.stringify(pods)).not.toContain('ca-key.pem');
});

test('an existing Secret needs no role', () => {
  const objects = objectsOf('existingSecret=own');
  expect(objects.map(({ kind }) => kind)).not.toContain('Role');
  expect(new Set(JSON.stringify(objects).match(/"secretName":"\w+"/g))).toEqual(
    new Set(['"secretName":"own"']),
  );
});

test('every object names its namespace, unless it belongs to the whole cluster', () => {
  const objects = objectsOf(`${SYNC},${INGRESS},${MONITORING}`, '--is-upgrade');
  expect(objects.filter(({ metadata }) => metadata.namespace !== 'own').map(({ kind }) => kind)).toEqual([
    'ClusterRole',
    'ClusterRoleBinding',
  ]);
});

test('only an upgrade by Helm runs the upgrade check, unless it is disabled', () => {
  const hasCheck = (values: string, ...flags: string[]) =>
    objectsOf(values, ...flags).some(({ metadata }) => metadata.name === 'a-proconsul-upgrade-check');
  expect(hasCheck(SYNC, '--is-upgrade')).toBe(true);
  expect(hasCheck(SYNC)).toBe(false);
  expect(hasCheck('upgradeCheck.enabled=false', '--is-upgrade')).toBe(false);
});

test('gateways get a larger heap, unless a secret may set NODE_OPTIONS', () => {
  const heap = { name: 'NODE_OPTIONS', value: '--max-old-space-size-percentage=70' };
  const envOf = (values: string) =>
    podsOf(objectsOf(values))
      .map(({ spec }) => spec.containers[0])
      .find(({ name }) => name === 'gateway').env;
  expect(envOf(SYNC)).toContainEqual(heap);
  expect(envOf('gateway.envFrom[0].secretRef.name=own')).not.toContainEqual(heap);
});

test('the external Service has only the API port', () => {
  const services = ofKind(
    objectsOf(
      'externalService.enabled=true,externalService.annotations.a=b,externalService.externalTrafficPolicy=Local',
    ),
    'Service',
  );
  expect(services.filter(({ spec }) => spec.type === 'LoadBalancer')).toMatchObject([
    {
      metadata: { name: 'a-proconsul-external', annotations: { a: 'b' } },
      spec: {
        externalTrafficPolicy: 'Local',
        selector: services[0].spec.selector,
        ports: [{ name: 'https', port: 8501 }],
      },
    },
  ]);
});

test("a parent chart's values reach every pod, and its condition removes the chart", () => {
  const sync =
    '--set=proconsul.sync.enabled=true,proconsul.sync.cluster=a,proconsul.sync.envFrom[0].prefix=A';
  const objects = template(UMBRELLA, sync, '--is-upgrade');
  expect(podsOf(objects)).toHaveLength(6);
  for (const pod of podsOf(objects)) {
    expect(pod).toMatchObject({
      metadata: { labels: { team: 'platform' }, annotations: { 'example.com/owner': 'R&D: {{ platform }}' } },
      spec: {
        priorityClassName: 'important',
        securityContext: { runAsNonRoot: true, runAsUser: 4000, fsGroup: 5000 },
        containers: [{ securityContext: { runAsNonRoot: true, readOnlyRootFilesystem: true } }],
      },
    });
    expect(pod.spec.securityContext).not.toHaveProperty('runAsGroup');
  }
  const workloads = [...ofKind(objects, 'Deployment'), ...ofKind(objects, 'StatefulSet')];
  for (const { spec } of workloads)
    expect(spec.template.spec.topologySpreadConstraints).toMatchObject([
      { topologyKey: 'topology.kubernetes.io/zone', labelSelector: spec.selector },
    ]);
  expect(podsOf(workloads).map(({ spec }) => spec.containers[0].envFrom)).toEqual([
    [{ secretRef: { name: 'settings' } }],
    [{ prefix: 'A' }],
    [],
  ]);
  expect(ofKind(objects, 'Service')[0]).toMatchObject({
    metadata: { name: 'a-proconsul', annotations: { 'example.com/internal': 'true' } },
    spec: { type: 'NodePort' },
  });
  expect(template(UMBRELLA, '--set=proconsul.enabled=false')).toEqual([]);
});

test('the IDs can be left to the platform, and a confinement can be lifted', () => {
  const ids = ['runAsUser', 'runAsGroup', 'fsGroup'].map((field) => `podSecurityContext.${field}=null`);
  for (const { spec } of podsOf(objectsOf(`${SYNC},${ids},securityContext.readOnlyRootFilesystem=false`))) {
    expect(Object.keys(spec.securityContext)).toEqual([
      'fsGroupChangePolicy',
      'runAsNonRoot',
      'seccompProfile',
    ]);
    expect(spec.containers[0].securityContext.readOnlyRootFilesystem).toBe(false);
  }
});

test("openshift.enabled removes the IDs that a parent chart's null cannot", () => {
  for (const { spec } of podsOf(template(UMBRELLA, '--set=proconsul.openshift.enabled=true')))
    expect(Object.keys(spec.securityContext)).toEqual([
      'fsGroupChangePolicy',
      'runAsNonRoot',
      'seccompProfile',
    ]);
});

test.for([
  [true, 'https'],
  [false, 'http'],
] as const)('with gateway.tls=%s, the Ingress and Prometheus use %s', ([tls, scheme]) => {
  const objects = objectsOf(`${INGRESS},${MONITORING},gateway.tls=${tls}`);
  const backend = { service: { name: 'a-proconsul', port: { name: scheme } } };
  expect(ofKind(objects, 'Ingress')).toMatchObject([
    {
      metadata: { annotations: { 'nginx.ingress.kubernetes.io/backend-protocol': scheme.toUpperCase() } },
      spec: { rules: [{ host: 'a.example', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }] },
    },
  ]);
  const endpoint = { port: scheme, scheme };
  expect(ofKind(objects, 'ServiceMonitor')[0].spec.endpoints).toMatchObject([endpoint, endpoint]);
});

test('the packaged chart has the shipped rules', () => {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  helm('package', 'packaging/helm', '--destination', folder.path);
  const values = `--set=image.repository=image,${MONITORING},prometheusRule.labels.release=b`;
  const [rules] = ofKind(
    template(join(folder.path, `proconsul-${manifest.version}.tgz`), values),
    'PrometheusRule',
  );
  expect(rules.metadata.labels.release).toBe('b');
  expect(rules.spec.groups).toEqual(
    ['alerts.yml', 'service-alerts.yml'].flatMap(
      (file) => parse(readFileSync(join(ROOT, 'monitoring', file), 'utf8')).groups,
    ),
  );
});

test('installs, upgrades, changes addresses and restores without losing a write', {
  timeout: 1_800_000,
}, async ({ signal }) => {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  await writeImages(folder.path, manifest.version);
  mkdirSync(join(folder.path, 'node'));
  const args = [
    process.execPath,
    join(import.meta.dirname, 'scenario.ts'),
    join(folder.path, 'images.tar'),
    releasedChart(),
  ];
  const [out, err] = await runIsolated(args, join(folder.path, 'node'), signal);
  expect(out, err).toBe('passed\n');
});

test('upgrades the last release without expiring a check or failing a request', {
  timeout: 1_800_000,
}, async ({ signal }) => {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  const [released, current, node] = ['released', 'current', 'node'].map((name) => join(folder.path, name));
  for (const each of [released, current, node]) mkdirSync(each);
  await Promise.all([
    writeReleasedImages(released, LAST_RELEASE, releaseBuild(LAST_RELEASE).root),
    writeImages(current, manifest.version),
  ]);
  const images = [released, current].map((each) => join(each, 'images.tar'));
  const args = [
    process.execPath,
    join(import.meta.dirname, 'upgrade-scenario.ts'),
    ...images,
    releasedChart(),
  ];
  const [out, err] = await runIsolated(args, node, signal);
  expect(out, err).toBe('passed\n');
});
