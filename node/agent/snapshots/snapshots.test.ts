import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import type { OutboundRequest } from '../../lib/http-client.ts';
import { writeArchive } from '../../server/snapshot/archive-writer.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';
import { type ObjectStore, startObjectStore } from '../testing/object-store.ts';
import { folderStore } from './folder.ts';
import { s3Store } from './s3.ts';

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

async function* stateChunks(): AsyncGenerator<Uint8Array> {
  yield Buffer.alloc(100_000, 'state');
}
const source = { index: 7, term: 1, peers: [], configurationIndex: 1, timeMs: 0, release: () => {} };
const archive = async () => writeArchive({ ...source, chunks: stateChunks });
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

function s3(keys: Partial<Record<'accessKeyId' | 'secretAccessKey', string>> = {}): SnapshotStore {
  const { awsStorage } = DEFAULT_CONFIG.snapshotAgent;
  const settings = {
    ...awsStorage,
    s3Endpoint: bucket.url,
    s3Bucket: 'backups',
    accessKeyId: 'K',
    secretAccessKey: 'S',
  };
  return s3Store({ ...settings, ...keys }, scratch, { env: {}, clock: realEnv.clock });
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
  expect(kept().toSorted()).toEqual(['consul-2.snap', 'consul-3.snap']);
});

test('writes owner-only files and deletes leftover partial ones', async () => {
  mkdirSync(folder);
  writeFileSync(join(folder, 'consul-0.snap.partial'), 'x');
  await folderStore(folder).save('consul-1.snap', archive);
  expect(statSync(join(folder, 'consul-1.snap')).mode & 0o777).toBe(0o600);
  expect(readdirSync(folder)).toEqual(['consul-1.snap']);
});

test('fails instead of hanging when the directory cannot be created', async () => {
  symlinkSync(join(root, 'nowhere', 'x'), folder);
  await expect(folderStore(join(folder, 'inner')).names()).rejects.toThrow('EEXIST');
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
