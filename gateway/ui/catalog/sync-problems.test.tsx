import { expect, test } from 'vitest';
import { ApiError } from '../api.ts';
import { InstancePage } from '../instance-editing/instance.tsx';
import { InstanceList } from '../instance-editing/list.tsx';
import { NodePage } from '../pages/node.tsx';
import { Service } from '../pages/service.tsx';
import { showPage } from '../testing/show-page.tsx';

const POOL = '/v1/internal/proconsul/pool';
const WEB = { ID: 'web-1', Service: 'web', Port: 80 };
const ALIVE = [{ CheckID: 'serfHealth', Status: 'passing' }];
const agent = (fields = {}) => [{ node: 'N1', status: 'alive', ...fields }];

async function servicePage(Checks = ALIVE) {
  const page = await showPage(<Service parts={['web']} />);
  await page.respond('/v1/health/service/web', [{ Node: { Node: 'n1' }, Service: WEB, Checks }]);
  return page;
}

async function nodePage() {
  const page = await showPage(<NodePage parts={['n1']} />);
  await page.respond('/v1/internal/ui/node/n1', { Node: 'n1', Services: [WEB], Checks: ALIVE });
  return page;
}

async function instancesPage(content) {
  const page = await showPage(content);
  const instance = { Node: 'n1', Source: 'agent', Version: 0, Status: 'passing', Maintenance: '' };
  await page.respond('/v1/internal/proconsul/definitions', [
    { ...instance, Definition: { ID: 'web-1', Name: 'web' } },
  ]);
  await page.respond('/v1/agent/definitions', {});
  return page;
}

test.each([
  ['service', servicePage],
  ['node', nodePage],
  ['instance list', () => instancesPage(<InstanceList />)],
  ['instance', () => instancesPage(<InstancePage id="web-1" node="n1" isClone={false} />)],
])('the %s page says when an agent cannot sync', async (_, open) => {
  const page = await open();
  for (const problem of [{ isSyncRefused: true }, { isSyncStalled: true }]) {
    await page.respond(POOL, agent(problem));
    expect(page.text()).toContain('Agent cannot sync');
    await page.respond(POOL, agent());
    expect(page.text()).not.toMatch(/sync/i);
  }
});

test.each([
  ['a failed request', (page) => page.fail(POOL, new ApiError(0, 'timeout'))],
  ['a missing endpoint', (page) => page.respond(POOL, undefined)],
  ["a gateway's stored response", (page) => page.respond(POOL, agent(), { isStale: true })],
  ['an unlisted agent', (page) => page.respond(POOL, [])],
  ['a failed agent', (page) => page.respond(POOL, agent({ status: 'failed' }))],
  ['another datacenter', (page) => page.respond('/v1/catalog/datacenters', ['dc2', 'dc1'])],
])('the sync status is unknown with %s', async (_, cause) => {
  const page = await servicePage();
  await page.respond(POOL, agent());
  await cause(page);
  expect(page.text()).toContain('Sync status unknown');
});

test('an external node has no agent to sync', async () => {
  const page = await servicePage([]);
  await page.respond(POOL, []);
  expect(page.text()).not.toMatch(/sync/i);
});
