/** The instance pages say what an action will do. */

import { expect, test } from 'vitest';
import { AGENT_DEFINITIONS_PATH, CATALOG_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import { ApiError } from '../api.ts';
import { NodePage } from '../pages/node.tsx';
import { showPage } from '../testing/show-page.tsx';
import { definitionOf } from './edits.ts';
import { InstanceForm } from './form.tsx';
import { ImportPage } from './import.tsx';
import { InstanceList } from './list.tsx';
import { ScrapeConfigPage } from './scrape-config.tsx';

const WEB = { ID: 'web', Name: 'web', Address: '10.0.0.1', Port: 80 };
const HTTP = { HTTP: 'http://10.0.0.1/', Interval: 10e9 };
const instanceOf = (Definition, more = {}) => ({
  ...{ Node: 'n', Source: 'floating', Version: 1, Status: '', Maintenance: '' },
  Definition: { ...WEB, ...Definition },
  ...more,
});
const ticked = (page) => [...page.find('tbody').querySelectorAll('input')].map(({ checked }) => checked);

async function list(instances, search = '') {
  const page = await showPage(<InstanceList />, search);
  await page.respond(CATALOG_DEFINITIONS_PATH, instances);
  await page.respond(AGENT_DEFINITIONS_PATH, {});
  return page;
}

test.each([
  [{ Checks: [HTTP, { ...HTTP, HTTP: 'http://10.0.0.1/ready' }] }, 'checks'],
  [{ Checks: [{ ...HTTP, Header: { a: ['b'] } }] }, 'checks'],
  [{ Checks: [{ TTL: 10e9 }] }, 'checks'],
  [{ Weights: { Passing: 5, Warning: 1 } }, 'weights'],
  [{ Meta: { empty: '' } }, 'meta'],
])('a CSV export names what it lacks before the download: %j', async (definition, lacking) => {
  const page = await list([instanceOf(definition), instanceOf({ ID: 'plain', Checks: [HTTP], Tags: ['a'] })]);
  await page.press('Export CSV');
  expect(page.find('dialog').textContent).toMatch(new RegExp(`${lacking} of 1 instance, such as web.*JSON`));
  expect(page.journal).toEqual([]);
});

test('ending the maintenance of a selection names its count and reasons first', async () => {
  const reasons = ['broken disk', 'deploy', 'deploy', ''];
  const page = await list(reasons.map((Maintenance, n) => instanceOf({ ID: `w${n}` }, { Maintenance })));
  await page.change('[name=all]');
  await page.press('End maintenance');
  expect(page.calls).toEqual([]);
  expect(page.text()).toMatch(/End the maintenance of 3 instances\?.*“broken disk” \(1\), “deploy” \(2\)/);
  await page.confirm();
  await expect.poll(() => page.calls.length).toBe(3);
});

test('a selection outlasts a filter without matches, but not its instance', async () => {
  const all = [instanceOf({ ID: 'a' }), instanceOf({ ID: 'b' })];
  const page = await list(all);
  await page.change('[name=all]');
  for (const filter of ['nothing', '']) await page.type('[type=search]', filter);
  expect.soft(ticked(page)).toEqual([true, true]);
  if (!page.find('[name=all]').checked) await page.change('[name=all]');
  for (const instances of [all.slice(1), all]) await page.respond(CATALOG_DEFINITIONS_PATH, instances);
  expect(ticked(page)).toEqual([false, true]);
});

test("a scrape configuration has the list's filter, and counts its targets", async () => {
  const from = await list([instanceOf({})], 'service=web&meta.zone=eu.1&filter=tag:"canary" 10.0.');
  const page = await showPage(<ScrapeConfigPage />, from.links()[0].split('?')[1]);
  const service = (ID, Tags, zone) => ({ ID, Service: 'web', Tags, Meta: { zone } });
  const Services = [
    service('a', ['canary', 'm'], 'eu.1'),
    service('b', ['canary'], 'eu.1'),
    service('c', ['canary'], 'us'),
  ];
  expect(page.text()).toMatch(/tags: \["canary"\].*metadata_zone\] regex: "eu\\\\.1" action: keep/);
  expect(page.text()).toContain('filter “10.0.”');
  await page.respond('/v1/internal/ui/nodes', [{ Node: 'n', Services }]);
  expect(page.text()).toContain('finds 2 targets');
  await page.type('[name=tag]', 'm, canary ');
  expect(page.text()).toMatch(/finds 1 target\b.*tags: \["m", "canary"\]/);
  await page.type('[name=tag]', 'typo');
  expect(page.text()).toContain('finds no targets');
});

