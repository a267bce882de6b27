import { beforeEach, describe, expect, it } from 'vitest';
import {
  AclPolicyRequest,
  AclRoleRequest,
  AclTokenRequest,
  ANONYMOUS_ACCESSOR,
  MANAGEMENT_POLICY,
} from '../../../shared/model/acl.ts';
import { BUILT_IN_POLICIES } from '../../acl/built-in.ts';
import { emptyJson } from '../../lib/go-json.ts';
import {
  aclPolicyDelete,
  aclPolicyList,
  aclPolicyRead,
  aclPolicySet,
  aclRoleDelete,
  aclRoleList,
  aclRoleSet,
  aclTokenClone,
  aclTokenDelete,
  aclTokenExpanded,
  aclTokenList,
  aclTokenRead,
  aclTokenSelf,
  aclTokenSet,
} from '../../rpc/endpoints.ts';
import { setObjects, setTokenObject } from '../commands/acl-commands.ts';
import { Harness } from '../testing/harness.ts';

const UNKNOWN = '3f6c9a2e-0000-4000-8000-777777777777';
const ALL_TOKENS = { policy: '', role: '', serviceName: '', authMethod: '' };

let harness: Harness;
beforeEach(() => {
  harness = new Harness();
});

type Part<T> = Partial<T>;
const tokenArgs = (given: Part<AclTokenRequest>, isNew = true) => ({
  token: { ...emptyJson(AclTokenRequest), ...given },
  isNew,
});
const policyArgs = (given: Part<AclPolicyRequest>, isNew = true) => ({
  policy: { ...emptyJson(AclPolicyRequest), ...given },
  isNew,
});
const makeToken = (given: Part<AclTokenRequest> = {}) => harness.write(aclTokenSet, tokenArgs(given));
const makePolicy = (Name: string, Rules = '') => harness.write(aclPolicySet, policyArgs({ Name, Rules }));
const makeRole = (given: Part<AclRoleRequest>) =>
  harness.write(aclRoleSet, { role: { ...emptyJson(AclRoleRequest), ...given }, isNew: true });
const link = (Name: string, ID = '') => ({ ID, Name });

