import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import { isPosix, reportedMode } from '../../../shared/testing/platform.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import type { OutboundRequest } from '../../lib/http-client.ts';
import { writeArchive } from '../../server/snapshot/archive-writer.ts';
import { BackupInventory } from '../../server/snapshot/backup-inventory.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';
import { storeIdentity } from '../../state/cluster/cluster-identity.ts';
import { raiseClusterLevel } from '../../state/cluster-level.ts';
import { Store } from '../../state/store.ts';
import { type ObjectStore, startObjectStore } from '../testing/object-store.ts';
import { folderStore } from './folder.ts';
import { s3Store } from './s3.ts';
import { snapshotStoresOf } from './snapshot-store.ts';

const root = mkdtempSync(join(tmpdir(), 'proconsul-snapshots-'));
const [folder, scratch] = [join(root, 'kept'), join(root, 'scratch')];
let bucket: ObjectStore;
beforeAll(async () => {
  bucket = await startObjectStore('S');
});
beforeEach(() => {
  for (const path of [folder, scratch]) rmSync(path, { recursive: true, force: true });
  bucket.objects.clear();
});
afterAll(() => {
  bucket.close();
  rmSync(root, { recursive: true });
});

const NAMES = ['consul-1.snap', 'consul-2.snap', 'consul-3.snap'];

async function* foreignState(): AsyncGenerator<Uint8Array> {
  yield Buffer.alloc(100_000, 'state');
}
const source = { index: 7, term: 1, peers: [], configurationIndex: 1, timeMs: 0, release: () => {} };
const archive = async () => writeArchive({ ...source, chunks: () => new Store().snapshot().chunks() });
async function* cut(): AsyncGenerator<Uint8Array> {
  for await (const chunk of await archive()) {
    yield chunk.subarray(0, 50);
    return;
  }
}
async function* broken(): AsyncGenerator<Uint8Array> {
  yield Buffer.alloc(100);
  throw new Error('the state went away');
}

function s3(given = {}): SnapshotStore {
  const { awsStorage } = DEFAULT_CONFIG.snapshotAgent;
  const settings = {
    ...awsStorage,
    s3Endpoint: bucket.url,
    s3Bucket: 'backups',
    accessKeyId: 'K',
    secretAccessKey: 'S',
  };
  return s3Store({ ...settings, ...given }, scratch, { env: {}, clock: realEnv.clock });
}

test.each<[string, () => SnapshotStore, () => string[]]>([
  ['a folder', () => folderStore(folder), () => readdirSync(folder)],
  [
    'a bucket',
    s3,
    () => [...bucket.objects.keys()].map((key) => key.replace('backups/consul-snapshot/', '')),
  ],
])('%s stores complete snapshots and discards an interrupted one', async (_, open, kept) => {
  const store = open();
  expect(await store.names()).toEqual([]);
  for (const name of NAMES) await store.save(name, archive);
  expect((await store.names()).toSorted()).toEqual(NAMES);
  await store.remove('consul-1.snap');
  await expect(store.save('consul-4.snap', async () => broken())).rejects.toThrow('the state went away');
  await expect(store.save('consul-5.snap', async () => cut())).rejects.toThrow('unexpected EOF');
  const unloadable = async () => writeArchive({ ...source, chunks: foreignState });
  await expect(store.save('consul-6.snap', unloadable)).rejects.toThrow('is too long');
  expect(kept().toSorted()).toEqual(['consul-2.snap', 'consul-3.snap']);
});

test("a bucket's listing omits subfolders", async () => {
  const atRoot = s3({ s3KeyPrefix: '' });
  await atRoot.save('consul-1.snap', archive);
  await s3().save('consul-2.snap', archive);
  expect(await atRoot.names()).toEqual(['consul-1.snap']);
});

test('writes owner-only files and deletes leftover partial ones', async () => {
  mkdirSync(folder);
  writeFileSync(join(folder, 'consul-0.snap.partial'), 'x');
  await folderStore(folder).save('consul-1.snap', archive);
  expect(statSync(join(folder, 'consul-1.snap')).mode & 0o777).toBe(reportedMode(0o600));
  expect(readdirSync(folder)).toEqual(['consul-1.snap']);
});

test('leaves the reserved space free', async () => {
  await expect(folderStore(folder, 2 ** 60).save('consul-1.snap', archive)).rejects.toThrow('MiB free in');
  expect(readdirSync(folder)).toEqual([]);
});

function defaultDestinations(maxBytes: number, others = {}) {
  const defaultStorage = { enabled: true, path: folder, maxBytes };
  const snapshotAgent = { ...DEFAULT_CONFIG.snapshotAgent, defaultStorage, ...others };
  return snapshotStoresOf({ dataDir: root, snapshotAgent }, realEnv.clock);
}

/** Saves three backups, 3 s, 2 s and 1 s ago. */
async function threeBackups(maxBytes: number) {
  const { clock } = simulatedEnv(1);
  const [destination] = defaultDestinations(maxBytes);
  const store = await destination.open();
  const restart = () => new BackupInventory(destination, clock, silentLogger, () => undefined);
  const inventory = restart();
  const names: string[] = [];
  for (let i = 0; i < 3; i++) {
    names.push(await inventory.save(store, archive));
    await inventory.prune(store, 30);
    await clock.advanceAsync(1000);
  }
  return { inventory, names, restart, store };
}

