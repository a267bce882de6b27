/** The Helm chart, with the real Helm, Kubernetes, containerd and CoreDNS that `.ci/run` installs. */

import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parseAllDocuments } from 'yaml';
import manifest from '../../package.json' with { type: 'json' };
import { temporaryFolder } from '../e2e/agent-process.ts';
import { writeImages } from './helm/image.ts';
import { runIsolated } from './helm/isolation.ts';

const ROOT = join(import.meta.dirname, '../..');

const helm = (...args: string[]) =>
  execFileSync(join(ROOT, '.cache/conda/helm/bin/helm'), args, {
    cwd: ROOT,
    encoding: 'utf8',
    stdio: 'pipe',
  });
const render = (values: string) => helm('template', 'a', 'packaging/helm', '--set', values);
const objectsOf = (values: string) =>
  parseAllDocuments(render(`image.repository=image,${values}`)).map((each) => each.toJS());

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
])('refuses the values %s', ([values, message]) => {
  expect(() => render(values)).toThrow(message);
});

test('templates contain no secret, and every pod is confined', () => {
  const values = 'sync.enabled=true,sync.cluster=a';
  const objects = objectsOf(values);
  expect(objectsOf(values)).toEqual(objects);
  expect(objects.map(({ kind }) => kind)).not.toContain('Secret');
  const pods = objects.flatMap(({ spec }) => spec?.template?.spec ?? []);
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

test('installs, upgrades, changes addresses and restores without losing a write', {
  timeout: 1_800_000,
}, async ({ signal }) => {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  await writeImages(folder.path, manifest.version);
  mkdirSync(join(folder.path, 'node'));
  const args = [
    process.execPath,
    join(import.meta.dirname, 'helm/scenario.ts'),
    join(folder.path, 'images.tar'),
  ];
  const [out, err] = await runIsolated(args, join(folder.path, 'node'), signal);
  expect(out, err).toBe('passed\n');
});