describe('a token', () => {
  it('links by name or ID and shows the current names', () => {
    const { ID } = makePolicy('web');
    const token = makeToken({ Policies: [link('WEB'), link('', ID)], Roles: [] });
    expect(token.Policies).toEqual([link('web', ID)]);
    harness.write(aclPolicySet, policyArgs({ ID, Name: 'shop' }, false));
    expect(harness.value(aclTokenRead, { accessor: token.AccessorID })?.Policies).toEqual([link('shop', ID)]);
    harness.write(aclPolicyDelete, { id: ID });
    expect(harness.value(aclTokenSelf, { secret: token.SecretID })).not.toHaveProperty('Policies');
  });

  it('is replaced on update, except for immutable fields', () => {
    const identity = { ServiceName: 'web' };
    const token = makeToken({
      Description: 'a',
      ServiceIdentities: [identity, identity],
      ExpirationTTL: 3600e9,
    });
    expect(token.ServiceIdentities).toEqual([identity]);
    const { AccessorID, SecretID, CreateTime, ExpirationTime } = token;
    const after = harness.write(aclTokenSet, tokenArgs({ AccessorID, Description: 'b' }, false));
    expect(after).toEqual({
      AccessorID,
      SecretID,
      Description: 'b',
      Local: false,
      ExpirationTime,
      CreateTime,
      Hash: expect.not.stringMatching(token.Hash),
      CreateIndex: token.CreateIndex,
      ModifyIndex: harness.index,
    });
  });

  it('is replaced with cas only if it is unchanged when the entry is applied', () => {
    const { AccessorID, ModifyIndex } = makeToken();
    const update = (Description: string) =>
      harness.write(aclTokenSet, { ...tokenArgs({ AccessorID, Description }, false), cas: ModifyIndex });
    harness.raiseLevel();
    const first = update('first');
    expect(() => update('second')).toThrow('index is stale');
    expect(harness.value(aclTokenRead, { accessor: AccessorID })).toEqual(first);
    harness.write(aclTokenDelete, { accessor: AccessorID, requester: '' });
    expect(harness.apply(setTokenObject(first, first.ModifyIndex))).toHaveProperty('refused');
  });

  it('is cloned with new IDs and the same expiration', () => {
    const original = makeToken({ Description: 'a', ExpirationTTL: 3600e9 });
    const copy = harness.write(aclTokenClone, { accessor: original.AccessorID, description: '' });
    expect(copy).toMatchObject({ Description: 'a', ExpirationTime: original.ExpirationTime });
    expect(copy.SecretID).not.toBe(original.SecretID);
  });

  it('is listed by one filter at a time', () => {
    const policy = makePolicy('p').ID;
    const role = makeRole({ Name: 'r' }).ID;
    makeToken({ Description: 'by policy', Policies: [link('p')] });
    makeToken({ Description: 'by role', Roles: [link('r')] });
    makeToken({ Description: 'by service', ServiceIdentities: [{ ServiceName: 'web' }] });
    const found = (filter: object) =>
      harness.value(aclTokenList, { ...ALL_TOKENS, ...filter }).map(({ Description }) => Description);
    expect([{ policy }, { role }, { serviceName: 'web' }, { authMethod: 'x' }].flatMap(found)).toEqual([
      'by policy',
      'by role',
      'by service',
    ]);
    expect(() => found({ policy, role })).toThrow('can only filter by one of policy, role');
  });

  it('is expanded to the policies of its roles', () => {
    const [own, roles] = ['own', 'roles'].map((name) => makePolicy(name));
    makeRole({ Name: 'r', Policies: [link('roles'), link('own')] });
    const { AccessorID: accessor } = makeToken({ Policies: [link('own')], Roles: [link('r')] });
    const found = harness.value(aclTokenExpanded, { accessor });
    expect(found?.policies).toEqual([own, roles]);
    expect(found?.roles.map(({ Policies }) => Policies?.length)).toEqual([2]);
    expect(harness.value(aclTokenExpanded, { accessor: UNKNOWN })).toBeNull();
  });

  it.each<[Part<AclTokenRequest>, string]>([
    [{ AccessorID: 'short' }, 'Invalid Token: AccessorID - not a valid UUID'],
    [
      { SecretID: '00000000-0000-0000-0000-000000000009' },
      'Invalid Token: SecretID - UUIDs with the prefix "00000000-0000-0000-0000-0000000000" are reserved',
    ],
    [{ Policies: [link('zz')] }, 'No such ACL policy with name "zz"'],
    [{ Roles: [link('', UNKNOWN)] }, `No such ACL role with ID "${UNKNOWN}"`],
    [
      { Policies: [link('', 'junk')] },
      'Error looking up policy for ID: "junk": failed acl policy lookup: index error: UUID must be 36 characters',
    ],
    [{ ExpirationTTL: 10e9 }, 'ExpirationTime cannot be less than 1m0s in the future (was 10s)'],
    [{ ExpirationTTL: -1e9 }, "Token Expiration TTL '-1s' should be > 0"],
    [{ ExpirationTime: '1969-01-01T00:00:00Z' }, 'ExpirationTime cannot be before CreateTime'],
    [
      { ServiceIdentities: [{ ServiceName: '' }] },
      'Service identity is missing the service name field on this token',
    ],
    [
      { ServiceIdentities: [{ ServiceName: 'Web' }] },
      "Service identity \"Web\" has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed",
    ],
    [
      { Local: true, ServiceIdentities: [{ ServiceName: 'web', Datacenters: ['dc1'] }] },
      'Service identity "web" cannot specify a list of datacenters on a local token',
    ],
    [
      { NodeIdentities: [{ NodeName: 'n', Datacenter: '' }] },
      'Node identity is missing the datacenter field on this token',
    ],
    [{ AuthMethod: 'x' }, 'AuthMethod field is disallowed outside of login'],
  ])('is rejected with %j', (given, text) => {
    expect(harness.refusal(aclTokenSet, tokenArgs(given))).toBe(`500 ${text}`);
  });

  it.each<[Part<AclTokenRequest>, (id: string) => string]>([
    [{ SecretID: UNKNOWN }, () => "Changing a token's SecretID is not permitted"],
    [{ Local: true }, (id) => `Cannot toggle local mode of ${id}`],
    [{ ExpirationTTL: 3600e9 }, (id) => `Cannot change expiration time of ${id}`],
    [{ ExpirationTime: '2099-01-01T00:00:00Z' }, (id) => `Cannot change expiration time of ${id}`],
    [{ AuthMethod: 'x' }, (id) => `Cannot change AuthMethod of ${id}`],
    [{ AccessorID: UNKNOWN }, () => `Cannot find token "${UNKNOWN}"`],
  ])('cannot be changed to %j', (given, text) => {
    const { AccessorID } = makeToken();
    const args = tokenArgs({ AccessorID, ...given }, false);
    expect(harness.refusal(aclTokenSet, args)).toBe(`500 ${text(AccessorID)}`);
  });

  it("can be deleted, unless it is the anonymous token or the caller's own", () => {
    const { AccessorID: accessor, SecretID } = makeToken();
    const refusal = (args: { accessor: string; requester: string }) => harness.refusal(aclTokenDelete, args);
    const other = { requester: '' };
    expect(refusal({ accessor, requester: SecretID })).toContain("request's authorization token");
    expect(refusal({ accessor: ANONYMOUS_ACCESSOR, ...other })).toContain('anonymous token');
    expect(refusal({ accessor: 'x', ...other })).toBe('500 Accessor ID is missing or an invalid UUID');
    expect(refusal({ accessor, ...other })).toBeUndefined();
    expect(refusal({ accessor, ...other })).toBe('404 Cannot find token to delete');
  });
});

