/** What the web UI shows during incidents and bulk changes, in Chromium on one secured cluster. */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import {
  type Browser,
  type BrowserPage,
  INSECURE_HOST,
  startBrowser,
  violations,
} from '../../e2e/browser.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus, hasTool } from '../../e2e/tools.ts';
import { closeShop, EDITED_KEY, openShop, playIncident } from '../../screenshots/incident.ts';
import { createTargets, SERVICES } from '../../screenshots/shop.ts';
import { READ_RULES, startTargetsCluster, type TargetsCluster } from '../targets-cluster.ts';

const program = findPrometheus();

describe.skipIf(program === undefined || !hasTool('chromium'))('the web UI during an incident', () => {
  let site: TargetsCluster;
  let browser: Browser;
  let page: BrowserPage;

  beforeAll(async () => {
    site = await startTargetsCluster();
    browser = await startBrowser();
    page = browser.page;
    await signIn(page, site.gateway.url, site.cluster.token);
  });
  afterAll(() => Promise.all([browser?.close(), site?.cluster[Symbol.asyncDispose]()]));

  const call = (path: string, body?: unknown) => site.cluster.call(site.gateway, path, body);
  const shows = (text: string, on = page) =>
    on.until(text, `document.body?.innerText.includes(${JSON.stringify(text)})`);
  async function signIn(on: BrowserPage, origin: string, token: string) {
    await on.open(`${origin}/ui/robots.txt`);
    await on.until('the origin', `location.origin === '${origin}'`);
    await on.evaluate(`sessionStorage.setItem('proconsul.token', '${token}')`);
  }
  async function open(path: string, text: string) {
    await page.open('about:blank');
    await page.open(`${site.gateway.url}/ui/dc1/${path}`);
    await shows(text);
  }
  const text = (selector: string) =>
    page.evaluate<string[]>(
      `[...document.querySelectorAll('${selector}')].map((each) => each.innerText.replace(/\\s+/g, ' ').trim())`,
    );
  const expectAccessible = async () => expect(await violations(page)).toEqual([]);
  const put = (path: string, body = '', token = site.cluster.token) =>
    site.cluster.fetch(site.gateway, path, { method: 'PUT', body, headers: { 'X-Consul-Token': token } });
  const register = (ID: string, Name: string, Address: string, more = {}) =>
    call('agent/service/register', { ID, Name, Address, Port: 5432, ...more });
  const ttlCheck = (id: string) => ({ Check: { CheckID: `${id}-up`, TTL: '1h', Status: 'passing' } });
  const fail = (id: string, Output: string) =>
    eventually(async () => {
      await call(`agent/check/update/${id}-up`, { Status: 'critical', Output });
      return JSON.stringify(await call('health/state/critical')).includes(Output);
    }, `${id} to fail`);
  /** Registers instances with a check each on a node without an agent, which is much faster than through one. */
  async function importInstances(Service: string, count: number, Status: string) {
    await call('catalog/register', { Node: 'rack', Address: '10.8.0.1' });
    const operations = Array.from({ length: count }, (_, i) => `${Service}-${i}`).flatMap((ID) => [
      { Service: { Verb: 'set', Node: 'rack', Service: { ID, Service } } },
      { Check: { Verb: 'set', Check: { Node: 'rack', CheckID: ID, Name: 'up', ServiceID: ID, Status } } },
    ]);
    for (let at = 0; at < operations.length; at += 128) await call('txn', operations.slice(at, at + 128));
  }

  test('the first screen tells how bad it is, what is down, why, and what changed', async () => {
    const token = async (Description: string) =>
      (await call('acl/token', { Description, Policies: [{ Name: 'global-management' }] })).SecretID;
    const agent = await site.cluster.agent('client1', {}, 'client');
    const stage = {
      url: site.gateway.url,
      tokens: {
        management: site.cluster.token,
        deployments: await token('Deployments'),
        platformTeam: await token('Platform team'),
      },
      targets: createTargets('127.20.1', await freePorts(SERVICES.length)),
      joinAgent: async () => agent.start(),
    };
    onTestFinished(async () => {
      await page.send('Emulation.clearDeviceMetricsOverride');
      await agent.process.stop('SIGTERM');
      await closeShop(stage);
      for (const target of stage.targets) target.stop();
    });
    await playIncident(stage, await openShop(stage));
    const resize = (width: number, height: number) =>
      page.send('Emulation.setDeviceMetricsOverride', { width, height, deviceScaleFactor: 1, mobile: false });
    await resize(1366, 768);
    await open('', 'Preceding changes');

    await eventuallyHolds(async () => {
      expect(await text('.totals > a')).toEqual([
        '2 services down',
        '23 services degraded',
        '87 instances critical',
        '4 instances warning',
      ]);
      expect(await text('.failing .down')).toEqual([
        'search down, 0 of 12 healthy',
        'thumbnails down, 0 of 12 healthy',
      ]);
      expect((await text('.failing li'))[2]).toBe('payments 6 of 12 healthy');
      expect(
        (await text('.causes .main')).map((row) => row.replace(/9\d%/, '…').replace(/ since .*?\)/, '')),
      ).toEqual([
        '503: disk full 12 instances thumbnails down, 0 of 12 healthy',
        'connection refused 12 instances search down, 0 of 12 healthy',
        expect.stringMatching(
          /^connection refused zone=eu-1c: 47 of 47 instances failing, 0 of 97 elsewhere /,
        ),
        expect.stringMatching(/^connection refused on host 127.20.1.40 10 instances( [\w-]+){10}$/),
        '500: column "vat_rate" does not exist version=2.14.0: 6 of 6 instances failing, 0 of 6 elsewhere payments 6 of 12 healthy',
        '429: queue is … full 4 instances mail 7 of 12 healthy',
      ]);
      const changes = await text('.latest .main');
      // The agent joined after the worst failure had begun.
      expect(changes.slice(0, 2)).toEqual([
        `${EDITED_KEY} changed Platform team`,
        'payments: version 2.13.0 → 2.14.0 on 6 instances Deployments',
      ]);
      expect(changes.join()).not.toMatch(/via login|deregistered/);
      expect(await text('.planned .row')).toEqual([
        expect.stringContaining('node-exporter 2 instances: New disks started by Platform team'),
      ]);
      expect(await page.evaluate(`document.querySelector('.plot title')?.textContent`)).toBe(
        'From 0 to 87 critical instances',
      );
      expect(await text('.chart')).toEqual([expect.stringMatching(/peak 8\d .* no data before/)]);
      expect(await text('.plot :is(.scale, .unknown)')).toEqual(['100 50 0']);
      expect(await text('.plot i')).not.toEqual([]);
    });
    await shows('Based on the lookups of the last');
    const PARTS = ['.totals', '.chart', '.failing', '.causes', '.dependents', '.latest'];
    // A slow response on a busy machine adds the connection banner, which is no part of this layout.
    const edges = (edge: string) =>
      page.evaluate<number[]>(`{
        const banner = document.querySelector('.outdated');
        const placeholder = new Comment();
        banner?.replaceWith(placeholder);
        const edges = ${JSON.stringify(PARTS)}.map((part) => document.querySelector(part).getBoundingClientRect().${edge});
        if (banner) placeholder.replaceWith(banner);
        edges;
      }`);
    expect(Math.max(...(await edges('bottom')))).toBeLessThanOrEqual(768);
    const background = (selector: string) =>
      page.evaluate(`getComputedStyle(document.querySelector('.failing ${selector}')).backgroundColor`);
    expect(await background('.down')).not.toBe(await background('.service:not(.down)'));
    expect((await text('main')).join()).not.toContain('/health');
    await page.click('.causes summary');
    await shows('/health: 503 Service Unavailable Output: disk full');
    await expectAccessible();

    const logins = (await call('history?kind=acl')).filter(({ Origin }) => Origin === 'login');
    expect(logins).toHaveLength(3);

    // The onset is that of the first failure, although the instances have moved since.
    const failures = await call('history?service=thumbnails&kind=health');
    expect(await page.evaluate(`document.querySelector('.causes time').dateTime`)).toBe(
      failures.findLast(({ To }) => To === 'critical').Time,
    );

    await resize(390, 844);
    const [tops, bottoms] = [await edges('top'), await edges('bottom')];
    for (let i = 1; i < PARTS.length; i++) expect(tops[i]).toBeGreaterThanOrEqual(bottoms[i - 1]);
    expect(Math.max(...(await edges('right')))).toBeLessThanOrEqual(390);

    await resize(1366, 768);
    await page.click('.totals > a');
    await eventuallyHolds(async () =>
      expect(await text('tbody tr')).toEqual([
        expect.stringMatching(/search ?down 0\/12 connection refused/),
        expect.stringMatching(/thumbnails ?down 0\/12 503: disk full/),
      ]),
    );
    await page.press('Overview');
    await page.click('.totals > a:nth-child(3)');
    await shows('87 of 301 instances');
    expect((await text('tbody')).join()).not.toContain('http://');

    await page.press('Overview');
    await page.click('.separation a');
    const inZone = stage.targets.flatMap(({ definition: { ID, Meta, Name } }) =>
      Meta.zone === 'eu-1c' && Name !== 'search' ? ID : [],
    );
    await page.press(`Critical ${inZone.length}`);
    await eventuallyHolds(async () => expect((await text('tbody th a')).sort()).toEqual(inZone.sort()));
    await page.press('Show all');
    await shows('87 of 301 instances');

    await open('timeline', 'moved');
    expect(await text('tbody tr')).toContainEqual(expect.stringMatching(/\d+ instances moved ?to client1/));

    const reason = '500: column "vat_rate" does not exist';
    for (const list of ['services', 'instances?service=payments', 'timeline?service=payments'])
      await open(list, reason);
    await open('services/payments', 'version=2.14.0: 6 of 6 instances failing');
    await shows('version 2.13.0 → 2.14.0 on 6 instances');
    await shows('Lookups are counted since');
    expect((await text('.row')).filter((row) => row.includes(reason))).toHaveLength(1);
    const bottom = `document.querySelector('.of-service:has(.consumers)').getBoundingClientRect().bottom`;
    expect(await page.evaluate(bottom)).toBeLessThanOrEqual(768);
    await expectAccessible();
  });

  test('a real failure comes before maintenance, which shows who started it and why', async () => {
    for (const n of [1, 2, 3, 4]) await register(`db-${n}`, 'db', `10.2.0.${10 - n}`, ttlCheck(`db-${n}`));
    const { SecretID } = await call('acl/token', {
      Description: 'Night shift',
      Policies: [{ Name: 'global-management' }],
    });
    for (const n of [1, 2])
      await eventually(
        async () =>
          (await put(`agent/service/maintenance/db-${n}?enable=true&reason=new+disks`, '', SecretID)).ok,
      );
    await fail('db-3', 'disk full');

    await open('', 'disk full');
    await shows('started by Night shift');
    expect(await text(':is(.causes, .planned) .row')).toEqual([
      expect.stringMatching(/critical disk full since .* 1 instance db 1 of 4/),
      expect.stringMatching(/maintenance db 2 instances: new disks started by Night shift, since/),
    ]);
    await open('services', '2 in maintenance');
    expect((await text('tbody tr'))[0]).toMatch(/degraded db 1\/4 disk full 2 in maintenance/);
    await expectAccessible();
    await open('services/db', 'started by Night shift');
    expect(await text('.chips button')).toEqual(['All 4', 'Critical 1', 'Warning 0', 'Maintenance 2']);
    const colour = (state: string) =>
      `getComputedStyle(document.querySelector('.icon.${state}')).backgroundColor`;
    expect(await page.evaluate(colour('maintenance'))).not.toBe(await page.evaluate(colour('critical')));
    await expectAccessible();
    await page.press('Maintenance 2');
    await shows('2 of 4 instances');
    await eventuallyHolds(async () => expect(await text('.line .title')).toEqual(['db-1', 'db-2']));
    await open('instances/edit/db-1', 'started by Night shift');
    await expectAccessible();
    await open('timeline?service=db', 'maintenance started');
    await shows('new disks');
  });

  test('instances are listed worst first with their failing output, and sort by any column', async () => {
    const expectOrder = (...numbers: number[]) =>
      eventuallyHolds(async () => expect(await text('tbody th a')).toEqual(numbers.map((n) => `db-${n}`)));
    await open('instances?service=db', 'disk full');
    await shows('Maintenance: new disks (Night shift)');
    await expectOrder(3, 1, 2, 4);
    await page.press('Address');
    await expectOrder(4, 3, 2, 1);
    await page.press('Address');
    await expectOrder(1, 2, 3, 4);
    expect(await text('[aria-sort=descending]')).toEqual(['Address']);
    expect(await page.evaluate('location.search')).toContain('sort=-address');
    expect(await text('thead button')).toEqual(await text('thead th'));
    await expectAccessible();
  });

  test('a token that cannot read the node of a floating service gets no check output', async () => {
    const headers = { 'X-Consul-Token': await site.token('service "db" { policy = "read" }') };
    const response = await site.cluster.fetch(
      site.gateway,
      'internal/proconsul/definitions?service-id=db-3',
      { headers },
    );
    const [instance] = await response.json();
    expect(instance).toMatchObject({ Node: '', State: 'critical' });
    expect(JSON.stringify(instance)).not.toContain('disk full');
  });

  test('search finds an address', async () => {
    await open('nodes', 'server1');
    await page.click('button.find');
    await page.type('.palette input', '10.2.0.7');
    await shows('instance db-3');
    await expectAccessible();
    await page.evaluate(`document.querySelector('.palette form').requestSubmit()`);
    await shows('1 of 4 instances');
    await eventuallyHolds(async () => expect(await text('.line .title')).toEqual(['db-3']));
  });

  test('unchecked and pending instances are neither healthy nor failing', async () => {
    // A server that never responds keeps the check from having a result.
    const silent = createServer((socket) => socket.on('error', () => undefined).unref());
    onTestFinished(() => void silent.close());
    await once(silent.listen(0, '127.0.0.1'), 'listening');
    const HTTP = `http://127.0.0.1:${silent.address().port}/`;
    await register('slow-1', 'slow', '10.3.0.1', { Check: { HTTP, Interval: '1h', Timeout: '1h' } });
    await register('bare-1', 'bare', '10.3.0.2');
    await open('services/bare', 'bare-1');
    await shows('no check');
    expect((await text('.summary, .rows')).join()).not.toMatch(/healthy|checked by|passing check/);
    await open('services', '1 pending');
    expect(await text('tbody tr')).toEqual(
      expect.arrayContaining([
        expect.stringMatching(/bare 1, no check/),
        expect.stringMatching(/pending slow 0\/1/),
      ]),
    );
    expect(await text('.chips button')).toEqual(expect.arrayContaining(['Degraded 1', 'Pending 1']));
    await expectAccessible();
    await open('', 'disk full');
    await shows('1 instance pending');
    expect((await text('.totals > a'))[2]).toBe('1 instance critical');
    expect((await text('.causes')).join()).not.toContain('slow');
    await open('timeline?service=slow', '→ pending');
    await call('agent/service/deregister/slow-1', {});
  });

  test('generated jobs can leave out maintenance, and keep their own job label', async () => {
    await register('db-4', 'db', '127.0.0.1', { ...ttlCheck('db-4'), Tags: ['a'], Meta: { job: 'mine' } });
    await register('db-5', 'db', '127.0.0.1', { Tags: ['a'], Port: 5433 });
    await eventually(async () => (await put('agent/service/maintenance/db-5?enable=true')).ok);
    const [exporterPort, port] = await freePorts(2);
    const jobs: string[] = [];
    for (const options of ['', '&mode=blackbox&maintenance=drop']) {
      await open(
        `instances/prometheus?service=db&tag=a&exporter=127.0.0.1:${exporterPort}${options}`,
        'token: REPLACE_ME',
      );
      jobs.push(
        await page.evaluate(`document.querySelector('pre').textContent.replace('scrape_configs:', '')`),
      );
    }
    await expectAccessible();
    const config = `scrape_configs:${jobs.join('')}`.replaceAll('REPLACE_ME', await site.token(READ_RULES));
    // Nothing needs to be scraped.
    const prometheus = startPrometheusWith(program, `global: { scrape_interval: 1y }\n${config}`, port);
    onTestFinished(() => prometheus.stop());
    await eventuallyHolds(async () =>
      expect(
        (await prometheus.targets())
          .map(({ labels }) => [labels.job, labels.instance, labels.exported_job])
          .sort(),
      ).toEqual([
        ['db-a', '127.0.0.1:5432', 'mine'],
        ['db-a', '127.0.0.1:5433', undefined],
        ['db-a-probe', '127.0.0.1:5432', 'mine'],
      ]),
    );
  });

  test('a key’s page turns on versioning', async () => {
    await put('kv/app/web/limit', '100');
    await open('kv/app/web/limit/edit', 'Previous values of this key are not kept');
    await page.press('Turn on versioning');
    await shows('For all keys that start with');
    expect(await text('#prefix option')).toEqual(['app/web/', 'app/', 'app/web/limit']);
    await expectAccessible();
    await page.press('Turn on');
    await shows('This key has no previous values');
    expect(await call('kv-versioning')).toMatchObject([{ Prefix: 'app/web/' }]);
    await put('kv/app/web/limit', '0');
    await shows('Previous versions');
  });

  test('a change that was undone stays among the changes before the failure', async () => {
    await register('cart-1', 'cart', '10.4.0.1', ttlCheck('cart-1'));
    // The servers merge only changes within one clock minute.
    const key = await eventually(async () => {
      const key = `cart/limit-${crypto.randomUUID()}`;
      await call('agent/check/update/cart-1-up', { Status: 'passing' });
      await eventually(async () => (await call('health/service/cart?passing')).length === 1);
      for (const value of ['100', '1', '0']) await put(`kv/${key}`, value);
      await fail('cart-1', `bad ${key}`);
      await put(`kv/${key}`, '100');
      return (await call(`history?key=${key}`))[0].Count === 3 && key;
    }, 'three changes in one minute');
    for (const [path, section] of [
      ['services/cart', '.changes'],
      ['', '.latest'],
    ]) {
      await open(path, `bad ${key}`);
      await eventuallyHolds(async () => expect((await text(section)).join()).toContain(`${key} changed`));
    }
  });

  test('the 24-hour bar draws nothing before the oldest known change', async () => {
    await importInstances('fresh', 640, 'critical');
    await open('services/fresh', 'last 24 h');
    await page.until('the failures', `document.querySelector('.last-day .critical')`);
    const lefts = `[...document.querySelectorAll('.last-day i')].map((each) => parseFloat(each.style.left))`;
    // The last tenth of the bar is 2.4 hours long.
    expect(Math.min(...(await page.evaluate<number[]>(lefts)))).toBeGreaterThan(90);
    expect(await page.evaluate(`document.querySelector('.last-day [role=img]').ariaLabel`)).toContain(
      'no data before',
    );
    await call('catalog/deregister', { Node: 'rack' });
  });

  test('an import is one row among the preceding changes, and hides no earlier failure’s start', async () => {
    // Two services that are down make their failure the worst cause.
    const names = ['heap', 'stack'];
    for (const name of names) await register(name, name, '10.4.0.2', ttlCheck(name));
    await put('kv/before-import', '1');
    await importInstances('imported', 1280, 'passing');
    for (const name of names) await fail(name, `out of memory at ${name.length} GiB`);
    await open('', 'Preceding changes');
    await shows('before-import');
    await shows('started by Night shift');
    await eventuallyHolds(async () =>
      expect((await text('.latest .row')).filter((row) => row.includes('imported'))).toEqual([
        expect.stringMatching(/\d 1,\d{3} instances registered ?imported/),
      ]),
    );
    await page.until('all start times', `!document.querySelector('main').innerText.includes('since before')`);
    await expectAccessible();
    await call('catalog/deregister', { Node: 'rack' });
  });

  test('an edit of 7,000 selected instances is planned in short tasks', async () => {
    await open('nodes', 'server1');
    await page.evaluate(`{
      const send = fetch;
      fetch = async (url, init) => {
        const response = await send(url, init);
        if (!url.includes('internal/proconsul/definitions')) return response;
        const one = (await response.json()).find(({ Definition }) => Definition.ID === 'db-3');
        const many = Array.from({ length: 7000 }, (_, i) => ({ ...one, Definition: { ...one.Definition, ID: 'copy-' + i } }));
        return new Response(JSON.stringify(many), response);
      };
    }`);
    await page.press('Instances');
    await shows('copy-0');
    await page.click('[name=all]');
    await page.press('Edit');
    await shows('Edit 7,000 instances');
    // Planning serializes each edited instance, so consecutive calls measure the longest task without a clock.
    await page.evaluate(`{
      const stringify = JSON.stringify;
      let calls = 0;
      window.mostCalls = 0;
      window.allCalls = 0;
      JSON.stringify = (...args) => {
        const json = stringify(...args);
        if (!json?.includes('bulk')) return json;
        if (calls++ === 0) queueMicrotask(() => { calls = 0; });
        allCalls++;
        mostCalls = Math.max(mostCalls, calls);
        return json;
      };
    }`);
    for (const tags of ['bulk', 'bulk-1', 'bulk-12']) await page.type('[name=addTags]', tags);
    await shows('Apply 7,000 changes');
    expect((await text('.plan .row'))[0]).toContain('bulk-12');
    const [most, all] = await page.evaluate<number[]>('[mostCalls, allCalls]');
    expect(all).toBeGreaterThanOrEqual(7000);
    expect(most).toBeLessThan(all / 10);
    await page.press('Cancel');
  });

  test('maintenance names who started it for a node, an agent’s service and a service that moved', async () => {
    const { Node } = await site.instance('db-1');
    const { SecretID } = await call('acl/token', {
      Description: 'Day shift',
      Policies: [{ Name: 'global-management' }],
    });
    const start = (node: string, path: string) =>
      site.cluster.fetch(site.gateway, `agent/${path}?enable=true&reason=upgrade`, {
        method: 'PUT',
        headers: { 'X-Consul-Token': SecretID, 'X-Proconsul-Node': node },
      });
    expect((await start('server1', 'service/maintenance/from-file')).status).toBe(200);
    expect((await start(Node, 'maintenance')).status).toBe(200);
    await eventually(async () => (await site.instance('db-1')).Node !== Node, 'the move');
    await open('', 'Maintenance');
    await eventuallyHolds(async () =>
      expect(await text('.planned .row')).toEqual(
        expect.arrayContaining([
          expect.stringContaining(`${Node} node: upgrade started by Day shift`),
          expect.stringContaining('from-file 1 instance: upgrade started by Day shift'),
          expect.stringContaining('db 2 instances: new disks started by Night shift'),
        ]),
      ),
    );
    await open('nodes', 'Maintenance: upgrade');
    await shows('Maintenance 1');
    await expectAccessible();
  });

  test('six windows on an insecure origin stay live, each with its own token', async () => {
    const origin = site.gateway.url.replace('127.0.0.1', INSECURE_HOST);
    const move = (Port: number) =>
      call('catalog/register', { Node: 'wall', Address: '10.9.9.9', Service: { Service: 'wall', Port } });
    await move(1001);
    const narrow = await site.token(
      'service "from-file" { policy = "read" }\nnode_prefix "" { policy = "read" }',
    );
    const windows: BrowserPage[] = [];
    onTestFinished(async () => {
      for (const window of windows) await page.send('Target.closeTarget', { targetId: window.id });
    });
    for (let i = 0; i < 7; i++) {
      const window = await browser.openWindow();
      windows.push(window);
      // Holds every blocking query until its result changes, so that a timeout cannot free a connection.
      await window.send('Page.addScriptToEvaluateOnNewDocument', {
        source: `{
          const [send, later] = [fetch, setTimeout];
          fetch = (url, init) => send(url.replace('wait=55s', 'wait=10m'), init);
          setTimeout = (run, ms) => later(run, ms > 60_000 ? 600_000 : ms);
        }`,
      });
      let isOpen = false;
      void signIn(window, origin, i < 6 ? site.cluster.token : narrow)
        .then(() => window.open(`${origin}/ui/dc1/services/wall`))
        .then(() => (isOpen = true));
      await eventually(() => isOpen, `a connection for window ${i + 1}`);
      await shows(i < 6 ? '10.9.9.9:1001' : 'No instances', window);
    }
    const restricted = windows.at(-1) as BrowserPage;
    for (const port of [1002, 1003]) {
      await move(port);
      for (const window of windows.slice(0, 6)) await shows(`10.9.9.9:${port}`, window);
    }
    for (const window of windows)
      expect(await window.evaluate('[document.hidden, isSecureContext]')).toEqual([false, false]);
    expect(await restricted.evaluate('document.body.innerText')).not.toContain('10.9.9.9');
  });

  test('a bulk write continues on other pages, and the browser asks before closing', async () => {
    await open('instances/import', 'File encoding');
    const rows = Array.from({ length: 40 }, (_, i) => `pasted\t10.1.0.${i}\t80`);
    await page.type('#cells', ['Name\tAddress\tPort', ...rows].join('\n'));
    await page.press('Preview');
    await shows('40 to add');
    // Writes wait until the test releases them, and one of them fails.
    await page.evaluate(`{
      const [send, gate] = [fetch, new Promise((resolve) => { window.release = resolve; })];
      fetch = async (url, init) => {
        if (init.method === 'GET') return send(url, init);
        await gate;
        const isRefused = new TextDecoder().decode(init.body).includes('10.1.0.39');
        return isRefused ? new Response('refused', { status: 400 }) : send(url, init);
      };
    }`);
    await page.press('Apply 40 changes');
    await page.press('Nodes');
    await shows('server1');
    await shows('Applied 0 of 40 changes');
    const asksBeforeClosing = () =>
      page.evaluate(`!dispatchEvent(new Event('beforeunload', { cancelable: true }))`);
    expect(await asksBeforeClosing()).toBe(true);
    await expectAccessible();
    await page.evaluate('release()');
    await shows('pasted-10.1.0.39-80: refused');
    await shows('Applied 39 of 40 changes');
    await eventually(
      async () => ((await call('catalog/service/pasted')) as []).length === 39,
      '39 instances',
    );
    expect(await page.evaluate('location.pathname')).toBe('/ui/dc1/nodes');
    await page.press('Dismiss');
    await page.until('the report to close', `!document.body.innerText.includes('refused')`);
    // The cells stay, because one row is left.
    await page.evaluate('history.back()');
    await page.press('Preview');
    await shows('1 to add');
    await page.press('Cancel');
    expect(await asksBeforeClosing()).toBe(false);
  });
});
