import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Packr } from 'msgpackr';
import { describe, expect, test } from 'vitest';
import { changesOf, replicatedItems } from '../../../migration/plans/changes.ts';
import { type Fields, type Items, itemsOf } from '../../../migration/sources/contents.ts';
import { snapshotContents } from '../../../migration/sources/snapshot-contents.ts';
import { contentsOf, EMPTY_CONTENTS } from '../../../migration/sources/sources.ts';
import { survey } from '../../../migration/sources/survey.ts';
import { snapshotArchive } from '../../testing/snapshot-archive.ts';

const pack = (value) => Buffer.from(new Packr({ useRecords: false }).pack(value));
const NOW_MS = Date.parse('2026-12-24T12:00:00Z');
const fixture = (version: string) =>
  fileURLToPath(new URL(`../../testing/consul-${version}.snap`, import.meta.url));

function textsOf(items: Items): Record<string, Record<string, Fields>> {
  const kinds = [...items.of].map(([kind, own]) => {
    const values = [...own.values()].map(({ name, value }) => [name, value] as const);
    return [kind, Object.fromEntries(values.sort(([a], [b]) => (a < b ? -1 : 1)))] as const;
  });
  return Object.fromEntries(kinds);
}

describe('a snapshot that Consul made', () => {
  test.each(['1.8.7', '1.16.4'])('of %s yields the cluster contents', async (version) => {
    const items = itemsOf(await snapshotContents(fixture(version)), NOW_MS);
    expect(items.leftovers).toEqual([]);
    expect(textsOf(items)).toMatchSnapshot();
  });

  test.each([
    [
      'of this program',
      Buffer.from('\x82\xa6format\xafproconsul-state\xa1v\x01', 'latin1'),
      'HashiCorp Consul did not make this',
    ],
    [
      'that ends within a record',
      Buffer.from('\x81\xa9LastIndex\x05\x02\x82\xa3Key', 'latin1'),
      'ends early',
    ],
    [
      'with a malformed record',
      Buffer.from('\x81\xa9LastIndex\x05\x02\xc1', 'latin1'),
      'the state in the snapshot: unknown type code',
    ],
  ])('is rejected for a state %s', async (_, state, reason) => {
    const folder = mkdtempSync(join(tmpdir(), 'moving-'));
    const path = join(folder, 'a.snap');
    writeFileSync(path, snapshotArchive({ state }));
    await expect(contentsOf(path, ['kv'], 'it')).rejects.toThrow(reason);
    rmSync(folder, { recursive: true });
  });

  test('imports the known entries among unknown ones, and lists those', async () => {
    const entry = (Kind, body) => [Buffer.of(22), pack(Buffer.concat([pack(Kind), body]))];
    const structKeys = Buffer.from('\x81\x81\xa1a\x01\x01', 'latin1');
    const state = Buffer.concat([
      pack({ LastIndex: 5 }),
      ...entry('bound-api-gateway', structKeys),
      ...entry('of-tomorrow', structKeys),
      ...entry('mesh', pack({ Entry: {} })),
      ...entry('service-splitter', pack({ Entry: { Name: 'a', Splits: [{ Weight: Math.fround(66.67) }] } })),
      Buffer.of(35),
      pack(Buffer.from('\x0a\x242090b548-3b33-51e2-e9ed-6401a45c6cc9\x12\x02p2\x30\x01', 'latin1')),
      Buffer.of(99, 1),
    ]);
    const folder = mkdtempSync(join(tmpdir(), 'moving-'));
    const path = join(folder, 'a.snap');
    writeFileSync(path, snapshotArchive({ state }));
    const contents = await snapshotContents(path);
    rmSync(folder, { recursive: true });
    expect(textsOf(itemsOf(contents, NOW_MS))['config entries']).toEqual({
      'mesh/mesh': { Kind: 'mesh', Name: 'mesh', TransparentProxy: { MeshDestinationsOnly: false } },
      'service-splitter/a': { Kind: 'service-splitter', Name: 'a', Splits: [{ Weight: 66.67 }] },
    });
    expect(await survey(path, contents)).toEqual([
      'Unsupported: peer p2: cluster peering',
      'Left out: snapshot records: config-entry of-tomorrow: unknown encoding (string expected): 1',
      'Left out: snapshot records: type 99: unknown record type: 1',
    ]);
  });

  test('returns only the requested parts', async () => {
    const { keys, nodes, policies } = await contentsOf(fixture('1.8.7'), ['kv'], 'it');
    expect([keys.length, nodes.length, policies.length]).toEqual([3, 0, 0]);
  });
});