describe('a policy', () => {
  it.each<[Part<AclPolicyRequest>, string]>([
    [{}, 'Invalid Policy: no Name is set'],
    [
      { Name: 'a'.repeat(129) },
      'Invalid Policy: invalid Name. Length must be greater than 0 and less than 128',
    ],
    [{ Name: 'builtin/x' }, "Invalid Policy: invalid Name. Names cannot be prefixed with '/' or 'builtin/'"],
    [
      { Name: 'a/b/c' },
      "Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed",
    ],
    [{ Name: 'web', Rules: '{' }, 'Invalid Policy: A Policy with Name "web" already exists'],
    [{ Name: 'x', Rules: 'acl = "list"' }, 'Invalid acl policy: "list"'],
  ])('is rejected with %j', (given, text) => {
    makePolicy('web');
    expect(harness.refusal(aclPolicySet, policyArgs(given))).toBe(`500 ${text}`);
  });

  it('is stored whole, and listed without its rules', () => {
    const given = { Name: 'web', Description: 'd', Rules: 'operator = "read"', Datacenters: ['dc9'] };
    const policy = harness.write(aclPolicySet, policyArgs(given));
    expect(harness.value(aclPolicyRead, { id: '', name: 'WEB' })).toEqual(policy);
    expect(policy).toMatchObject(given);
    expect(harness.value(aclPolicyList, {})).toEqual([
      expect.objectContaining({ Name: 'web', Datacenters: ['dc9'] }),
    ]);
    expect(harness.value(aclPolicyList, {})[0]).not.toHaveProperty('Rules');
  });

  it('keeps its rules when it is built in', () => {
    const builtIn = BUILT_IN_POLICIES[0];
    harness.apply(setObjects('acl-policies', { ...builtIn, Hash: '' }));
    const change = (given: Part<AclPolicyRequest>) =>
      harness.refusal(aclPolicySet, policyArgs({ ...builtIn, ...given }, false));
    expect(change({ Rules: '' })).toContain('Changing the Rules for the builtin global-management policy');
    expect(change({ Datacenters: ['dc1'] })).toContain('Changing the Datacenters of the global-management');
    expect(change({ Name: 'admins', Description: 'ours' })).toBeUndefined();
    expect(harness.refusal(aclPolicyDelete, { id: MANAGEMENT_POLICY })).toContain(
      'Delete operation not permitted',
    );
  });
});

describe('a role', () => {
  it('has policies and identities, and is listed by policy', () => {
    const { ID: policy } = makePolicy('p');
    const NodeIdentities = [{ NodeName: 'n1', Datacenter: 'dc1' }];
    const role = makeRole({ Name: 'r', Policies: [link('p'), link('p')], NodeIdentities });
    expect(role).toMatchObject({ Policies: [link('p', policy)], NodeIdentities });
    makeRole({ Name: 'other' });
    expect(harness.value(aclRoleList, { policy })).toEqual([role]);
    expect(harness.value(aclRoleList, { policy: '' })).toHaveLength(2);
    expect(harness.refusal(aclRoleDelete, { id: role.ID })).toBeUndefined();
    expect(harness.refusal(aclRoleDelete, { id: role.ID })).toBe('404 Cannot find role to delete');
  });

  it('must have a unique name', () => {
    makeRole({ Name: 'r' });
    const refusal = (Name: string) =>
      harness.refusal(aclRoleSet, { role: { ...emptyJson(AclRoleRequest), Name }, isNew: true });
    expect(refusal('R')).toBe('500 Invalid Role: A Role with Name "R" already exists');
    expect(refusal('a b')).toContain('Invalid Role: invalid Name.');
  });
});

it('refuses a deny rule for an unknown resource, unless the policy already has it', () => {
  const Rules = 'key_prefx "secret/" { policy = "deny" }';
  const refusal = (given, isNew?) => harness.refusal(aclPolicySet, policyArgs(given, isNew));
  expect(refusal({ Name: 'a', Rules })).toContain('"key_prefx" is not an ACL resource');
  expect(refusal({ Name: 'a', Rules: '{"operatr": "deny"}' })).toContain('"operatr"');
  expect(refusal({ Name: 'b', Rules: 'key_prefx "deny" { policy = "read" }' })).toBeUndefined();
  expect(refusal({ Name: 'c', Rules: 'identity "web" { policy = "deny" }' })).toBeUndefined();
  const stored = harness.write(aclPolicySet, policyArgs({ Name: 'd' }));
  harness.apply(setObjects('acl-policies', { ...stored, Rules }));
  expect(refusal({ ID: stored.ID, Name: 'renamed', Rules }, false)).toBeUndefined();
});
