/** `operator raft recover -drop-from` on real files: a snapshot at index 5, and entries up to 12. */

import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { lockDataDir } from '../../node/agent/data-dir-lock.ts';
import { appendCommands, SERVERS, writeServerData } from '../../node/agent/testing/data-dir.ts';
import { runCli } from '../../node/cli/testing/run-cli.ts';
import { openStorage } from '../../node/raft/driver/open.ts';
import { encodeCommand } from '../../node/server/commands/commands.ts';
import { createStateMachine } from '../../node/server/writes/fsm.ts';
import { Store } from '../../node/state/store.ts';
import { realEnv } from '../../shared/env.ts';
import { silentLogger } from '../../shared/log.ts';

const root = mkdtempSync(join(tmpdir(), 'proconsul-drop-'));
let dataDir: string;
beforeAll(() => writeServerData(join(root, 'pristine')));
beforeEach(() => {
  dataDir = mkdtempSync(join(root, 'copy'));
  cpSync(join(root, 'pristine'), dataDir, { recursive: true });
});
afterAll(() => rmSync(root, { recursive: true }));

const BAD_ENTRIES = [
  Uint8Array.of(1, 0x85),
  encodeCommand({ type: 'kv', verb: 'set', key: 'later', value: 'secret' }),
];
const recover = (...flags: string[]) =>
  runCli(['operator', 'raft', 'recover', `-data-dir=${dataDir}`, ...flags]);
const segmentsOf = (folder = join(dataDir, 'raft')) =>
  readdirSync(folder).flatMap((name) => (name.endsWith('.wal') ? join(folder, name) : []));
const logBytes = (folder?: string) => segmentsOf(folder).map((path) => readFileSync(path, 'hex'));

async function open() {
  const stateMachine = createStateMachine(new Store());
  const { restored, storage } = await openStorage({
    directory: join(dataDir, 'raft'),
    env: realEnv,
    log: silentLogger,
    stateMachine,
  });
  await storage.close();
  return restored;
}

test('lists what it drops, and keeps the earlier entries, the vote and the original files', async () => {
  const before = await open();
  await appendCommands(dataDir, BAD_ENTRIES);
  const original = logBytes();
  expect((await recover('-drop-from=13', '-dry-run')).out).toMatch(/entries 13 to 14.*Dry run/s);
  expect(logBytes()).toEqual(original);
  const { out } = await recover('-drop-from=13');
  expect(out).toMatch(/^13 +undecodable +-\n14 +kv set +later\n.*has no identity/ms);
  expect(logBytes(/original files are in (.*)\./.exec(out)[1])).toEqual(original);
  const { commitIndex, configurations, hardState, log } = await open();
  expect([commitIndex, hardState, configurations.current.peers]).toEqual([12, before.hardState, SERVERS]);
  expect(log.between(6, log.lastIndex)).toEqual(before.log.between(6, 12));
  expect((await recover('-drop-from=13')).err).toContain('nothing to drop');
});

test.each([
  ['-drop-from=0', 'at least 2'],
  ['-drop-from=5', 'has applied entry 5'],
  ['-drop-from=12', 'applies without an error'],
  ['-drop-from=14 -force', 'use -drop-from=13'],
  ['-drop-from=13 -id=x', 'cannot give both'],
  ['-force', 'requires -drop-from'],
])('refuses %s', async (flags, text) => {
  await appendCommands(dataDir, BAD_ENTRIES);
  const original = logBytes();
  expect(await recover(...flags.split(' '))).toMatchObject({ code: 1, err: expect.stringContaining(text) });
  expect(logBytes()).toEqual(original);
});

test('refuses while an agent runs', async () => {
  const lock = await lockDataDir(dataDir, realEnv);
  expect((await recover('-drop-from=12', '-force')).err).toContain('in use');
  await lock.release();
});

test('keeps the membership of an earlier recovery', async () => {
  await recover();
  expect((await recover('-drop-from=9', '-force')).err).toContain('peers.json');
  await open();
  await recover('-drop-from=9', '-force');
  const { configurations, log } = await open();
  expect([log.lastIndex, configurations.current.peers]).toEqual([8, [SERVERS[0]]]);
});

test.each([
  [3, 12],
  [5, 12],
  [6, 5],
  [8, 7],
  [12, 11],
])('after damage to entry %d, the advised command keeps the log up to %d', async (damaged, kept) => {
  for (const path of segmentsOf())
    writeFileSync(path, readFileSync(path, 'latin1').replace(`key/${damaged}`, `Key/${damaged}`), 'latin1');
  const { message } = await open().catch((error) => error);
  const { out } = await runCli(/proconsul (operator .*)/.exec(message)[1].split(' '));
  expect(out).toContain('Dropped with the damaged data');
  expect((await open()).log.lastIndex).toBe(kept);
});
