import { expect, test } from 'vitest';
import { originalTarget } from '../instances/prometheus-target.ts';
import { planServices } from './plan.ts';
import { parseFile } from './readers.ts';

async function planOf(target: string, labels = {}) {
  const text = JSON.stringify([{ targets: [target], labels }]);
  const file = await parseFile({ name: 'job.json', bytes: Buffer.from(text), text: () => text });
  const { services, warnings } = file.read({});
  return {
    definition: services[0].definition,
    ...planServices(services, [], { owner: 'monitoring', allowsCredentials: true }),
    warnings,
  };
}

const labelsOf = (count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`l${i}`, 'x']));

test.each([
  ['https://mon:s3cret@a.example/x', 'https://mon:***@a.example/x'],
  ['https://a b:s3cret@a.example/x', 'https://a b:***@a.example/x'],
  ['https://a:my s3cret@a.example/x', 'https://a:***@a.example/x'],
  ['mon:s3cret@a.example/x', 'mon:***@a.example/x'],
  ['root:s3cret@tcp(db:3306)/', 'root:***@tcp(db:3306)/'],
  ['https://a.example/x?token=s3cret', 'https://a.example/x?token=***'],
  ['https://a:b@a.example/x?token=s3cret', 'https://a:***@a.example/x?token=***'],
  ['a.example:8080/@ann', 'a.example:8080/@ann'],
  ['sip:ann@a.example', 'sip:ann@a.example'],
])('shows the target %s without a password', async (target, shown) => {
  const { definition: _, ...plan } = await planOf(target, {
    env: 'DSN=root:s3cret@tcp(db)/',
    image: 'web:1.2@sha256:ab',
  });
  expect(plan.steps[0].details[0]).toContain(`image=web:1.2@sha256:ab, probe_target=${shown}`);
  expect(JSON.stringify(plan)).not.toContain('s3cret');
});

test('keeps a target at the limits of Meta in Meta', async () => {
  const labels = { ...labelsOf(60), ['k'.repeat(128)]: 'x', value: 'é'.repeat(256) };
  const plan = await planOf('a.example/'.padEnd(512, 'x'), labels);
  expect(plan).toMatchObject({ problems: [], warnings: [], definition: { Tags: [] } });
});

test.each([
  ['a long target', 'https://u:s3cret@a.example/'.padEnd(513, 'x'), {}],
  ['a long value', 'db:1', { a: 'é,%2C='.repeat(257), b: 'https://u:s3cret@a/'.padEnd(600, ',') }],
  ['a long name', 'db:1', { ['k'.repeat(129)]: 'x' }],
  ['64 labels', 'db:1', labelsOf(64)],
  ['63 labels and a URL', 'https://a.example', labelsOf(63)],
  ['names of Prometheus 3', 'db:1', { 'service.name': 'a', 'a=b,%': 'b', 'x-y': 'c', 'consul-a': 'd' }],
  ['names that Meta cannot distinguish', 'db:1', { 'a.b': '1', a_b: '1', 'a-b': '3', 名: '4', 字: '5' }],
  ['a reserved name', 'db:1', { probe_target: 'x', 'proconsul-owner': 'y', proconsul_owner: 'z' }],
  ['a reserved name and a URL', 'https://a.example', { probe_target: 'x', 'probe-target': 'y' }],
])('stores %s exactly, and warns that consul_sd_configs cannot', async (_, target, labels) => {
  const { definition, ...plan } = await planOf(target, labels);
  expect(plan.problems).toEqual([]);
  expect(plan.warnings).toContainEqual(expect.stringContaining('consul_sd_configs'));
  expect(JSON.stringify(plan)).not.toContain('s3cret');
  const original = originalTarget({ ...definition.Meta, 'proconsul-owner': 'monitoring' }, definition.Tags);
  expect({ ...original, target: original.target ?? 'db:1' }).toEqual({ target, labels });
});
