/** Runs steps of the release workflow, which otherwise only a release runs, with stand-ins for their programs. */

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';

const { jobs } = parse(readFileSync(new URL('../.github/workflows/release.yml', import.meta.url), 'utf8'));
const steps = Object.values(jobs).flatMap((job) => job.steps ?? []);

test.each([
  ['actions/upload-artifact@v', 6],
  ['actions/download-artifact@v', 7],
])('%s%d or later is used, because earlier versions need Node.js 20', (action, first) => {
  const { uses } = steps.find((step) => step.uses?.startsWith(action));
  expect(Number(uses.slice(action.length))).toBeGreaterThanOrEqual(first);
});

const STAND_INS = `
docker() { if [ "$1" = image ]; then echo "$LABELS"; else cat index.json; fi; }
curl() { if [[ "$*" = *PUT* ]]; then cat >next.json && mv next.json index.json; else echo '{"token": "t"}'; fi; }
`;

test.runIf(process.platform === 'linux' && spawnSync('jq', ['--version']).status === 0)(
  'the published index keeps its images, and has their labels as annotations',
  () => {
    const cwd = mkdtempSync(join(tmpdir(), 'proconsul-release-'));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    const manifests = [{ digest: 'sha256:a' }, { digest: 'sha256:b' }];
    const annotations = { 'org.opencontainers.image.description': 'A registry' };
    writeFileSync(join(cwd, 'index.json'), JSON.stringify({ mediaType: 'list', manifests }));
    const { run } = steps.find((step) => step.name === 'Describe the image');
    const env = { PATH: process.env.PATH, LABELS: JSON.stringify(annotations) };
    execFileSync('bash', ['-eo', 'pipefail', '-c', STAND_INS + run], { cwd, env });
    expect(JSON.parse(readFileSync(join(cwd, 'index.json'), 'utf8'))).toEqual({
      mediaType: 'application/vnd.oci.image.index.v1+json',
      manifests,
      annotations,
    });
  },
);
