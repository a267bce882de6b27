import { expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { Timeline } from '../pages/timeline.tsx';
import { responseOf, showPage } from '../testing/show-page.tsx';

const Time = '2020-01-01T00:00:00Z';
const deletion = (Index, Key, more) => ({ Index, Time, Kind: 'key', Action: 'deleted', Key, ...more });
async function timeline(Entries, search, Next?) {
  const page = await showPage(<Timeline parts={[]} />, search);
  await page.respond('/v1/history/search', { Entries, Next });
  return page;
}

test('keys that undo leaves alone come first, and their long lines can be read in full', async () => {
  const item = (Name, State, text) => ({
    ...deletion(9),
    Name,
    State,
    Before: { Key: { Key: Name, Value: btoa(text) } },
  });
  const long = 'x'.repeat(300);
  const items = [
    ...Array.from({ length: 60 }, (_, n) => item(`k${n}`, 'restorable', '1')),
    item('z', 'superseded', long),
  ];
  const page = await showPage(<Timeline parts={['undo']} />, 'max-index=9&kind=key');
  Object.defineProperty(page, 'nextResponse', {
    get: () => responseOf(page.calls.at(-1).path === '/v1/undo' ? items : { Enabled: true, Excluded: [] }),
  });
  await page.respond('/v1/catalog/datacenters', ['dc1']);
  await eventually(() => page.text().includes('60 to restore'));
  expect(page.text()).toContain('unchanged skip key z');
  await page.press('Old text in full');
  expect(page.find('textarea').value).toBe(long);
});

test('a filter for a key finds the deletion of its folder', async () => {
  const page = await timeline(
    [deletion(9, 'tw/', { Detail: 'with all below' }), deletion(8, 'other')],
    'filter=tw/a',
  );
  expect(page.text()).toMatch(/tw\/ deleted (?!.*other)/);
});

test('a folder that was deleted key by key has one undo', async () => {
  const page = await timeline([...'abcde'].map((name, n) => deletion(9 - n, `tw/${name}/x`)));
  expect(page.text()).toContain('Undo 5 deletions in tw/');
  expect(page.links()).toContainEqual(expect.stringMatching(/min-index=5&max-index=9&kind=key.*key=tw%2F$/));
});

test('a long history can be searched for a folder, and paged in both directions', async () => {
  const entries = Array.from({ length: 1000 }, (_, n) => deletion(2000 - n, `k${n}`, { Action: 'created' }));
  const first = await timeline(entries, 'filter=tw', '1000-3-0');
  const older = first.links().find((link) => link.includes('cursor'));
  expect(first.watched('/v1/history/search')).toMatchObject([{ text: 'tw' }]);
  const second = await timeline(entries.slice(1), older.split('?')[1]);
  expect(second.text()).toContain('Newer changes');
  expect(second.links()).toContain('/ui/dc1/timeline?filter=tw');
});

test('the timeline offers no undo while that is off, and none for locked keys', async () => {
  const deletions = (more) => [...'abcde'].map((name, n) => deletion(9 - n, `tw/${name}`, more));
  expect((await timeline(deletions({ Session: 's' }))).text()).not.toMatch(/undo/i);
  const page = await timeline(deletions());
  await page.respond('/v1/undo/status', { Enabled: false, WindowMs: 0 });
  expect(page.text()).not.toMatch(/undo/i);
});

test("a row's changes are undone together without naming another's as its own", async () => {
  const change = (Index, more) => deletion(Index, 'k', { Action: 'changed', ...more });
  const FirstTime = '2019-12-31T23:59:59Z';
  const page = await showPage(
    <Timeline parts={['undo']} />,
    `since=${FirstTime}&until=${Time}&min-index=1&max-index=9&merged=9&kind=key&key=k&id=k`,
  );
  const responses = {
    '/v1/undo': [{ ...change(9), Name: 'k', State: 'restorable', Count: 3, Before: { Key: { Key: 'k' } } }],
    '/v1/undo/status': { Enabled: true, Excluded: [] },
    '/v1/history': [change(9, { FirstTime, Caller: '10.0.0.1' }), change(8, { Caller: '10.0.0.2' })],
  };
  Object.defineProperty(page, 'nextResponse', { get: () => responseOf(responses[page.calls.at(-1).path]) });
  await page.respond('/v1/catalog/datacenters', ['dc1']);
  await expect.poll(page.text).toContain('This also undoes a change in between, from 10.0.0.2');
});
