/** The web UI stays truthful when a failing service is removed and when the quorum is lost, in Chromium on a secured cluster. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { GREEN_COUNT } from '../../e2e/appearance.ts';
import { type Browser, type BrowserPage, startBrowser, violations } from '../../e2e/browser.ts';
import { hasTool } from '../../e2e/tools.ts';
import { startTargetsCluster, type TargetsCluster } from '../targets-cluster.ts';

/** Records the most reads that were pending at once, and those that are. */
const COUNT_READS = `{
  const send = fetch;
  Object.assign(window, { pending: new Set(), mostPending: 0 });
  fetch = (url, init) => {
    const read = { url };
    const end = () => pending.delete(read);
    if (init?.method === 'GET' && !url.includes('/acl/')) mostPending = Math.max(mostPending, pending.add(read).size);
    init?.signal?.addEventListener('abort', end);
    return send(url, init).finally(end);
  };
}`;

describe.skipIf(!hasTool('chromium'))('the web UI during an outage', () => {
  let site: TargetsCluster;
  let browser: Browser;
  let page: BrowserPage;

  beforeAll(async () => {
    site = await startTargetsCluster({ GATEWAY_CONSUMER_REPORT_INTERVAL: '1s' });
    browser = await startBrowser();
    page = browser.page;
    await page.send('Page.addScriptToEvaluateOnNewDocument', { source: COUNT_READS });
    await eventuallyHolds(() => registerMailer());
  });
  afterAll(() => Promise.all([browser?.close(), site?.cluster[Symbol.asyncDispose]()]));

  const call = (path: string, body?: unknown) => site.cluster.call(site.gateway, path, body);
  const registerMailer = (more = {}) =>
    call('agent/service/register', {
      Name: 'mailer',
      Address: '127.0.0.1',
      Check: { TTL: '1h', Status: 'passing', ...more },
    });
  const fail = (Output: string) => call('agent/check/update/service:mailer', { Status: 'critical', Output });
  const TEXT = `(document.body?.innerText ?? '').replace(/\\s+/g, ' ')`;
  const text = () => page.evaluate<string>(TEXT);
  async function shows(...texts: string[]) {
    for (const each of texts) await page.until(each, `${TEXT}.includes(${JSON.stringify(each)})`);
  }
  async function open(path: string, token = site.cluster.token, origin = site.gateway.url) {
    await page.open(`${origin}/ui/robots.txt`);
    await page.until('the origin', `location.href === '${origin}/ui/robots.txt'`);
    await page.evaluate(`sessionStorage.setItem('proconsul.token', '${token}')`);
    await page.open(`${origin}/ui/dc1/${path}`);
  }

  test('a removed service that is still looked up is down, and one undo restores it', async () => {
    const script = await call('acl/token', {
      Description: 'cleanup script',
      Policies: [{ Name: 'global-management' }],
    });
    const storefront = await call('acl/token', { ServiceIdentities: [{ ServiceName: 'storefront' }] });
    const send = async ({ SecretID }, method, path) =>
      (
        await site.cluster.fetch(site.gateway, path, { method, headers: { 'X-Consul-Token': SecretID } })
      ).text();
    const lookUp = async () => JSON.parse(await send(storefront, 'GET', 'health/service/search'));
    const ids = Array.from({ length: 6 }, (_, n) => `search-${n}`);
    for (const ID of ids) await call('agent/service/register', { ID, Name: 'search', Address: '10.1.0.1' });
    const undoOn = async (path, link) => {
      await open(path);
      await page.click(link);
      await shows('6 to restore', 'proconsul undo');
      await page.press('Undo');
    };
    const ways = [
      () => undoOn('', '.causes .undo'),
      () => undoOn('services/search', '.note .undo'),
      async () => {
        const { output } = await site.cluster.cli(site.gateway, ['doctor']);
        expect(output).not.toContain('unknown-service');
        const [, selectors] = /service-down: "search" was removed.*`proconsul undo (.*?)`/.exec(output);
        await site.cluster.cli(site.gateway, ['undo', '-yes', ...selectors.split(' ')]);
      },
      () => undoOn('timeline', '.controls .undo'),
    ];
    for (const restore of ways) {
      for (const id of ids) await send(script, 'PUT', `agent/service/deregister/${id}`);
      await open('');
      await eventuallyHolds(async () => {
        await lookUp();
        expect(await text()).toMatch(
          /1 service down.*search was removed at .*\d\d:\d\d by cleanup script, and storefront still looks it up/,
        );
      });
      if (restore === ways[0]) expect(await violations(page)).toEqual([]);
      await restore();
      await eventually(async () => (await lookUp()).length === ids.length, 'all instances');
    }
    await open('');
    await shows('0 services down', 'No check is critical');
  });

  test('the instances of a stopped syncer are marked as not current', async () => {
    const node = { Node: 'k8s-sync-prod', Address: '127.0.0.1' };
    await call('catalog/register', {
      ...node,
      Service: { Service: 'pods', Meta: { 'proconsul-owner': 'source:kubernetes/prod' } },
    });
    const reason = 'no syncer confirms it for the Kubernetes cluster "prod"';
    await open('');
    await shows(`Health is not current: ${reason}`);
    expect(await violations(page)).toEqual([]);
    await open('services/pods');
    await shows('Not current', reason);
    expect((await site.cluster.cli(site.gateway, ['doctor'])).output).toContain(
      `"pods" is not current: ${reason}`,
    );
    await call('catalog/deregister', node);
  });

  test('a new reason appears with its own start time', async () => {
    await open('');
    await fail('timeout');
    await shows('1 service down', 'timeout');
    await fail('certificate has expired');
    await shows('certificate has expired');
    const [change] = await call('history?service=mailer&kind=health');
    expect(change).toMatchObject({ From: 'critical', To: 'critical', Detail: 'certificate has expired' });
    await page.until('the time', `document.querySelector('.causes time')?.dateTime === '${change.Time}'`);
    expect(await text()).not.toContain('Partial view');
  });

  test('a restricted token sees that its view is partial, whether or not it sees a failure', async () => {
    for (const [name, total] of [
      ['mailer', '1 service down'],
      ['from-file', '0 services down'],
    ]) {
      await open(
        '',
        await site.token(`service "${name}" { policy = "read" } node_prefix "" { policy = "read" }`),
      );
      await shows(total, 'Partial view');
    }
    expect(await text()).not.toContain('mailer');
  });

  test('a service that is removed while failing stays down, and keeps its page', async () => {
    await page.open('about:blank');
    await registerMailer({ DeregisterCriticalServiceAfter: '1m' });
    await fail('certificate has expired');
    const failedMs = Date.now();
    await open('');
    await shows('1 service down', 'certificate has expired');
    await page.evaluate(`{
      window.wasCalm = false;
      new MutationObserver(() => { wasCalm ||= /0 services down|No check is critical/.test(${TEXT}); })
        .observe(document.body, { subtree: true, childList: true, characterData: true });
    }`);
    await eventually(() => Date.now() > failedMs + 50_000, 'the outage to last');
    await eventually(
      async () => (await call('catalog/service/mailer')).length === 0,
      'the automatic removal',
    );
    await shows('mailer was removed while failing: certificate has expired', 'mailer down, removed');
    expect(await page.evaluate('wasCalm')).toBe(false);
    expect(await violations(page)).toEqual([]);
    await open('services/mailer');
    await shows('Down: removed while failing', 'last 24 h', 'passing → critical', 'deregistered');
    expect(await text()).not.toContain('Register one');
    const { output } = await site.cluster.cli(site.gateway, ['doctor']);
    expect(output).toContain('service-down: "mailer" is down, and was removed while failing');
  });

  test('without a quorum, an open or reloaded page names the missing servers and shows the last known state', async () => {
    await eventually(
      async () => (await call('operator/autopilot/state')).Voters.length === 3,
      'three voters',
    );
    await open('');
    await shows('1 service down', 'leader server');
    const [survivor, ...lost] = site.servers;
    await Promise.all(lost.map((server) => server.crash()));
    for (const origin of [undefined, site.gateway.url, survivor.url]) {
      if (origin !== undefined) await open('', site.cluster.token, origin);
      await shows(
        'The cluster has no leader.',
        'Not responding: server2, server3.',
        'Showing data from',
        '1 service down',
        'mailer was removed',
      );
      expect(await text()).not.toMatch(/leader server|will lose quorum/);
      expect(await page.evaluate(GREEN_COUNT)).toBe(0);
      await page.until('free connections', 'pending.size === 0');
      expect(await page.evaluate('mostPending')).toBeLessThanOrEqual(6);
    }
    for (const server of lost) server.start();
    await eventuallyHolds(() => registerMailer());
    await shows('0 services down', 'leader server');
    await page.until('the banner to close', `!document.querySelector('.outdated')`);
  });
});
