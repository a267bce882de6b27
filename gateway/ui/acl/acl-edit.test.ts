import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ApiError } from '../api.ts';
import { responseOf } from '../testing/show-page.tsx';
import { applyEdit, inputOf, isSameContent, namesIn, rebased } from './acl-edit.ts';
import { createObject, updateObject } from './acl-save.ts';

const name = fc.constantFrom('a', 'b', 'c', 'web', 'dc1', 'dc2');
const names = fc.uniqueArray(name, { maxLength: 3 });
const texts = fc.string({ unit: fc.constantFrom('a', ' ', ',', '\r\n', '\n', 'é') });
const links = names.map((all) => all.map((Name) => ({ ID: `id-${Name}`, Name })));
const objects = fc.record(
  {
    Name: name,
    Description: texts,
    Rules: texts,
    Datacenters: names,
    Policies: links,
    Roles: links,
    ServiceIdentities: fc.array(fc.record({ ServiceName: name, Datacenters: names }), { maxLength: 3 }),
    NodeIdentities: fc.array(fc.record({ NodeName: name, Datacenter: name }), { maxLength: 2 }),
    TemplatedPolicies: fc.array(fc.record({ TemplateName: name, Datacenters: names }), { maxLength: 2 }),
    Local: fc.boolean(),
    ExpirationTime: fc.constant('2030-01-01T00:00:00Z'),
    FieldOfALaterRelease: fc.jsonValue(),
  },
  { requiredKeys: [] },
);
const fields = fc.constantFrom(...Object.keys(inputOf({})).filter((field) => field !== 'ExpirationTTL'));
const editOf = (base, field, other) => ({
  base,
  input: { ...inputOf(base), [field]: inputOf(other)[field] },
});
const meaning = (value) =>
  (typeof value === 'string'
    ? (value.match(/\w+(?: \(.*?\))?/g) ?? [])
    : value.map(({ id }) => id)
  ).toSorted();