test('another destination replaces the default directory', () => {
  expect(defaultDestinations(1, { awsStorage: { s3Bucket: 'b' } })).toMatchObject([{ isDirectory: false }]);
});

test.each([
  [2.5, 2],
  [0.5, 1],
])('room for %d backups retains the newest %d', async (room, retained) => {
  const { names } = await threeBackups(room * Buffer.concat(await Array.fromAsync(await archive())).length);
  expect(readdirSync(folder)).toEqual(names.slice(-retained));
});

test('the age ignores damaged and deleted backups, also after a restart', async () => {
  const { inventory, names, restart, store } = await threeBackups(1e9);
  const ages = () =>
    Promise.all([inventory, restart()].map((each) => each.refresh(store).then(() => each.ageMs)));
  expect(await ages()).toEqual([1000, 1000]);
  writeFileSync(join(folder, names[2]), 'damaged');
  expect(await ages()).toEqual([2000, 2000]);
  for (const name of names.slice(0, 2)) rmSync(join(folder, name));
  expect(await ages()).toEqual([undefined, undefined]);
  expect([inventory.isUncertain, restart().isUncertain]).toEqual([false, true]);
});

test.runIf(isPosix)('fails instead of hanging when the directory cannot be created', async () => {
  symlinkSync(join(root, 'nowhere', 'x'), folder);
  const store = folderStore(join(folder, 'inner'));
  expect(await store.names()).toEqual([]);
  await expect(store.save('consul-1.snap', archive)).rejects.toThrow('EEXIST');
});

test('reports an S3 error and removes the staging file', async () => {
  await expect(s3({ secretAccessKey: 'other' }).save('consul-1.snap', archive)).rejects.toThrow(
    `PUT ${bucket.url}/backups/consul-snapshot/consul-1.snap: 403 Forbidden: SignatureDoesNotMatch`,
  );
  expect(readdirSync(scratch)).toEqual([]);
});

test.each([
  [{ s3Bucket: 'ab' }, 'https://ab.s3.r.amazonaws.com/', {}],
  [{ s3Bucket: 'a.b' }, 'https://s3.r.amazonaws.com/a.b/', {}],
  [{ s3Bucket: 'ab', s3Region: 'cn-north-1' }, 'https://ab.s3.cn-north-1.amazonaws.com.cn/', {}],
  [{ s3Bucket: 'ab', s3Region: 'eusc-de-east-1' }, 'https://ab.s3.eusc-de-east-1.amazonaws.eu/', {}],
  [{ s3Bucket: 'ab', s3Region: 'us-isob-east-1' }, 'https://ab.s3.us-isob-east-1.sc2s.sgov.gov/', {}],
  [{ s3Bucket: 'ab', s3Endpoint: 'store.example/v1/s3/' }, 'https://ab.store.example/v1/s3/', {}],
  [
    { s3Bucket: 'ab', s3Endpoint: 'https://store.example/v1/s3', s3ForcePathStyle: true },
    'https://store.example/v1/s3/ab/',
    {},
  ],
  [
    { s3Bucket: 'A_b', s3KmsKey: 'k', sessionToken: 'T' },
    'https://s3.r.amazonaws.com/A_b/',
    {
      'x-amz-server-side-encryption': 'aws:kms',
      'x-amz-server-side-encryption-aws-kms-key-id': 'k',
      'x-amz-security-token': 'T',
    },
  ],
])('uploads with %j to %s', async (given, base, headers) => {
  const sent: unknown[] = [];
  const send = async (url: string, request?: OutboundRequest) => {
    sent.push(url, request?.headers);
    return { status: 200, headers: {}, text: '' };
  };
  const settings = {
    ...DEFAULT_CONFIG.snapshotAgent.awsStorage,
    s3Region: 'r',
    accessKeyId: 'K',
    secretAccessKey: 'S',
    ...given,
  };
  await s3Store(settings, scratch, { env: {}, clock: realEnv.clock, send }).save('consul-1.snap', archive);
  expect(sent).toMatchObject([`${base}consul-snapshot/consul-1.snap`, headers]);
});

test('a backup without an ID in its name has an age only for the cluster that saved it', async () => {
  const { clock } = simulatedEnv(1);
  const [destination] = defaultDestinations(2 ** 30);
  const store = await destination.open();
  const inventoryOf = (id?: string) => new BackupInventory(destination, clock, silentLogger, () => id);
  const state = new Store();
  raiseClusterLevel(state.tables, 6);
  storeIdentity(state.tables, { id: 'a'.repeat(16), createdMs: 0, recoveries: 0, survivors: 0 });
  await inventoryOf().save(store, async () =>
    writeArchive({ ...source, chunks: () => state.snapshot().chunks() }),
  );
  clock.advance(1000);
  const inventories = ['a', 'b'].map((digit) => inventoryOf(digit.repeat(16)));
  for (const inventory of inventories) await inventory.refresh(store);
  expect(inventories.map(({ ageMs }) => ageMs)).toEqual([1000, undefined]);
});
