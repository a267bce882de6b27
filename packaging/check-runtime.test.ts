import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { runtimeProblem } from './check-runtime.ts';

const RELEASES = ['27.1.0', '26.15.1', '26.10.0', '26.9.0'];

test.each(['26.15.1', '26.9.0'])('the newest Node.js passes with the base image %s', (base) => {
  expect(runtimeProblem('26.15.1', base, RELEASES)).toBeUndefined();
});

test('the Dockerfile has the base image that Dependabot updates', () => {
  const read = (path) => readFileSync(new URL(`../${path}`, import.meta.url), 'utf8');
  const [, image] = /^FROM (.*)$/m.exec(read('.github/base-image.Dockerfile'));
  expect(read('Dockerfile')).toContain(`ARG BASE_IMAGE=${image}\n`);
});

test('an outdated Node.js, a newer base image and an empty list fail a release', () => {
  expect(runtimeProblem('26.10.0', '26.10.0', RELEASES)).toContain('node@26.15.1');
  expect(runtimeProblem('26.15.1', '27.1.0', RELEASES)).toContain('base image');
  expect(runtimeProblem('26.15.1', '26.15.1', [])).toContain('no Node.js 26');
});
