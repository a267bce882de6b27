import { expect, test } from 'vitest';
import { ServiceCauses } from '../incidents/service-causes.tsx';
import { showPage } from '../testing/show-page.tsx';
import { Timeline } from './timeline.tsx';

const Time = '2020-01-02T12:00:11.123Z';
const failed = {
  ...{ Index: 9, Time, Kind: 'health', Action: 'changed', Node: 'n1', Service: 'web', ServiceID: 'web-1' },
  ...{ CheckID: 'up', From: 'passing', To: 'critical', Detail: 'connection refused' },
};
const changed = { Index: 8, Time, Kind: 'key', Action: 'changed', Key: 'config/web/db', By: 'Deployer' };
const other = { Index: 7, Time, Kind: 'key', Action: 'changed', Key: 'jobs/7', Count: 3 };

test('the timeline lists changes and links to their subjects', async () => {
  const page = await showPage(<Timeline parts={[]} />);
  await page.respond('/v1/history', [
    failed,
    changed,
    { Index: 1, Time, Kind: 'leader', Node: 'n1', To: 'n1' },
  ]);
  expect(page.text()).toContain('web-1 passing → critical connection refused');
  expect(page.text()).toContain('config/web/db changed Deployer');
  expect(page.links()).toEqual([
    '/ui/dc1/services/web',
    '/ui/dc1/kv/config/web/db/edit',
    expect.stringMatching(/^\/ui\/dc1\/timeline\/undo\?.*key=config%2Fweb%2Fdb/),
    '/ui/dc1/nodes/n1',
  ]);
  await page.type('[type=search]', 'by:deploy');
  expect(page.text()).toContain('1 of 3 changes');
});

test('the timeline sends kind and name filters to the server until they are removed', async () => {
  const page = await showPage(<Timeline parts={[]} />, 'service=web&limit=5');
  expect(page.watched('/v1/history')).toEqual([{ dc: 'dc1', service: 'web', limit: 1000 }]);
  await page.respond('/v1/history', [failed]);
  await page.press('Health');
  expect(page.watched('/v1/history')).toEqual([{ dc: 'dc1', service: 'web', kind: 'health', limit: 1000 }]);
  await page.respond('/v1/history', []);
  expect(page.text()).toContain('No changes');
});

test('the timeline can load older changes and search for names outside the loaded page', async () => {
  const page = await showPage(<Timeline parts={[]} />);
  const newest = Array.from({ length: 999 }, (_, i) => ({ ...other, Key: `jobs/${i}` }));
  await page.respond('/v1/history', [...newest, { ...other, Time: '2020-01-02T12:00:00Z' }]);
  const older = () =>
    new URLSearchParams(page.find('a.button').getAttribute('href').split('?')[1]).get('until');
  expect(older()).toBe('2020-01-02T12:00:00.000Z');
  await page.respond('/v1/history', [...newest, { ...other, Key: 'last' }]);
  expect(older()).toBe('2020-01-02T12:00:11.122Z');
  await page.respond('/v1/history', [...newest, other]);
  await page.type('[type=search]', 'web');
  expect(page.text()).toContain('Nothing matches');
  await page.press('All changes to service web');
  expect(page.watched('/v1/history')).toMatchObject([{ service: 'web' }]);
  await page.respond('/v1/history', [failed]);
  expect(page.text()).toContain('1 change ');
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
  await page.respond('/v1/history', [
    { ...failed, Detail },
    { ...failed, Index: 8, From: undefined, To: 'pending', Detail: '' },
    ...moves,
  ]);
  expect(page.text()).toMatch(
    /→ critical 503: disk full .*pending web-1 → pending .*5 instances moved to n2$/,
  );
  expect(page.attributes('span[title]', 'title')).toContain(Detail);
  await page.press('Services');
  await page.respond('/v1/history', moves);
  expect(page.text()).toContain('web-5 moved n1 → n2');
});
