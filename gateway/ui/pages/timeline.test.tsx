import { expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { PermissionsContext } from '../acl/permissions.tsx';
import { AbsenceError } from '../api.ts';
import { ServiceCauses } from '../incidents/service-causes.tsx';
import { showPage } from '../testing/show-page.tsx';
import { Timeline } from './timeline.tsx';

const Time = '2020-01-02T12:00:11.123Z';
const SEARCH = '/v1/history/search';
const failed = {
  ...{ Index: 9, Time, Kind: 'health', Action: 'changed', Node: 'n1', Service: 'web', ServiceID: 'web-1' },
  ...{ CheckID: 'up', From: 'passing', To: 'critical', Detail: 'connection refused' },
};
const changed = { Index: 8, Time, Kind: 'key', Action: 'changed', Key: 'config/web/db', By: 'Deployer' };
const other = { Index: 7, Time, Kind: 'key', Action: 'changed', Key: 'jobs/7', Count: 3 };

/** Types into the filter, and responds to the search that follows. */
async function search(page, filter, Entries, Next?) {
  await page.type('[type=search]', filter);
  await eventually(() => {
    page.clock.advance(100);
    return page.watched(SEARCH)[0].text === filter;
  });
  await page.respond(SEARCH, { Entries, Next });
}

test('the timeline lists changes and links to their subjects', async () => {
  const page = await showPage(<Timeline parts={[]} />);
  await page.respond(SEARCH, {
    Entries: [failed, changed, { Index: 1, Time, Kind: 'leader', Node: 'n1', To: 'n1' }],
  });
  expect(page.text()).toContain('web-1 passing → critical connection refused');
  expect(page.text()).toContain('config/web/db changed Deployer');
  expect(page.links()).toEqual([
    '/ui/dc1/services/web',
    '/ui/dc1/kv/config/web/db/edit',
    expect.stringMatching(/^\/ui\/dc1\/timeline\/undo\?.*key=config%2Fweb%2Fdb/),
    '/ui/dc1/nodes/n1',
  ]);
});

test('the timeline sends kind and name filters to the server until they are removed', async () => {
  const page = await showPage(<Timeline parts={[]} />, 'service=web&limit=5');
  expect(page.watched(SEARCH)).toEqual([{ dc: 'dc1', service: 'web', limit: 1000 }]);
  await page.respond(SEARCH, { Entries: [failed] });
  await page.press('Health');
  expect(page.watched(SEARCH)).toEqual([{ dc: 'dc1', service: 'web', kind: 'health', limit: 1000 }]);
  await page.respond(SEARCH, { Entries: [] });
  expect(page.text()).toContain('Nothing matches');
});

const removed = {
  ...failed,
  Kind: 'service',
  Action: 'deleted',
  From: undefined,
  Detail: '',
  Address: 'fd00::5',
  Caller: '10.0.0.9',
  Via: '10.0.0.2',
};

test('the timeline names the caller where it knows no author, and says why authors are hidden', async () => {
  const denied = { isAllowed: () => false, check() {}, clock: { setTimer() {} } };
  const page = await showPage(
    <PermissionsContext.Provider value={denied}>
      <Timeline parts={[]} />
    </PermissionsContext.Provider>,
  );
  await page.respond(SEARCH, { Entries: [removed] });
  expect(page.find('td:nth-child(4)').textContent).toBe('from 10.0.0.9 via 10.0.0.2');
  expect(page.text()).toContain('the token lacks acl:read');
});

test('a filter finds a former name, shows a later restore, and offers no undo of what it hides', async () => {
  const page = await showPage(<Timeline parts={[]} />);
  const restore = { Time, Kind: 'config', Action: 'changed', Key: 'snapshot', Detail: 'restored' };
  const renamed = { ...removed, Action: 'changed', FormerService: 'shop' };
  const bulk = [7, 6, 5, 4, 3].map((Index) => ({ ...removed, Index, ServiceID: `web-${Index}` }));
  await search(page, 'shop', [{ ...restore, Index: 10 }, renamed, ...bulk, { ...restore, Index: 1 }]);
  expect(page.text().match(/restored|shop → web|Undo 5/g)).toEqual(['restored', 'shop → web']);
});

test('the timeline says that it is cut off, and searches the rest on the servers', async () => {
  const page = await showPage(<Timeline parts={[]} />, 'cursor=20-1-0&newer=');
  await page.respond(SEARCH, { Entries: [], Next: '7-3-0' });
  expect(page.text()).toContain('The list is cut off');
  expect(page.links()).toEqual(['/ui/dc1/timeline?', '/ui/dc1/timeline?cursor=7-3-0&newer=20-1-0&newer=']);
  for (const text of ['fd00::5', 'deregistered']) {
    await search(page, text, [removed]);
    expect(page.watched(SEARCH)).toEqual([{ dc: 'dc1', text, limit: 1000 }]);
    expect(page.text()).toContain('web-1 deregistered');
    expect(page.text()).not.toContain('cut off');
  }
});

test('with servers of an earlier release, the timeline says how far it has searched', async () => {
  const page = await showPage(<Timeline parts={[]} />, 'filter=deregistered');
  await page.fail(SEARCH, new AbsenceError('this needs a later release', 500));
  expect(page.watched(SEARCH)).toEqual([{ dc: 'dc1', limit: 1000 }]);
  await page.respond(SEARCH, { Entries: [other], Next: '7-3-0' });
  expect(page.text()).toMatch(/Older changes .*Only this page was searched/);
  await page.respond(SEARCH, { Entries: [removed, other] });
  expect(page.text()).toMatch(/web-1 deregistered (?!.*jobs)/);
});

test('a failing service shows related changes that preceded the failure', async () => {
  const check = { id: 'up', node: 'n1', serviceId: 'web-1', output: '' };
  const cause = {
    kind: 'error',
    status: 'critical',
    checks: [check],
    example: check,
    services: [],
    instances: 1,
  };
  const diagnosis = { causes: [cause], flapping: [], fragmentOf: () => '' };
  const changes = { entries: [failed], ofCheck: () => ({ timeMs: Date.parse(Time), isBefore: false }) };
  const page = await showPage(
    <ServiceCauses service="web" instances={[{ node: 'n1' }]} changes={changes} diagnosis={diagnosis} />,
  );
  await page.respond('/v1/history', [changed, other]);
  expect(page.watched('/v1/history')).toMatchObject([
    { since: '2020-01-02T11:45:11.123Z', until: Time },
    { kind: 'service' },
  ]);
  expect(page.text()).toContain('config/web/db');
  expect(page.text()).not.toContain('jobs/7');
});

test('the timeline shows reasons first, new checks as pending, and many moves as one row', async () => {
  const page = await showPage(<Timeline parts={[]} />);
  const Detail = 'HTTP GET http://10.0.0.1/health: 503 Service Unavailable Output: disk full';
  const move = { Time, Kind: 'service', Action: 'changed', Service: 'web', Node: 'n2', From: 'n1', To: 'n2' };
  const moves = [1, 2, 3, 4, 5].map((n) => ({ ...move, Index: 1, ServiceID: `web-${n}` }));
  await page.respond(SEARCH, {
    Entries: [
      { ...failed, Detail },
      { ...failed, Index: 8, From: undefined, To: 'pending', Detail: '' },
      ...moves,
    ],
  });
  expect(page.text()).toMatch(
    /→ critical 503: disk full .*pending web-1 → pending .*5 instances moved to n2$/,
  );
  expect(page.attributes('span[title]', 'title')).toContain(Detail);
  await page.press('Services');
  await page.respond(SEARCH, { Entries: moves });
  expect(page.text()).toContain('web-5 moved n1 → n2');
});
