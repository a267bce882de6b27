import { expect, test } from 'vitest';
import { createInstanceSource } from '../../../kubernetes-sync/kubernetes-instances.ts';
import {
  ENDPOINT_SLICES,
  type KubernetesNode,
  SERVICES,
} from '../../../kubernetes-sync/kubernetes-objects.ts';
import { runCli } from '../../testing/run-cli.ts';

const PORTS = [
  { name: 'http', port: 80 },
  { name: 'admin', port: 90 },
];

function service(annotations: Record<string, string>, spec: object = {}, status: object = {}) {
  const prefixed = Object.entries(annotations).map(([name, value]) => [
    `consul.hashicorp.com/service-${name}`,
    value,
  ]);
  const metadata = { namespace: 'shop', name: 'web', annotations: Object.fromEntries(prefixed) };
  return SERVICES.parse({ metadata, spec: { type: 'ClusterIP', ports: PORTS, ...spec }, status });
}

function slice(conditions: object = {}, more: object = {}) {
  return ENDPOINT_SLICES.parse({
    metadata: { namespace: 'shop', labels: { 'kubernetes.io/service-name': 'web' } },
    ports: [
      { name: 'admin', port: 9090 },
      { name: 'http', port: 8080 },
    ],
    endpoints: [{ addresses: ['10.0.0.1'], conditions, ...more }],
  });
}

const derive = (source: ReturnType<typeof service>, slices = [slice()], all = true) =>
  createInstanceSource({ node: 'n', owner: 'me', all })({ services: [source], slices, nodes: [] });

test("a pod's instance follows the conventions of consul-k8s", () => {
  const pod = { targetRef: { kind: 'Pod', name: 'web-1' }, nodeName: 'node1', zone: 'a' };
  const { instances } = derive(service({ tags: 'v1,canary', weight: '5', 'meta-team': 'red' }), [
    slice({}, pod),
  ]);
  // printf web-shop-10.0.0.1 | sha1sum
  const ID = 'web-shop-eb33e6c8b9a8';
  expect(instances).toMatchObject([{ check: { CheckID: `shop/${ID}`, Type: 'kubernetes-readiness' } }]);
  expect(instances[0]?.service).toMatchObject({
    ID,
    Service: 'web-shop',
    Tags: ['k8s', 'v1', 'canary'],
    Address: '10.0.0.1',
    Port: 8080,
    Ports: [
      { Name: 'http', Port: 8080, Default: true },
      { Name: 'admin', Port: 9090, Default: false },
    ],
    Weights: { Passing: 5 },
    Locality: { Zone: 'a' },
  });
  expect(instances[0]?.service.Meta).toEqual({
    team: 'red',
    'port-http': '80',
    'port-admin': '90',
    'external-source': 'kubernetes',
    'external-k8s-ns': 'shop',
    'external-k8s-ref-kind': 'Pod',
    'external-k8s-ref-name': 'web-1',
    'external-k8s-node-name': 'node1',
    'external-k8s-topology-zone': 'a',
    'proconsul-owner': 'me',
  });
});

test.for([
  [[{}], 'passing'],
  [[{ ready: false }], 'critical'],
  [[{ ready: true, terminating: true }], 'critical'],
  [[{ ready: true, serving: false }], 'critical'],
  [[{ ready: true }, { terminating: true }], 'passing'],
  [[{ terminating: true }, { ready: true }], 'passing'],
] as const)('an address with the conditions %j is one %s instance', ([conditions, status]) => {
  const { instances } = derive(
    service({}),
    conditions.map((each) => slice(each)),
  );
  expect(instances.map(({ check }) => check?.Status)).toEqual([status]);
});

test.for([
  [{}, false, 0],
  [{ sync: 'true' }, false, 1],
  [{ sync: 'false' }, true, 0],
] as const)('the annotations %j with -all=%s give %d instances', ([annotations, all, count]) => {
  expect(derive(service(annotations), [slice()], all).instances).toHaveLength(count);
});

test('instances are derived again when their node changes, and reused otherwise', () => {
  const source = createInstanceSource({ node: 'n', owner: 'me', all: true });
  const services = [service({}, { type: 'NodePort', ports: [{ name: 'http', port: 80, nodePort: 30_080 }] })];
  const slices = [slice({}, { nodeName: 'node1' })];
  const on = (node: KubernetesNode) => source({ services, slices, nodes: [node] }).instances[0];
  const node = { name: 'node1', address: '192.0.2.1', region: '' };
  expect(on(node)).toBe(on(node));
  expect(on({ ...node, address: '192.0.2.2' })?.service).toMatchObject({
    Address: '192.0.2.2',
    Port: 30_080,
  });
});

const INGRESS = { loadBalancer: { ingress: [{ ip: '192.0.2.1' }, { hostname: 'lb.example' }] } };

test.for([
  [{ port: 'admin', name: 'api' }, {}, ['api 10.0.0.1:9090']],
  [{ port: '7000' }, {}, ['web-shop 10.0.0.1:7000']],
  [{}, { ports: [] }, ['web-shop 10.0.0.1:undefined']],
  [{}, { type: 'LoadBalancer' }, ['web-shop 192.0.2.1:80', 'web-shop lb.example:80']],
  [{}, { type: 'LoadBalancer', externalIPs: ['192.0.2.7'] }, ['web-shop 192.0.2.7:80']],
  [{}, { type: 'ExternalName' }, []],
] as const)('the annotations %j and the spec %j give %j', ([annotations, spec, expected]) => {
  const { instances } = derive(service(annotations, spec, INGRESS));
  expect(instances.map(({ service }) => `${service.Service} ${service.Address}:${service.Port}`)).toEqual(
    expected,
  );
});

test.for([
  ['sync', 'yes'],
  ['name', 'Consul'],
  ['weight', '0'],
  ['port', 'absent'],
  ['meta-a.b', 'x'],
  ['meta-proconsul-owner', 'other'],
])('the invalid annotation %s=%s is reported and ignored', ([name = '', value = '']) => {
  const { instances, problems } = derive(service({ [name]: value }));
  expect(instances).toEqual(derive(service({})).instances);
  expect(problems).toEqual([
    { origin: 'Service shop/web', error: expect.stringContaining(`service-${name}:`) },
  ]);
});

test.for([
  [[], 'Specify -cluster'],
  [['-cluster=a/b'], 'Specify -cluster'],
  [['-cluster=prod'], 'not running in a pod'],
] as const)('sync kubernetes %j fails with %s', async ([args, text]) => {
  const { code, err } = await runCli(['sync', 'kubernetes', ...args], { env: { HOME: '/nonexistent' } });
  expect([code, err]).toEqual([1, expect.stringContaining(text)]);
});
