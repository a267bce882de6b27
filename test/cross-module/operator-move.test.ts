import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { applyMove } from '../../node/agent/identity/move.ts';
import { runCli } from '../../node/cli/testing/run-cli.ts';
import { createNodeDisk } from '../../node/raft/wal/node-disk.ts';
import { silentLogger } from '../../shared/log.ts';

const ID = 'a'.repeat(16);
const FORK = `${ID}.1.7`;
let dataDir: string;
let nowMs = 0;

beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), 'proconsul-'));
  writeFileSync(join(dataDir, 'node-id'), '');
  return () => rmSync(dataDir, { recursive: true });
});

const move = (...args: string[]) => runCli(['operator', 'move', `-data-dir=${dataDir}`, ...args]);
const start = (isServer = true, disk = createNodeDisk()) =>
  applyMove({ disk, dataDir, isServer, clock: { nowMs: () => nowMs++ }, log: silentLogger });
const contentsOf = (folder: string) => readFileSync(join(dataDir, folder, 'contents'), 'utf8');

function plant(folder: string): void {
  mkdirSync(join(dataDir, folder));
  writeFileSync(
    join(dataDir, folder, 'cluster.json'),
    JSON.stringify({ identity: `${ID}.5.0.0`, aliveMs: 5 }),
  );
  writeFileSync(join(dataDir, folder, 'contents'), 'original');
}

test.each([1, 2, 3, 4, 5, 6])(
  'a move and its reverse keep both logs, despite a crash at step %i',
  async (step) => {
    const moveWithCrash = async (to: string) => {
      const disk = createNodeDisk();
      let left = step;
      for (const name of ['rename', 'create', 'makeDirectory', 'remove']) {
        const call = disk[name];
        disk[name] = (...args) => (--left === 0 ? Promise.reject(new Error('crash')) : call(...args));
      }
      const { out } = await move(`-to=${to}`);
      await start(true, disk).catch(() => start());
      return /-to=(\S+)/.exec(out)[1];
    };
    plant('raft');
    const back = await moveWithCrash(FORK);
    expect(readdirSync(join(dataDir, 'raft'))).toEqual(['cluster.json']);
    writeFileSync(join(dataDir, 'raft/contents'), 'fork');
    const forth = await moveWithCrash(back);
    expect(contentsOf('raft')).toBe('original');
    await moveWithCrash(forth);
    expect(contentsOf('raft')).toBe('fork');
    expect((await move()).out).toMatch(/\.1\.7 +raft +in use\na{16} +raft\.dropped-\w+ +set aside\n$/);
  },
);

test('naming the present cluster cancels a move', async () => {
  plant('raft');
  await move(`-to=${FORK}`);
  expect((await move()).out).toContain(`It moves to cluster ${FORK}`);
  await move(`-to=${ID}`);
  expect(readdirSync(dataDir).sort()).toEqual(['node-id', 'raft']);
});

test('a client agent keeps its other gossip files', async () => {
  plant('serf');
  await move(`-to=${FORK}`);
  await start(false);
  expect((await move()).out).toMatch(/\.1\.7 +serf +in use\n$/);
  expect(contentsOf('serf')).toBe('original');
});

test('bad input changes nothing', async () => {
  plant('raft');
  for (const to of ['', 'production', `${ID}.1`])
    expect((await move(`-to=${to}`)).err).toContain('must name a cluster');
  expect((await runCli(['operator', 'move', `-data-dir=${dataDir}/raft`, `-to=${FORK}`])).err).toContain(
    'no node-id',
  );
  writeFileSync(join(dataDir, 'move-to'), 'x');
  await expect(start()).rejects.toThrow('move-to does not name a cluster');
  expect(contentsOf('raft')).toBe('original');
});

test('a log without an identity comes with another way back', async () => {
  plant('raft');
  rmSync(join(dataDir, 'raft/cluster.json'));
  expect((await move(`-to=${FORK}`)).out).toContain('rename');
});
