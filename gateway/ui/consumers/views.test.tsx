import { expect, test } from 'vitest';
import { consumerList } from '../../../shared/testing/consumer-list.ts';
import { ApiError } from '../api.ts';
import { Support } from '../live/support.ts';
import { useScope } from '../scope.ts';
import { responseOf, showPage } from '../testing/show-page.tsx';
import { Dependents, ServiceConsumers, useRemovalWarnings } from './views.tsx';

const LIST = consumerList(
  [['web', 'shop'], ['web', 'mail', 'cron'], ['web'], ['db', 'web'], ['cache', 'web', 'mail']],
  { db: 'critical', shop: 'warning' },
);

test("a service's graph shows its callers and what it looks up, the worst first", async () => {
  const page = await showPage(<ServiceConsumers service="web" />);
  await page.respond('/v1/consumers/web', LIST);
  expect(page.text()).toContain(
    'Looked up by Looks up shop degraded cron possibly healthy mail possibly healthy unidentified clients web healthy db down cache possibly healthy',
  );
  expect(page.attributes('path', 'class').filter(Boolean)).toHaveLength(3);
  expect(page.links()).toContain('/ui/dc1/services/db');
});

test('an empty list names its gaps, and a failure is not shown as an empty list', async () => {
  const page = await showPage(<ServiceConsumers service="web" />);
  await page.respond('/v1/consumers/web', undefined);
  expect(page.text()).toMatch(/^Consumers Consumers could not be read/);
  const Gaps = ['Lookups at 1 gateway may be missing.'];
  await page.respond('/v1/consumers/web', { ...consumerList(), Gaps });
  expect(page.text()).toMatch(/No consumer is known. Lookups are counted since .*1 gateway may be missing/);
  await page.fail('/v1/consumers/web', new ApiError(500, 'No cluster leader'));
  expect(page.text()).toContain('could not be read: no cluster leader');
});

test('the overview names the callers of the services that are down', async () => {
  const page = await showPage(<Dependents down={['db', 'other']} />);
  await page.respond('/v1/consumers', LIST);
  expect(page.text()).toMatch(
    /^Dependent services db is down and looked up by web Based on the lookups of the last \d+ \w+ Lookups are counted since/,
  );
});

test.each([
  [2, LIST, /^$/],
  [
    1,
    LIST,
    /^This removes the last instance of "web", which has consumers: shop; one of mail, cron; unidentified/,
  ],
  [1, consumerList(), /No consumer is known. Lookups are counted since/],
  [1, undefined, /whose consumers could not be determined: /],
])('removing one of %i instances warns accordingly', async (count, list, expected) => {
  const all = Array(count).fill({ Definition: { Name: 'web' } });
  const removed = all.slice(0, 1);
  const call = new Support().guard(async ({ path }) => responseOf(path === '/v1/consumers/web' ? list : all));
  const WithApi = () => Object.assign(useScope(), { call }) && useRemovalWarnings(removed);
  const page = await showPage(<WithApi />);
  await expect.poll(page.text).toMatch(expected);
});