test('an edit of one field changes that field and nothing else', async () => {
  const property = fc.property(objects, fields, objects, (base, field, other) => {
    const edit = editOf(base, field, other);
    const saved = applyEdit(edit, base);
    expect({ ...saved, [field]: 0 }).toEqual({ ...base, [field]: 0 });
    if (['Name', 'Description', 'Rules'].includes(field)) expect(saved[field] ?? '').toBe(other[field] ?? '');
    else expect(meaning(inputOf(saved)[field])).toEqual(meaning(edit.input[field]));
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});

test('a merge keeps their other fields, and restores no link that they removed', async () => {
  const property = fc.property(objects, fields, objects, objects, (base, field, other, theirs) => {
    const merged = rebased(editOf(base, field, other), theirs).edit;
    const saved = applyEdit(merged, merged.base);
    expect({ ...saved, [field]: 0 }).toEqual({ ...theirs, [field]: 0 });
    const ids = (row) => meaning(inputOf(row).Policies);
    const revoked = ids(base).filter((id) => !ids(theirs).includes(id));
    expect(ids(saved).filter((id) => revoked.includes(id))).toEqual([]);
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});

test.each([
  ['a, b', 'b', 'a', 'b'],
  ['', 'a', 'b', 'a'],
  ['a', 'a, b', '', 'a, b'],
  ['a, b', '', 'a, b, c', ''],
  ['', ' ', 'a', 'a'],
  ['a, b, c', 'b, c', 'a, c', 'c'],
])('no datacenters means all: from %j, my %j and their %j merge to %j', (from, mine, theirs, merged) => {
  const [base, their] = [from, theirs].map((list) => ({ Datacenters: namesIn(list) }));
  const edit = { base, input: { ...inputOf(base), Datacenters: mine } };
  expect(rebased(edit, their).edit.input.Datacenters).toBe(merged);
});

test('a link to another policy with the same name is a change, and a renamed policy is none', () => {
  const linking = (ID, Name) => ({ Policies: [{ ID, Name }] });
  expect(isSameContent(linking('1', 'a'), linking('2', 'a'))).toBe(false);
  expect(isSameContent(linking('1', 'a'), linking('1', 'b'))).toBe(true);
});

const TOKEN = { AccessorID: 't', Description: 'old', ModifyIndex: 7 };

/** Saves a description in dc2. @returns the result and the writes */
async function save(base, versions, refusals = []) {
  const writes = [];
  const call = async ({ method, path, query }) => {
    if (path === '/v1/acl/replication') return responseOf({ SourceDatacenter: 'dc1' });
    if (method === undefined) return responseOf({ ...base, ...versions.shift() });
    writes.push(query);
    if (refusals.length > 0) throw new ApiError(...refusals.shift());
    return responseOf(base);
  };
  const edit = { base, input: { ...inputOf(base), Description: 'new' } };
  return [(await updateObject(call, 'dc2', 'token', edit)).kind, ...writes];
}

test.each([
  ["uses the primary datacenter's index", TOKEN, [{ ModifyIndex: 9 }], [], ['saved', { dc: 'dc1', cas: 9 }]],
  ['of a local token stays local', { ...TOKEN, Local: true }, [], [], ['saved', { dc: 'dc2', cas: 7 }]],
  ['whose response was lost is no conflict', TOKEN, [{ Description: 'new' }], [], ['saved']],
  [
    'detects a change between its read and its write',
    TOKEN,
    [{}, { NodeIdentities: [{ NodeName: 'n' }] }],
    [[409, 'index is stale']],
    ['conflict', { dc: 'dc1', cas: 7 }],
  ],
  [
    'is repeated if only the index has changed',
    TOKEN,
    [{}, { ModifyIndex: 8 }],
    [[409, 'index is stale']],
    ['saved', { dc: 'dc1', cas: 7 }, { dc: 'dc1', cas: 8 }],
  ],
])('a save %s', async (_, base, versions, refusals, expected) => {
  expect(await save(base, versions, refusals)).toEqual(expected);
});

/** Repeats a creation that the servers refuse, because they have `stored`. */
function createAgain(kind, refusal, stored, edit, lifetime) {
  const call = async ({ method, path }) => {
    if (method === 'PUT') throw new ApiError(500, refusal);
    if (path === '/v1/acl/replication') return responseOf({});
    const paths = [stored.AccessorID, `name/${stored.Name}`].map((end) => `/v1/acl/${kind}/${end}`);
    return responseOf(paths.includes(path) ? stored : undefined);
  };
  return createObject(call, 'dc1', kind, edit, lifetime).catch(({ message }) => message);
}

test.each([
  [undefined, undefined, true],
  ['2030-01-01T08:00:00.5Z', 28_800, true],
  [undefined, 28_800, false],
  ['2030-01-01T08:00:00.5Z', undefined, false],
  ['2030-01-01T08:00:00.5Z', 3600, false],
])(
  'a token that expires at %s, created again for %s seconds, counts as saved: %s',
  async (end, lifetime, isSaved) => {
    const stored = { AccessorID: 't', CreateTime: '2030-01-01T00:00:00.5Z', ExpirationTime: end };
    const edit = { base: { AccessorID: 't' }, input: inputOf({}) };
    expect(
      await createAgain('token', 'Invalid Token: AccessorID is already in use', stored, edit, lifetime),
    ).toEqual(isSaved ? { kind: 'saved', id: 't' } : expect.stringContaining('with another expiry'));
  },
);

test.each([
  ['policy', 'Policy', { Rules: 'acl = "read"', Datacenters: ['dc1'] }],
  ['role', 'Role', { Policies: [{ ID: 'p', Name: 'p' }], ServiceIdentities: [{ ServiceName: 'web' }] }],
])('a %s that is created again counts as saved, unless its namesake differs', async (kind, word, content) => {
  const refusal = `Invalid ${word}: A ${word} with Name "a" already exists`;
  const stored = { ID: 'id', Name: 'a', ...content };
  const edit = { base: {}, input: inputOf(stored) };
  expect(await createAgain(kind, refusal, stored, edit)).toEqual({ kind: 'saved', id: 'id' });
  expect(await createAgain(kind, refusal, { ID: 'id', Name: 'a' }, edit)).toBe(refusal);
});
