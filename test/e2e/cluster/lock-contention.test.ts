/**
 * Mutual exclusion holds for 20 gateway clients contending for a lock while sessions are destroyed and
 * processes killed.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LocalCluster } from '../../../launch/local-cluster.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { startSecuredCluster } from '../security.ts';
import { LOCK_KEY, type LogLine, writeLog } from './lock-contender.ts';

const PROGRAM = fileURLToPath(new URL('lock-contender.ts', import.meta.url));
const PROCESSES = 4;
const CLIENTS_EACH = 5;
const SECTIONS = 3;
const DESTROYED = 6;

let pool: LocalCluster;
let folder: string;
let log: string;
let processes: LocalProcess[] = [];

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'proconsul-lock-'));
  log = join(folder, 'log');
  writeFileSync(log, '');
  pool = await startSecuredCluster({ servers: 1, clients: 1 });
});
afterAll(async () => {
  await Promise.all(processes.map((each) => each.stop('SIGKILL')));
  await pool?.stop();
  rmSync(folder, { recursive: true, force: true });
});

function readLog(): LogLine[] {
  const lines = readFileSync(log, 'utf8').split('\n');
  return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as LogLine);
}

/** Returns the current lock holder. */
async function holder(): Promise<{ session: string; client: string } | undefined> {
  const response = await fetch(`${pool.firstGateway.url}/v1/kv/${LOCK_KEY}`);
  if (response.status !== 200) return undefined;
  const [entry] = (await response.json()) as { Session?: string; Value: string | null }[];
  if (entry?.Session === undefined) return undefined;
  return { session: entry.Session, client: atob(entry.Value ?? '') };
}

/**
 * Kills a process while one of its clients holds the lock. The process is paused first so that the client
 * cannot release it.
 *
 * @returns the process name
 */
async function killHoldingProcess(): Promise<string> {
  const victim = await eventually(async () => {
    const name = nameOfProcess(await holder());
    const candidate = processes.find((each) => each.name === name);
    candidate?.kill('SIGSTOP');
    if (candidate !== undefined && nameOfProcess(await holder()) === name) return candidate;
    candidate?.kill('SIGCONT');
    return undefined;
  }, 'a process that holds the lock');
  victim.kill('SIGKILL');
  await victim.exited;
  writeLog(log, { what: 'kill', name: victim.name });
  return victim.name;
}

function nameOfProcess(found: { readonly client: string } | undefined): string | undefined {
  return found?.client.split('.')[0];
}

test('the log and fencing indexes show one holder at a time, and every surviving client finishes', async () => {
  processes = Array.from({ length: PROCESSES }, (_, i) =>
    startProcess({
      name: `p${i}`,
      args: [PROGRAM, pool.firstGateway.url, log, `p${i}`, String(CLIENTS_EACH), String(SECTIONS)],
    }),
  );
  const destroyed = new Set<string>();
  while (destroyed.size < DESTROYED) {
    const { session } = await eventually(async () => {
      const now = await holder();
      return now === undefined || destroyed.has(now.session) ? undefined : now;
    }, 'another client inside');
    destroyed.add(session);
    writeLog(log, { what: 'destroy', session });
    await fetch(`${pool.firstGateway.url}/v1/session/destroy/${session}`, { method: 'PUT' });
  }
  const killed = await killHoldingProcess();
  const ends = await Promise.all(
    processes.map(async (each) => [each.name, await each.exited, each.output()] as const),
  );

  for (const [name, end, output] of ends)
    expect({ name, end, output }).toEqual({
      name,
      end: name === killed ? { code: null, signal: 'SIGKILL' } : { code: 0, signal: null },
      output: '',
    });
  const lines = readLog();
  expect(overlaps(lines)).toEqual([]);
  expect(turnsOf(lines, killed)).toEqual(
    Array.from({ length: CLIENTS_EACH * (PROCESSES - 1) }, () => expect.any(Number)),
  );
  for (const turns of turnsOf(lines, killed)) expect(turns).toBeGreaterThanOrEqual(SECTIONS);
  const fences = fencesOf(lines);
  // LockIndex must increase strictly in acquisition order.
  const counts = fences.toSorted((a, b) => a.modifyIndex - b.modifyIndex).map(({ lockIndex }) => lockIndex);
  expect(counts).toEqual([...new Set(counts)].sort((a, b) => a - b));
  // It must also increase in log order, except for clients that may have lost the lock unknowingly.
  const expired = expiredOf(lines);
  const isKept = ({ session }: { readonly session: string }) =>
    !destroyed.has(session) && !expired.has(session);
  const kept = fences.filter(isKept).map(({ lockIndex }) => lockIndex);
  expect(kept).toEqual(kept.toSorted((a, b) => a - b));
});

/** Returns each `enter` that occurred while another client was in the critical section. */
function overlaps(lines: readonly LogLine[]): string[] {
  const lost = expiredOf(lines);
  const found: string[] = [];
  let inside: { client: string; session: string } | undefined;
  for (const line of lines) {
    if (line.what === 'enter' && !lost.has(line.session)) {
      if (inside !== undefined) found.push(`${line.client} entered while ${inside.client} was inside`);
      inside = line;
    } else if (line.what === 'leave' && inside?.session === line.session) inside = undefined;
    else if (line.what === 'destroy') {
      lost.add(line.session);
      if (inside?.session === line.session) inside = undefined;
    } else if (line.what === 'kill' && inside?.client.startsWith(`${line.name}.`)) inside = undefined;
  }
  return found;
}

/** Returns the expired sessions. Their clients are not notified and may have continued briefly. */
function expiredOf(lines: readonly LogLine[]): Set<string> {
  const ended = (how: LogLine['what']) =>
    new Set(lines.flatMap((line) => (line.what === how && 'session' in line ? [line.session] : [])));
  return ended('expired').difference(ended('destroy'));
}

/** Counts the completed critical sections of each surviving client. */
function turnsOf(lines: readonly LogLine[], killed: string): number[] {
  const left = lines.flatMap((line) => (line.what === 'leave' ? [line.client] : []));
  const counts = Map.groupBy(left, (client) => client);
  return [...counts].filter(([client]) => !client.startsWith(`${killed}.`)).map(([, turns]) => turns.length);
}

function fencesOf(lines: readonly LogLine[]) {
  return lines.flatMap((line) => (line.what === 'fence' ? [line] : []));
}