const keys = (values: Readonly<Record<string, string>>) =>
  itemsOf(
    { ...EMPTY_CONTENTS, keys: Object.entries(values).map(([Key, Value]) => ({ Key, Value, Flags: 0 })) },
    NOW_MS,
  );

describe('changes', () => {
  const signs = (...args: Parameters<typeof changesOf>) =>
    changesOf(...args).map(({ name, present, wanted }) => `${wanted ? (present ? '~' : '+') : '-'}${name}`);

  test('cover missing and different items, and keep items that only the target has', () => {
    expect(
      signs(keys({ a: 'MQ==', b: 'MQ==', c: 'MQ==' }), keys({ b: 'Mg==', c: 'MQ==', d: 'MQ==' })),
    ).toEqual(['+a', '~b']);
  });

  test('cover only changes in the source when following', () => {
    const before = keys({ a: 'MQ==', b: 'MQ==', c: 'MQ==', d: 'MQ==', e: 'MQ==' });
    // Clients have written `a`, `d`, `e` and `f` to the new cluster since.
    const present = keys({ a: 'OTk=', b: 'MQ==', c: 'MQ==', d: 'OTk=', e: 'OTk=', f: 'OTk=' });
    const old = keys({ a: 'MQ==', b: 'Mg==', e: 'Mg==', f: 'Mg==', g: 'Mg==' });
    expect(signs(old, present, before)).toEqual(['~b', '+g', '-c']);
  });
});

test('are retried after a rejection while others proceed', () => {
  const before = keys({ a: 'MQ==', b: 'MQ==' });
  const now = keys({ a: 'Mg==', b: 'Mg==', c: 'Mg==' });
  const refused = changesOf(now, before, before).filter(({ name }) => name !== 'b');
  const arrived = replicatedItems(now, before, refused);
  const present = keys({ a: 'MQ==', b: 'Mg==' });
  const later = keys({ a: 'Mg==', b: 'Mw==', c: 'Mg==' });
  expect(changesOf(later, present, arrived).map(({ name }) => name)).toEqual(['a', 'b', 'c']);
});

describe('skipped items', () => {
  const token = { AccessorID: 'a', SecretID: '22222222-2222-2222-2222-222222222222', Policies: null };
  test.each([
    [{ ...token, AuthMethod: 'jwt1' }, 'it was issued by an auth method: log in again'],
    [
      { ...token, Rules: 'key "" {}' },
      'it is a legacy (pre-1.4) token with embedded rules: attach a policy instead',
    ],
    [{ ...token, ExpirationTime: '2026-12-24T11:59:59.123456789Z' }, 'it has expired'],
    [{ ...token, SecretID: '<hidden>' }, 'its secret is hidden: the token of the import needs acl = "write"'],
  ])('the token %o', (shown, reason) => {
    const { leftovers, of } = itemsOf({ ...EMPTY_CONTENTS, tokens: [shown] }, NOW_MS);
    expect(leftovers).toEqual([{ kind: 'tokens', name: 'a', reason }]);
    expect(of.get('tokens')?.size).toBe(0);
  });

  test('a session-bound query and a config entry of an unknown kind', () => {
    const queries = [{ ID: 'q', Name: 'mine', Session: 's', Service: { Service: 'web' } }];
    const configEntries = [{ Kind: 'of-tomorrow', Name: 'x' }];
    expect(itemsOf({ ...EMPTY_CONTENTS, queries, configEntries }, NOW_MS).leftovers).toEqual([
      {
        kind: 'config entries',
        name: 'of-tomorrow/x',
        reason: 'unsupported config entry kind',
        isUnsupported: true,
      },
      { kind: 'prepared queries', name: 'mine', reason: 'it is bound to a session' },
    ]);
  });
});
