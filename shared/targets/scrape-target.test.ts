import { expect, test } from 'vitest';
import { planServices } from './plan.ts';
import { parseFile } from './readers.ts';

async function planOf(target: string, labels = {}) {
  const text = JSON.stringify([{ targets: [target], labels }]);
  const file = await parseFile({ name: 'job.json', bytes: Buffer.from(text), text: () => text });
  const { services, warnings } = file.read({});
  return { warnings, ...planServices(services, [], { owner: 'monitoring' }) };
}

const labelsOf = (count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`l${i}`, 'x']));

test.each([
  ['https://mon:s3cret@a.example/x', 'https://mon:***@a.example/x'],
  ['mon:s3cret@a.example/x', 'mon:***@a.example/x'],
  ['root:s3cret@tcp(db:3306)/', 'root:***@tcp(db:3306)/'],
  ['a.example:8080/@ann', 'a.example:8080/@ann'],
  ['sip:ann@a.example', 'sip:ann@a.example'],
])('shows the target %s without a password', async (target, shown) => {
  const plan = await planOf(target, { env: 'DSN=root:s3cret@tcp(db)/', image: 'web:1.2@sha256:ab' });
  expect(plan.steps[0].details[0]).toContain(`image=web:1.2@sha256:ab, probe_target=${shown}`);
  expect(JSON.stringify(plan)).not.toContain('s3cret');
});

test('accepts a target at the limits of Meta', async () => {
  const labels = { ...labelsOf(60), ['k'.repeat(128)]: 'x', value: 'é'.repeat(256) };
  expect((await planOf('a.example/'.padEnd(512, 'x'), labels)).problems).toEqual([]);
});

test.each([
  ['the target has 513 bytes, and the limit is 512; shorten', 'a.example/'.padEnd(513, 'x'), {}],
  ['the label "a" has 514 bytes, and the limit is 512; shorten', 'db:1', { a: 'é'.repeat(257) }],
  ['has 129 characters, and the limit is 128; shorten', 'db:1', { ['k'.repeat(129)]: 'x' }],
  ['the target has 64 labels, and the limit is 63; move', 'db:1', labelsOf(64)],
  ['the target has 63 labels, and the limit is 62; move', 'https://a.example', labelsOf(63)],
])('reports that %s', async (problem, target, labels) => {
  expect((await planOf(target, labels)).problems).toEqual([expect.stringContaining(problem)]);
});

test.each(['probe_target', 'proconsul_owner'])('warns about the reserved label %s', async (name) => {
  expect((await planOf('db:1', { [name]: 'x' })).warnings).toEqual([expect.stringContaining('is reserved')]);
});
