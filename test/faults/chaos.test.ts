/**
 * Injects faults into three servers behind a gateway. The history must pass the checker, and a tampered one
 * must fail.
 */

import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type RunHistory, readHistory, writeHistory } from '../chaos/run-history.ts';
import { temporaryFolder } from '../e2e/agent-process.ts';
import { useSecuredCluster } from '../e2e/security.ts';
import { canUseNamespaces, hasTool } from '../e2e/tools.ts';

useSecuredCluster();

const PROGRAM = fileURLToPath(new URL('../chaos/main.ts', import.meta.url));

let folder: ReturnType<typeof temporaryFolder>;
beforeAll(() => {
  folder = temporaryFolder();
});
afterAll(() => folder.remove());

interface Ended {
  readonly code: number | null;
  readonly output: string;
}

function chaos(...args: string[]): Promise<Ended> {
  return new Promise((resolve) => {
    const child = spawn(process.execPath, [PROGRAM, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    // On SIGTERM the runner stops its servers before exiting.
    onTestFinished(() => void child.kill('SIGTERM'));
    let output = '';
    child.stdout.on('data', (chunk) => {
      output += chunk;
    });
    child.stderr.on('data', (chunk) => {
      output += chunk;
    });
    child.once('close', (code) => resolve({ code, output }));
  });
}

async function run(script: string): Promise<{ readonly file: string; readonly history: RunHistory }> {
  const file = join(folder.path, `${script}.json`);
  const ended = await chaos('--script', script, '--seed', '1', '--keep', file);
  expect(ended).toEqual({ code: 0, output: expect.not.stringContaining('VIOLATION') });
  const history = readHistory(file);
  const writes = history.operations.filter(({ output }) => output?.kind === 'done' && output.applied);
  // Each script waits for 20 writes after each fault. A nearly empty history would pass trivially.
  expect(writes.length).toBeGreaterThan(60);
  expect(new Set(history.reads.map(({ mode }) => mode)).size).toBe(4);
  return { file, history };
}

const faultsOf = (history: RunHistory) => history.faults.map(({ text }) => text.replace(/: .*/, ''));

/** Changes one of the last reads to return an acknowledged value that had since been overwritten. */
function withStaleRead(history: RunHistory): RunHistory {
  const reads = history.operations.filter(
    ({ key, input, output }) =>
      key.startsWith('kv/') &&
      input.isConsistent === true &&
      output?.kind === 'value' &&
      output.value !== null,
  );
  for (const last of reads.toReversed()) {
    const older = reads.find(({ key, output }) => key === last.key && !isSame(output, last.output));
    if (older === undefined) continue;
    const operations = history.operations.map((op) => (op === last ? { ...op, output: older.output } : op));
    return { ...history, operations };
  }
  throw new Error('no key was read with two values');
}

const isSame = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);

test('survives kill -9, SIGSTOP and a crash of all servers, and detects an injected stale read', async () => {
  const { file, history } = await run('processes');
  expect(faultsOf(history)).toEqual([
    'kill -9 leader',
    'healed',
    'SIGSTOP leader',
    'healed',
    'kill -9 all',
    'healed',
    'kill -9 all',
    'healed',
  ]);
  expect(history.denials.length).toBeGreaterThan(0);
  writeHistory(file, withStaleRead(history));
  const ended = await chaos('--check', file);
  expect(ended.code).toBe(1);
  expect(ended.output).toMatch(/^VIOLATION keys: writes and consistent reads: key .*: of \d+ operations/m);
});

test.skipIf(!hasTool('cc'))('keeps its leader with slow disks, and replaces a killed one', async () => {
  const { history } = await run('disks');
  expect(faultsOf(history)).toEqual([
    'slow disks all',
    'healed',
    'slow disks all',
    'kill -9 leader',
    'healed',
  ]);
  expect(history.expiredSessions).toBeGreaterThan(0);
});

test.skipIf(!canUseNamespaces())('survives network partitions', async () => {
  const { history } = await run('network');
  expect(faultsOf(history)).toEqual([
    'cut isolate leader',
    'healed',
    'cut deaf leader',
    'healed',
    'cut apart leader',
    'healed',
  ]);
});
