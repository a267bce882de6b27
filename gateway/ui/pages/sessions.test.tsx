import { expect, test } from 'vitest';
import { AbsenceError, ApiError } from '../api.ts';
import { responseOf, showPage } from '../testing/show-page.tsx';
import { Sessions } from './sessions.tsx';

const session = (ID: string, rest: object) => ({
  ID,
  Name: '',
  Node: 'n1',
  Behavior: 'release',
  TTL: '30s',
  LockDelay: 15e9,
  NodeChecks: ['serfHealth'],
  ...rest,
});

const opened = async (search = '') => {
  const page = await showPage(<Sessions />, search);
  await page.respond('/v1/session/list', [
    session('a1', { Name: 'idle' }),
    session('b2', { Name: 'export', Behavior: 'delete' }),
    session('c3', { Node: '', LockDelay: 0 }),
  ]);
  // A session cannot be released until its locks have loaded.
  expect(page.text()).not.toContain('Release');
  await page.respond('/v1/internal/ui/locks', [
    { Key: 'k/1', Session: 'b2' },
    { Key: 'k/2', Session: 'b2' },
    { Key: 'leader', Session: 'c3' },
  ]);
  return page;
};

test('lists sessions that hold locks first, with their keys', async () => {
  const page = await opened();
  expect(page.text()).toMatch(/c3 leader the cluster .* export k\/1 and 1 more n1 .* idle – n1/);
  expect(page.links()).toContain('/ui/dc1/kv/k/1/edit');
});

test('shows details if exactly one session matches', async () => {
  const page = await opened('filter=id:b2');
  expect(page.text()).toMatch(/2 keys k\/1 k\/2 .*serfHealth.*15 s/);
});

test('destroys a session only after its consequences are confirmed', async () => {
  const page = await opened('filter=id:b2');
  await page.press('Release');
  expect(page.text()).toContain(
    'Destroy export? It holds k/1, k/2. This deletes them, with the stored values. No session can lock them again for 15 s.',
  );
  expect(page.calls).toEqual([]);
  page.nextResponse = new ApiError(403, 'Permission denied: session:write');
  await page.confirm();
  expect(page.text()).toContain('Its locks could not be read');
  await page.confirm();
  expect(page.calls[1]).toMatchObject({ method: 'PUT', path: '/v1/session/destroy/b2' });
  expect(page.text()).toContain('session:write');
});

test.each([
  [new AbsenceError('not available with Consul'), 'Its locks: not available with Consul.'],
  [new ApiError(403, 'Permission denied'), 'Its locks could not be read: permission denied.'],
  [new ApiError(0, 'timed out'), 'Its locks could not be read: no response.'],
])('never says that a session holds no key after %s', async (error, reason) => {
  const page = await showPage(<Sessions />);
  await page.respond('/v1/session/list', [session('b2', { Name: 'export', Behavior: 'delete' })]);
  await page.respond('/v1/internal/ui/locks', []);
  await page.fail('/v1/internal/ui/locks', error);
  expect(page.text()).toContain('export unknown n1');
  expect(page.text()).not.toContain('No keys');
  await page.press('Release');
  expect(page.text()).toContain(
    `Destroy export? ${reason} It may hold keys. This deletes them, with the stored values.`,
  );
});

test('warns about the keys that ACLs hide', async () => {
  const page = await showPage(<Sessions />);
  await page.respond('/v1/session/list', [session('b2', { Behavior: 'delete' })]);
  await page.respond('/v1/internal/ui/locks', [], { isPartial: true });
  await page.press('Release');
  expect(page.text()).toContain('If it holds keys that your token cannot read, this deletes them');
});

async function releasing() {
  const page = await showPage(<Sessions />);
  await page.respond('/v1/session/list', [session('b2', { Behavior: 'delete' })]);
  await page.respond('/v1/internal/ui/locks', []);
  await page.press('Release');
  return page;
}
const LOCKS = [{ Key: 'leader', Session: 'b2' }];

test('states the lock delay that the servers enforce', async () => {
  const page = await showPage(<Sessions />);
  await page.respond('/v1/session/list', [session('b2', { LockDelay: 300e9 })]);
  await page.respond('/v1/internal/ui/locks', LOCKS);
  await page.press('Release');
  expect(page.text()).toContain('again for 60 s.');
});

test('the open dialog names a lock that the session acquires, and is disarmed', async () => {
  const page = await releasing();
  expect.soft(page.text()).toContain('It holds no key. Cancel');
  await page.respond('/v1/internal/ui/locks', LOCKS);
  expect(page.text()).toMatch(/It holds leader. This deletes it.* has changed .*Release and delete/);
  expect(page.button('Release and delete').disabled).toBe(true);
  await page.confirm();
  expect(page.calls).toEqual([]);
});

test('asks once more about a lock that the page has not heard of', async () => {
  const page = await releasing();
  page.nextResponse = responseOf(LOCKS);
  await page.confirm();
  expect(page.calls.filter(({ method }) => method === 'PUT')).toEqual([]);
  expect(page.text()).toContain('It holds leader');
  await page.confirm();
  expect(page.calls.at(-1).path).toBe('/v1/session/destroy/b2');
});
