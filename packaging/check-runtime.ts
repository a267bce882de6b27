/** Fails a release whose Node.js is not the newest of its major version. Reads Node.js's `index.json` from standard input. */

import { readFileSync } from 'node:fs';
import { json } from 'node:stream/consumers';

const byVersion = (a: string, b: string): number => a.localeCompare(b, 'en', { numeric: true });

/** @returns undefined if the executables and the image get the newest release */
export function runtimeProblem(
  locked: string,
  base: string,
  releases: readonly string[],
): string | undefined {
  const [major] = locked.split('.');
  const newest = releases
    .filter((each) => each.startsWith(`${major}.`))
    .sort(byVersion)
    .at(-1);
  if (newest === undefined) return `The list of releases has no Node.js ${major}.`;
  if (locked !== newest)
    return `package-lock.json has Node.js ${locked}. Run: npm install --save-dev node@${newest}`;
  // The build replaces only an older Node.js in the base image.
  if (byVersion(base, locked) > 0)
    return `The base image has Node.js ${base}, but package-lock.json has ${locked}.`;
  return undefined;
}

if (import.meta.main) {
  const locked: string = JSON.parse(readFileSync('package-lock.json', 'utf8')).packages['node_modules/node']
    .version;
  const base = /^ARG BASE_IMAGE=node:(\d+\.\d+\.\d+)-/m.exec(readFileSync('Dockerfile', 'utf8'))?.[1];
  if (base === undefined) throw new Error('The Dockerfile names no exact version of Node.js.');
  const releases = (await json(process.stdin)) as { readonly version: string }[];
  const problem = runtimeProblem(
    locked,
    base,
    releases.map(({ version }) => version.slice(1)),
  );
  process.stdout.write(`${problem ?? `Node.js ${locked} is current.`}\n`);
  process.exitCode = problem === undefined ? 0 : 1;
}
