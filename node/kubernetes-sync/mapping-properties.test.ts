import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { declaredName, isResolvable } from '../agent/sources/testing/resolvable.ts';
import { createInstanceSource } from './kubernetes-instances.ts';
import { ANNOTATION_PREFIX, ENDPOINT_SLICES, SERVICES } from './kubernetes-objects.ts';

const PORTS = { admin: 81, http: 80 };
const PORT_NAMES = ['admin', 'http'] as const;
const NODES = [{ name: 'node1', address: '192.0.2.1', region: '' }];
const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined, freq: 2 });

const workload = fc.record({
  // Two of these have the default name `x-b-a`, and one is too long.
  key: fc.constantFrom('a/x-b', 'b-a/x', 'a/web', `observability-system/${'n'.repeat(45)}`),
  sync: fc.constantFrom('true', 'true', 'false', undefined),
  name: optional(fc.oneof(declaredName, fc.constant('x-b-a'))),
  port: optional(fc.constantFrom(...PORT_NAMES)),
  type: fc.constantFrom('ClusterIP', 'ClusterIP', 'NodePort', 'LoadBalancer', 'ExternalName'),
  hasIngress: fc.boolean(),
  ports: fc.shuffledSubarray([...PORT_NAMES], { minLength: 1 }),
  pods: fc.array(
    fc.record({ ports: fc.subarray([...PORT_NAMES]), node: fc.constantFrom('node1', 'node1', 'unknown') }),
    { maxLength: 3 },
  ),
});
type Workload = typeof workload extends fc.Arbitrary<infer T> ? T : never;

/** As the EndpointSlice controller does, leaves out each port whose target a pod does not declare. */
function objectsOf({ key, sync, name, port, type, hasIngress, ports, pods }: Workload, at: number) {
  const [namespace, serviceName] = key.split('/');
  const annotations = Object.entries({ sync, name, port }).flatMap(([suffix, value]) =>
    value === undefined ? [] : [[ANNOTATION_PREFIX + suffix, value]],
  );
  const service = SERVICES.parse({
    metadata: {
      namespace,
      name: serviceName,
      creationTimestamp: `${at}`,
      annotations: Object.fromEntries(annotations),
    },
    spec: { type, ports: ports.map((name) => ({ name, port: PORTS[name], nodePort: 30_000 + PORTS[name] })) },
    status: { loadBalancer: { ingress: hasIngress ? [{ ip: `198.51.100.${at}` }] : [] } },
  });
  const metadata = { namespace, labels: { 'kubernetes.io/service-name': serviceName } };
  const slices = pods.map((pod, n) => ({
    metadata,
    ports: ports
      .filter((name) => pod.ports.includes(name))
      .map((name) => ({ name, port: 8000 + PORTS[name] })),
    endpoints: [{ addresses: [`10.0.${at}.${n}`], nodeName: pod.node }],
  }));
  return { service, slices: (slices.length > 0 ? slices : [{ metadata }]).map(ENDPOINT_SLICES.parse) };
}

test('each Service that asks to be synced is completely resolvable under its own name, or reported', async () => {
  const workloads = fc.uniqueArray(workload, { selector: ({ key }) => key, minLength: 1 });
  const property = fc.property(workloads, fc.boolean(), (all, syncsAll) => {
    const objects = all.map(objectsOf);
    const derive = (list: typeof objects) =>
      createInstanceSource({ node: 'n', owner: 'me', all: syncsAll })({
        services: list.map(({ service }) => service),
        slices: list.flatMap(({ slices }) => slices),
        nodes: NODES,
      });
    const { instances, problems } = derive(objects);
    expect(derive(objects.toReversed())).toEqual({ instances, problems });
    const asking = all.filter(({ sync }) => (sync === undefined ? syncsAll : sync === 'true'));
    for (const each of all) {
      const origin = `Service ${each.key}`;
      const own = instances.filter((instance) => instance.origin === origin).map(({ service }) => service);
      const reports = problems.filter((problem) => problem.origin === origin);
      expect(new Set(reports.map(({ error }) => error)).size).toBe(reports.length);
      if (!asking.includes(each)) {
        expect([own, reports]).toEqual([[], []]);
        continue;
      }
      const offered = new Set(own.flatMap(({ Ports = [] }) => Ports.map(({ Name }) => Name)));
      const isComplete =
        own.length === (each.type === 'LoadBalancer' ? 1 : each.pods.length) &&
        own.every(({ Service }) => isResolvable(Service)) &&
        offered.size === each.ports.length;
      const isCounted = reports.some(({ isNotice }) => !isNotice);
      if (!isComplete) expect(each.sync === 'true' ? isCounted : reports.length > 0).toBe(true);
      const hasValidAnnotations = each.name !== 'consul' && (!each.port || each.ports.includes(each.port));
      if (isComplete && hasValidAnnotations) expect(isCounted).toBe(false);
      // No instance has a port that its pod lacks.
      if (each.type !== 'LoadBalancer')
        for (const port of offered) expect(each.pods.some(({ ports }) => ports.includes(port))).toBe(true);
    }
    for (const merged of Map.groupBy(instances, ({ service }) => service.Service.toLowerCase()).values()) {
      const members = all.filter(({ key }) => merged.some(({ origin }) => origin === `Service ${key}`));
      expect(members.filter(({ name }) => name === undefined).length).toBeLessThan(2);
      for (const { key } of members.slice(1))
        expect(problems).toContainEqual(
          expect.objectContaining({
            origin: `Service ${key}`,
            error: expect.stringContaining('shares the name'),
          }),
        );
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 1000 });
});