test.each([
  ['tag:canary', ['canary', 'db'], 'tag=canary'],
  ['tag:"canary"', ['canary', 'canary-2'], 'tag=canary'],
  ['tag:canary', ['canary', 'canary-2'], 'omitted=tag%3Acanary'],
  ['tag:CANARY', ['canary'], 'omitted=tag%3ACANARY'],
])('a scrape configuration takes %s only if it selects the same of %j', async (filter, tags, expected) => {
  const page = await list(
    tags.map((tag) => instanceOf({ ID: tag, Tags: [tag] })),
    `filter=${filter}`,
  );
  expect(page.links()[0].split('?')[1]).toBe(expected);
});

async function nodePage(Status) {
  const page = await showPage(<NodePage parts={['a1']} />);
  const Services = ['x', 'y', 'z'].map((ID) => ({ ID, Service: 'web' }));
  await page.respond('/v1/internal/ui/node/a1', {
    Node: 'a1',
    Services,
    Checks: [{ CheckID: 'serfHealth', Status }],
  });
  await page.respond('/v1/catalog/datacenters', ['dc1']);
  await page.respond('/v1/agent/version', '', { text: 'No agent named' });
  return page;
}

async function startMaintenance(page) {
  await page.press('Start maintenance');
  const instances = ['x', 'y'].map((ID) => instanceOf({ ID }, { Node: 'a1' }));
  if (page.watched(CATALOG_DEFINITIONS_PATH).length > 0)
    await page.respond(CATALOG_DEFINITIONS_PATH, [...instances, instanceOf({})]);
  await page.type('#reason', 'disk');
}

test("a node's maintenance says that floating instances move, and that it is in progress", async () => {
  const page = await nodePage('passing');
  await startMaintenance(page);
  expect.soft(page.text()).toMatch(/2 floating instances will move .* 1 instance will be in maintenance/);
  page.nextResponse = new Promise(() => {});
  await page.confirm();
  expect(page.text()).toContain('Starting maintenance…');
  expect(page.text()).not.toContain('Start maintenance');
});

test('an agent that is down is not taken for an outage of the cluster', async () => {
  expect.soft((await nodePage('critical')).text()).toMatch(/a1 is down(?!.*Start maintenance)/);
  const page = await nodePage('passing');
  await startMaintenance(page);
  page.nextResponse = new ApiError(503, 'No Consul agent could be reached through this gateway.');
  await page.confirm();
  await expect.poll(page.text).toContain('a1 cannot be reached');
  expect(page.text()).not.toContain('cluster');
});

test('a chosen file can be removed', async () => {
  const page = await showPage(<ImportPage />);
  Object.defineProperty(page.find('#files'), 'files', { value: [new File([''], 'hosts.csv')] });
  await page.change('#files');
  await page.press('Remove');
  expect([page.text().includes('hosts.csv'), page.button('Preview').disabled]).toEqual([false, true]);
});

test("a clone has a draft of its own, and none of the original's tagged addresses", async () => {
  const base = { ...WEB, TaggedAddresses: { wan: { Address: '192.0.2.1', Port: 80 } } };
  expect.soft(definitionOf({ base, fields: { address: '10.0.0.2' } }, true).TaggedAddresses).toBeUndefined();
  const page = await showPage(<InstanceForm template={base} />);
  await page.type('[name=tags]', 'cloned');
  await page.show(<InstanceForm template={{ Name: 'web' }} />);
  expect(page.find('[name=tags]').value).toBe('');
});
