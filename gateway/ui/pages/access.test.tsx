import { describe, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { ApiError } from '../api.ts';
import { responseOf, showPage } from '../testing/show-page.tsx';
import { Access } from './access.tsx';

const policy = { ID: 'p-1', Name: 'deploy' };
const token = {
  AccessorID: 'a-1',
  SecretID: 's-1',
  Description: 'Pipeline',
  CreateTime: '2020-01-01T00:00:00Z',
  Policies: [policy],
  ServiceIdentities: [{ ServiceName: 'web' }],
};

test('lists tokens with their links and without secrets', async () => {
  const page = await showPage(<Access parts={[]} />);
  await page.respond('/v1/acl/tokens', [{ AccessorID: 'a-2', Roles: [{ ID: 'r-1', Name: 'dev' }] }, token]);
  expect(page.text()).toMatch(/Pipeline deploy service web .* never a-2 role dev/);
  expect(page.links()).toEqual([
    ...['tokens/create', 'tokens', 'policies', 'roles', 'auth-methods', 'binding-rules', 'explain'].map(
      (list) => `/ui/dc1/acls/${list}`,
    ),
    ...['tokens/a-1', 'policies/p-1', 'tokens/a-2', 'roles/r-1'].map((item) => `/ui/dc1/acls/${item}`),
  ]);
  await page.type('[type=search]', 'identity:web');
  expect(page.text()).toContain('1 of 2 tokens');
});

test('lists auth methods, which link to their rules and tokens', async () => {
  const page = await showPage(<Access parts={['auth-methods']} />);
  await page.respond('/v1/acl/auth-methods', [
    { Name: 'sso', Type: 'oidc', DisplayName: 'Company', MaxTokenTTL: '8h0m0s' },
  ]);
  expect(page.text()).toContain('sso oidc Company 8h0m0s local tokens');
  expect(page.links().slice(-2)).toEqual(
    ['binding-rules', 'tokens'].map((list) => `/ui/dc1/acls/${list}?filter=method%3Asso`),
  );
});

test('lists the binding rules of a method, and marks one without a selector', async () => {
  const page = await showPage(<Access parts={['binding-rules']} />, 'filter=method:sso');
  await page.respond('/v1/acl/binding-rules', [
    { ID: 'r-1', AuthMethod: 'sso', BindType: 'role', BindName: 'staff', Selector: '' },
    { ID: 'r-2', AuthMethod: 'sso', BindType: 'role', BindName: 'ops', Selector: '"ops" in list.groups' },
    { ID: 'r-3', AuthMethod: 'ci', BindType: 'service', BindName: 'web', Selector: '' },
  ]);
  expect(page.text()).toMatch(/role ops "ops" in list.groups r-2 sso role staff Matches every login r-1$/);
  expect(page.text()).toContain('2 of 3 binding rules');
});

test("the token page explains the token's permissions", async () => {
  const page = await showPage(<Access parts={['tokens', 'a-1']} />);
  const rules = { Name: 'deploy', Rules: 'key_prefix "" { policy = "write" }' };
  await page.respond('/v1/acl/token/a-1', { ...token, ExpandedPolicies: [rules] });
  expect(page.text()).toContain(rules.Rules);
  expect(page.find('.head').innerHTML).not.toContain('s-1');
  page.nextResponse = responseOf([{ Allow: false, Rule: '', Policies: [], Missing: 'service "db" {}' }]);
  await page.type('[name=name]', 'db');
  await page.submit();
  expect(page.calls[0]).toMatchObject({ path: '/v1/internal/acl/explain', query: { accessor: 'a-1' } });
  expect(new TextDecoder().decode(page.calls[0]?.body)).toBe(
    '[{"Resource":"service","Access":"read","Segment":"db"}]',
  );
  await expect.poll(page.text).toContain('Denied. No rule matches, so the default policy applies.');
});

test('the policy page lists linked tokens and deletes after confirmation', async () => {
  const page = await showPage(<Access parts={['policies', 'p-1']} />);
  await page.respond('/v1/acl/policy/p-1', { ...policy, Rules: 'operator = "read"' });
  expect(page.watched('/v1/acl/tokens')).toEqual([{ dc: 'dc1', policy: 'p-1' }]);
  await page.respond('/v1/acl/tokens', []);
  await page.respond('/v1/acl/roles', [{ ID: 'r-1', Name: 'dev', Policies: [policy] }]);
  expect(page.text()).toMatch(/operator = "read" No token links directly to this policy Linked roles .* dev/);
  await page.press('Delete');
  expect(page.calls).toEqual([]);
  await page.confirm();
  expect(page.calls.at(-1)).toMatchObject({ method: 'DELETE', path: '/v1/acl/policy/p-1' });
  expect(page.journal).toEqual(['go /ui/dc1/acls/policies', 'Deleted policy deploy']);
});

test.each([
  ['policies', 'policy', '00000000-0000-0000-0000-000000000001', 'Built in'],
  ['tokens', 'token', '00000000-0000-0000-0000-000000000002', 'Built in'],
  ['tokens', 'token', 'own', 'You are signed in with this token'],
])('offers no deletion that the servers refuse: %s %s %s', async (list, kind, id, reason) => {
  const page = await showPage(<Access parts={[list, id]} />);
  await page.respond(`/v1/acl/${kind}/${id}`, {
    ID: id,
    SecretID: id === 'own' ? page.visit.token : 'other',
  });
  expect(page.text()).toContain(`Edit ${reason}`);
});

test("a policy's page and form show its datacenters, and a draft outlasts the policy", async () => {
  const page = await showPage(<Access parts={['policies', 'p-1']} />);
  await page.respond('/v1/acl/policy/p-1', { ...policy, Datacenters: ['dc2', 'dc3'] });
  expect(page.text()).toContain('These rules apply only in dc2, dc3, not in dc1.');
  await page.press('Edit');
  expect(page.find('[name=Datacenters]').value).toBe('dc2, dc3');
  await page.type('#rules', 'typed');
  await page.respond('/v1/acl/policy/p-1', undefined);
  expect(page.find('#rules').value).toBe('typed');
  await page.press('Cancel');
  expect([page.text(), page.visit.hasUnsavedWork]).toEqual([
    expect.stringContaining('no such policy'),
    false,
  ]);
});

test('an invalid rule is reported in plain words', async () => {
  const page = await showPage(<Access parts={['policies', 'create']} />);
  page.nextResponse = new ApiError(
    500,
    'rpc error making call: Invalid key policy: &acl.KeyRule{Prefix:"a", Policy:"wrte"}',
  );
  await page.submit();
  expect(page.text()).toContain('Not saved The key rule for "a" has no valid access level.');
});

const sent = ({ calls: [{ body, method, path }] }) => [
  `${method} ${path}`,
  JSON.parse(new TextDecoder().decode(body)),
];

test('creates a policy or shows the error', async () => {
  const page = await showPage(<Access parts={['policies', 'create']} />);
  await page.type('.acl-form label input', 'keys');
  await page.type('textarea', 'key "a" { policy = "read" }');
  page.nextResponse = new ApiError(500, 'Invalid Policy: A Policy with Name "keys" already exists');
  await page.submit();
  expect(page.text()).toContain('already exists');
  page.nextResponse = responseOf({ ID: 'p-2' });
  await page.submit();
  expect(sent(page)).toEqual(['PUT /v1/acl/policy', { Name: 'keys', Rules: 'key "a" { policy = "read" }' }]);
  expect(page.journal).toEqual(['Saved keys', 'go /ui/dc1/acls/policies/p-2']);
});

/** Edits the object while someone else stores `theirs`, and saves. */
async function editing(list, stored, field, text, theirs = stored) {
  const kind = list === 'policies' ? 'policy' : 'token';
  const page = await showPage(<Access parts={[list, 'id']} />);
  await page.respond(`/v1/acl/${kind}/id`, stored);
  await page.press('Edit');
  const shown = page.find(field).value;
  await page.type(field, text);
  page.nextResponse = responseOf(theirs);
  const saved = async () => {
    await page.submit();
    const put = await eventually(() => page.calls.find(({ method }) => method === 'PUT'), 'a write');
    return sent({ calls: [put] })[1];
  };
  return Object.assign(page, { shown, saved });
}

const READ = 'key_prefix "" { policy = "read" }';
const WEB = 'service "web" { policy = "read" }';
const VAULT = 'key_prefix "vault/" { policy = "deny" }';

test.each(['', '\n'])('two rules that are added at the end of a policy both stay (%j)', async (end) => {
  const [stored, theirs] = [READ, `${READ}\n${VAULT}`].map((rules) => ({ ...policy, Rules: rules + end }));
  const page = await editing('policies', stored, '#rules', `${READ}\n${WEB}${end}`, theirs);
  await page.submit();
  await expect.poll(page.text).toContain('Their changes');
  await page.press('Merge changes');
  expect((await page.saved()).Rules).toBe(`${READ}\n${VAULT}\n${WEB}${end}`);
});

test.each([
  ['policies', 'Rules', '#rules', READ, WEB, VAULT],
  ['policies', 'Description', '[name=Description]', 'old', 'mine', 'theirs'],
  ['policies', 'Datacenters', '[name=Datacenters]', [], 'dc1', ['dc2']],
  [
    'tokens',
    'ServiceIdentities',
    '[name=ServiceIdentities]',
    [{ ServiceName: 'api' }],
    'api (dc1)',
    [{ ServiceName: 'api', Datacenters: ['dc2'] }],
  ],
])('%s: a merge that would drop their %s stays a conflict', async (list, name, field, base, mine, theirs) => {
  const page = await editing(list, { ...policy, [name]: base }, field, mine, { ...policy, [name]: theirs });
  await page.submit();
  await expect.poll(page.text).toContain('Their changes');
  expect(page.text()).not.toContain('Merge changes');
  await page.press('Replace theirs with mine');
  expect(page.find(field).value).toBe(mine);
});

test("a service identity's datacenters are shown and kept, and their removal is pointed out", async () => {
  const limited = (ServiceName) => [{ ServiceName, Datacenters: ['dc1', 'dc2'] }];
  const stored = { ...token, ServiceIdentities: limited('api') };
  const page = await editing('tokens', stored, '[name=ServiceIdentities]', 'api-v2');
  expect(page.shown).toBe('api (dc1, dc2)');
  expect(page.text()).toContain('api-v2 will apply in every datacenter');
  await page.type('[name=ServiceIdentities]', 'api-v2 (dc1, dc2)');
  expect(page.text()).not.toContain('every datacenter');
  expect((await page.saved()).ServiceIdentities).toEqual(limited('api-v2'));
});

test('spaces also separate datacenters', async () => {
  const page = await editing('policies', policy, '[name=Datacenters]', 'dc1 dc2');
  expect((await page.saved()).Datacenters).toEqual(['dc1', 'dc2']);
});

test.each([
  ['', true],
  ['other', false],
])(
  'removing a grant from the token with the secret %j warns of a lockout: %s',
  async (SecretID, isWarned) => {
    const page = await editing('tokens', { ...token, SecretID }, '[name=Description]', 'new');
    expect(page.text()).not.toContain('lock you out');
    await page.change('[value=deploy]');
    expect(/lock you out.* Save anyway/.test(page.text())).toBe(isWarned);
  },
);

test('a rule that the servers refuse cannot be saved anyway', async () => {
  const page = await editing('policies', policy, '#rules', VAULT.replace('prefix', 'prefx'));
  expect(page.text()).toContain('would deny nothing');
  expect(page.button('Save').disabled).toBe(true);
});

test('a creation that has been sent cannot be cancelled', async () => {
  const page = await showPage(<Access parts={['tokens', 'create']} />);
  page.nextResponse = new Promise(() => {});
  await page.submit();
  expect(page.button('Cancel').disabled).toBe(true);
});

test('deleting a policy says that its denials end', async () => {
  const page = await showPage(<Access parts={['policies', 'p-1']} />);
  await page.respond('/v1/acl/policy/p-1', { ...policy, Rules: VAULT });
  await page.press('Delete');
  expect(page.text()).toContain('may gain what it denies');
});

test("someone else's deleted token is not mistaken for one's own", async () => {
  const page = await showPage(<Access parts={['tokens', 'a-1']} />);
  await page.fail('/v1/acl/token/a-1', new ApiError(403, 'ACL not found'));
  expect(page.text()).toMatch(/There is no such token It may have been deleted\.$/);
});

describe('a permission check', () => {
  const ALLOWED = responseOf([{ Allow: true, Rule: READ, Policies: ['ro'] }]);
  async function asked() {
    const page = await showPage(<Access parts={['tokens', 'a-1']} />);
    await page.respond('/v1/acl/token/a-1', token);
    await page.change('.explain label:nth-child(1) select', 'write');
    await page.change('.explain label:nth-child(2) select', 'key');
    await page.type('[name=name]', 'team/a');
    page.nextResponse = ALLOWED;
    return page;
  }

  test('resets no field, and repeats the question', async () => {
    const page = await asked();
    await page.submit();
    await expect.poll(page.text).toContain('Write key "team/a" in dc1: Allowed.');
    expect(sent(page)[1]).toEqual([{ Resource: 'key', Access: 'write', Segment: 'team/a' }]);
  });

  test('follows a change of the policy', async () => {
    const page = await asked();
    await page.submit();
    await expect.poll(page.text).toContain('Allowed');
    page.nextResponse = responseOf([{ Allow: false, Rule: VAULT, Policies: ['ro'] }]);
    await page.respond('/v1/acl/token/a-1', { ...token, ExpandedPolicies: [{ Name: 'ro', Rules: VAULT }] });
    expect(page.text()).not.toContain('Allowed');
    await expect.poll(page.text).toContain('Denied');
  });

  test('drops the late answer to an earlier question', async () => {
    const page = await asked();
    const late = Promise.withResolvers();
    page.nextResponse = late.promise;
    await page.submit();
    await page.type('[name=name]', 'vault/root');
    late.resolve(ALLOWED);
    await page.respond('/v1/acl/token/a-1', token);
    expect(page.text()).not.toContain('Allowed');
  });
});
