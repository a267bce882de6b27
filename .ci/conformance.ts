// Replays the recorded cases against the packaged executable, as an agent and as a gateway:
// `conformance.ts RUNNER [agent|gateway] [GROUP...]`. Needs root.
// A failed step fails CI unless conformance-differences.json lists it under a case of docs/reference/compatibility.md, as
// `group/case #1 #2` or `gateway:group/case #1 #2`.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { packagedExecutable } from '../test/packaged.ts';
import differences from './conformance-differences.json' with { type: 'json' };

interface Report {
  readonly cases: readonly {
    readonly case: string;
    readonly failures: readonly { readonly step: number }[];
  }[];
}

const ROOT = join(import.meta.dirname, '..');
using commands = mkdtempDisposableSync(join(tmpdir(), 'conformance-'));
// Usage texts contain the name by which the executable is called.
const AGENT = join(commands.path, 'consul');
symlinkSync(await packagedExecutable(), AGENT);
const GATEWAY = `${process.execPath} ${join(ROOT, '.ci/conformance-gateway.ts')} ${AGENT}`;

const [runner = '', only, ...onlyGroups] = process.argv.slice(2);
const allGroups = readFileSync(join(ROOT, '.ci/conformance-groups.txt'), 'utf8').trim().split(/\s+/);
const groups = onlyGroups.length > 0 ? onlyGroups : allGroups;
const httpGroups = groups.filter((group) => !group.endsWith('cli'));
const documented = documentedSteps(readFileSync(join(ROOT, 'docs/reference/compatibility.md'), 'utf8'));
/** The replayer's line for each step that differs. */
const explanations = new Map<string, string>();

// The replays mostly wait, so they run side by side.
const [atAgent, atGateway] = await Promise.all([
  only === 'gateway' ? [] : failedSteps('against an agent', AGENT, groups),
  only === 'agent' ? [] : failedSteps('through a gateway', GATEWAY, httpGroups),
]);
const undocumented = [
  ...atAgent,
  ...atGateway.filter((step) => !documented.has(step)).map((step) => `gateway:${step}`),
].filter((step) => !documented.has(step));
if (undocumented.length > 0) {
  for (const step of undocumented)
    process.stdout.write(`FAIL ${explanations.get(step.replace(/^gateway:/, '')) ?? step}\n`);
  process.stdout.write(
    `differences that docs/reference/compatibility.md does not list: ${undocumented.join(', ')}\n`,
  );
  process.exitCode = 1;
} else process.stdout.write('docs/reference/compatibility.md lists every difference\n');

function documentedSteps(page: string): ReadonlySet<string> {
  const references = Object.entries(differences).flatMap(([title, listed]) => {
    if (!page.includes(`\n| ${title} |`))
      throw new Error(`docs/reference/compatibility.md has no case "${title}"`);
    return listed.map((reference) => reference.split(' '));
  });
  return new Set(references.flatMap(([name, ...steps]) => steps.map((step) => `${name} ${step}`)));
}

async function failedSteps(title: string, start: string, selected: readonly string[]): Promise<string[]> {
  const folder = mkdtempSync(join(tmpdir(), 'conformance-'));
  try {
    const file = join(folder, 'report.json');
    const filters = selected.flatMap((group) => ['--only', `${group}/*`]);
    const args = [runner, '--start', start, '--cli', AGENT, ...filters, '--json', file];
    // The replayer does not reserve its ports, so two replays cannot share a network.
    const child = spawn(join(ROOT, '.ci/own-network'), [process.execPath, ...args], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [output, [status]] = await Promise.all([text(child.stdout), once(child, 'close')]);
    const difference = /^FAIL ((\S+ #\d+) .*)\n/gm;
    for (const [, line = '', step = ''] of output.matchAll(difference)) explanations.set(step, line);
    process.stdout.write(`-- ${title}\n${output.replaceAll(difference, '')}`);
    if (status === 0) return [];
    const report: Report = status === 1 ? JSON.parse(readFileSync(file, 'utf8')) : { cases: [] };
    const failed = report.cases.flatMap((result) =>
      result.failures.map(({ step }) => `${result.case} #${step}`),
    );
    return failed.length > 0 ? failed : [`(the replay exited with status ${status})`];
  } finally {
    rmSync(folder, { recursive: true });
  }
}
