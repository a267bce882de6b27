/** Manages Prometheus targets in Chromium on a secured cluster. The tests build on each other. */

import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { workbookOf } from '../../../shared/apply/testing/workbook.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { type Browser, type BrowserPage, startBrowser, violations } from '../../e2e/browser.ts';
import { type Prometheus, startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus, hasTool } from '../../e2e/tools.ts';
import { READ_RULES, startTargetsCluster, type TargetsCluster } from '../targets-cluster.ts';

const program = findPrometheus();

describe.skipIf(program === undefined || !hasTool('chromium'))('instance editing', () => {
  const exporter = createServer((_, response) =>
    response.setHeader('Content-Type', 'text/plain').end('demo 1\n'),
  );
  let site: TargetsCluster;
  let browser: Browser;
  let page: BrowserPage;
  let prometheus: Prometheus;
  let port: number;
  let reader: string;

  beforeAll(async () => {
    site = await startTargetsCluster();
    browser = await startBrowser();
    page = browser.page;
    await once(exporter.listen(0, '127.0.0.1'), 'listening');
    port = exporter.address().port;
    reader = await site.token(`${READ_RULES}\nkey "app/text" { policy = "read" }`);
    await page.send('Emulation.setDeviceMetricsOverride', {
      width: 1280,
      height: 800,
      deviceScaleFactor: 1,
      mobile: false,
    });
  });
  afterAll(async () => {
    await Promise.all([browser?.close(), prometheus?.stop(), site?.cluster[Symbol.asyncDispose]()]);
    exporter.close();
  });

  const shows = (text: string) =>
    page.until(text, `document.body.innerText.includes(${JSON.stringify(text)})`);
  async function open(path: string, text: string) {
    await page.open('about:blank');
    await page.open(`${site.gateway.url}/ui/${path}`);
    await shows(text);
  }
  const press = (label: string) => page.press(label);
  const choose = (name: string, value: string) =>
    page.evaluate(
      `Object.assign(document.querySelector('[name="${name}"]'), { value: '${value}' }).dispatchEvent(new Event('change'))`,
    );
  const expectAccessible = async () => expect(await violations(page)).toEqual([]);
  async function signIn(token: string) {
    await page.type('#token', token);
    await press('Use token');
    await page.until('the sign-in', `!document.querySelector('#token')`);
  }
  const targets = async (job = 'node') =>
    ((await prometheus.targets()) ?? []).filter(({ labels }) => labels.job === job);
  const target = async (host: string, job?: string) =>
    (await targets(job)).find(({ labels }) => labels.host === host);
  const register = (definition: object) =>
    site.cluster.call(site.gateway, 'agent/service/register', definition);

  test('/ui/services opens the local datacenter and shows how to add a service', async () => {
    await open('services', 'Sign in to Proconsul');
    await signIn(await site.token('service "new" { policy = "write" }'));
    await shows('Add your first service');
    await shows('X-Consul-Token');
    expect(await page.evaluate('location.pathname')).toBe('/ui/dc1/services');
    await expectAccessible();
    await press('import a spreadsheet');
    await page.click('.who');
    await signIn(
      await site.token(
        'service_prefix "" { policy = "write" }\nnode_prefix "" { policy = "read" }\nkey_prefix "" { policy = "write" }',
      ),
    );
  });

  test('200 pasted rows become Prometheus targets with their labels', async () => {
    await page.type('#cells', 'Name\tPort\nnode\thttp');
    await press('Preview');
    await shows('row 2, column port');
    const labels = Array.from({ length: 200 }, (_, i) => [
      String(i).padStart(3, '0'),
      i < 50 ? 'storage' : '运维',
    ]);
    const rows = labels.map(([host, team]) =>
      ['node', `node-${host}`, '127.0.0.1', port, host, team].join('\t'),
    );
    await page.type('#cells', ['Name\tID\tAddress\tPort\tmeta.host\tmeta.team', ...rows].join('\n'));
    await press('Preview');
    await shows('200 to add');
    await expectAccessible();
    await press('Apply 200 changes');
    await shows('All 201');

    await open(`dc1/instances/prometheus?service=node&exporter=127.0.0.1:${port}`, 'REPLACE_ME');
    const config = () => page.evaluate<string>(`document.querySelector('pre').textContent`);
    const direct = await config();
    await choose('mode', 'blackbox');
    await shows('/probe');
    await expectAccessible();
    const jobs = (direct + (await config()).replace('scrape_configs:\n', '')).replaceAll(
      'REPLACE_ME',
      reader,
    );
    prometheus = startPrometheusWith(
      program,
      `global: { scrape_interval: 5s }\n${jobs}`,
      (await freePorts(1))[0],
    );
    await eventually(
      async () => (await targets()).filter(({ health }) => health === 'up').length === 200,
      '200 scraped targets',
    );
    expect((await targets()).map((each) => [each.labels.host, each.labels.team]).sort()).toEqual(labels);
    const probe = await eventually(() => target('007', 'node-probe'), 'a probe target');
    expect(probe.scrapeUrl).toBe(`http://127.0.0.1:${port}/probe?module=http_2xx&target=127.0.0.1%3A${port}`);
  });

  test('an edit and a bulk removal reach Prometheus', async () => {
    await open('dc1/services/node', 'no check');
    await press('node-100');
    await page.type('[aria-label="Value of team"]', 'network');
    await press('Save');
    await shows('All 200');
    await choose('meta.team', 'storage');
    await shows('All 50');
    await page.click('[name=all]');
    await press('Start maintenance');
    await page.type('#reason', 'rack move');
    await page.type('#for', '2h');
    await expectAccessible();
    await press('Start');
    await shows('Maintenance 50');
    await shows('Maintenance: rack move');
    await shows('(until');
    await expectAccessible();
    await press('End maintenance');
    await shows('End the maintenance of 50 instances?');
    await press('End maintenance');
    await shows('No check 50');
    await press('Deregister');
    await shows('Deregister 50 instances?');
    await page.until('the check for consumers', `document.querySelector('dialog .danger:enabled')`);
    expect(await page.evaluate(`document.querySelector('dialog .warning')`)).toBeNull();
    await press('Deregister');
    await eventually(async () => (await targets()).length === 150, 'the removal');
    expect((await target('100')).labels.team).toBe('network');
    expect(await target('007')).toBeUndefined();
    await prometheus.stop();
  });

  test('an edit keeps hidden fields and merges a concurrent change', async () => {
    const Check = {
      CheckID: 'api-up',
      HTTP: `http://127.0.0.1:${port}/`,
      Interval: '1h',
      Header: { Authorization: ['hunter2'] },
    };
    const api = { Name: 'api', Address: '127.0.0.1', Port: port, Weights: { Passing: 9, Warning: 1 }, Check };
    await register(api);
    await open('dc1/instances/edit/api', 'Service name');
    await page.type('[name=tags]', 'mine');
    await register({ ...api, Meta: { by: 'them' } });
    await press('Save');
    await shows('meta.by: (none) → "them"');
    await expectAccessible();
    await press('Merge changes');
    await press('Save');
    await shows('Saved api');
    expect((await site.instance('api')).Definition).toMatchObject({
      Tags: ['mine'],
      Meta: { by: 'them' },
      Weights: api.Weights,
      Checks: [{ ...Check, Interval: 3600e9 }],
    });
  });

  test('adds and clones an instance, and edits and clones a selection', async () => {
    // Reopening the form shows the saved values instead of the cached ones.
    await press('api');
    await page.until('the saved tags', `document.querySelector('[name=tags]')?.value === 'mine'`);
    await press('Cancel');
    await press('Add instance');
    await page.type('[name=address]', '127.0.0.2');
    await page.type('[name=id]', 'api');
    await press('Register');
    await shows('api is already registered');
    await expectAccessible();
    await page.type('[name=id]', 'api/2');
    await press('Register');
    await shows('All 2');
    await open('dc1/instances/clone/api', 'Service name');
    await page.type('[name=address]', '127.0.0.3');
    expect(await page.evaluate(`document.querySelector('[name=weight]').value`)).toBe('9');
    await page.type('[name=weight]', '5%');
    await press('Register');
    await shows('"5%" is not a whole number from 1 to 65535');
    await page.type('[name=weight]', '5');
    await press('Register');
    await shows('All 3');
    const canary = await site.instance(`api-127.0.0.3-${port}`);
    expect(canary.Definition.Weights).toEqual({ Passing: 5, Warning: 1 });
    await page.click('[name=all]');
    await press('Edit');
    await page.type('[name=addTags]', 'bulk');
    await page.type('[name=weight]', '20');
    await shows('5 -> 20');
    await shows('3 to change');
    await expectAccessible();
    await press('Apply 3 changes');
    await page.until(
      'the new tags',
      `document.querySelector('tbody').innerText.match(/bulk/g)?.length === 3`,
    );
    await press('Clone');
    await page.type('[name=port]', '1');
    await press('Apply 3 changes');
    await shows('All 6');
    expect((await site.instance('api-127.0.0.3-1')).Definition).toMatchObject({
      Tags: ['mine', 'bulk'],
      Weights: { Passing: 20, Warning: 1 },
      Checks: [{ HTTP: 'http://127.0.0.3:1/', Header: { Authorization: ['hunter2'] } }],
    });
  });

  test('exports without drift and imports a GBK file', async () => {
    const { folder } = site.cluster;
    await page.send('Browser.setDownloadBehavior', { behavior: 'allow', downloadPath: folder });
    for (const format of ['CSV', 'JSON']) {
      const path = join(folder, `instances.${format.toLowerCase()}`);
      await press(`Export ${format}`);
      if (format === 'CSV') {
        await shows('CSV cannot hold');
        await press('Export');
      }
      await eventually(() => existsSync(path) && !existsSync(`${path}.crdownload`), 'the download');
      expect(await site.cluster.cli(site.gateway, ['apply', '-f', path, '-owner=ui', '-check'])).toEqual({
        code: 0,
        output: expect.stringContaining('3 to adopt'),
      });
    }
    writeFileSync(
      join(folder, 'gbk.csv'),
      'name;address;meta.site\r\ngbk;127.0.0.1;\xb1\xb1\xbe\xa9\r\n',
      'latin1',
    );
    await open('dc1/instances/import', 'File encoding');
    await page.choose('#files', join(folder, 'gbk.csv'));
    await press('Preview');
    await shows('choose its file encoding');
    await choose('encoding', 'gbk');
    await press('Preview');
    await shows('site=北京');
    await press('Cancel');
  });

  test('imports a workbook with a title row and its own headers', async () => {
    const path = join(site.cluster.folder, 'hosts.xlsx');
    const rows = [
      ['Servers, May'],
      [],
      ['Mgmt IP', 'Listens on', 'Team', 'Notes', 'Password'],
      ['127.0.0.9', 9100, 'storage', 'old', 'example-pw'],
      ['Total', 1],
    ];
    writeFileSync(path, workbookOf(rows));
    await open('dc1/instances/import', 'File encoding');
    await page.choose('#files', path);
    await press('Preview');
    await shows('no column has the service name');
    await page.type('[name=service]', 'sheet');
    await shows('row 5: this looks like a total');
    await page.click('[aria-label="Import row 5"]');
    await shows('guessed that "Mgmt IP" is the address');
    await shows('row 5: as requested');
    await choose('column-2', 'port');
    await shows('port 9100');
    await choose('check', 'tcp');
    await shows('check TCP 127.0.0.9:9100');
    await choose('column-4', 'ignore');
    await page.until('the plan without notes', `!document.body.innerText.includes('notes=old')`);
    await expectAccessible();
    await press('Apply 1 change');
    const { Definition } = await eventually(() => site.instance('sheet-127.0.0.9-9100'), 'the instance');
    expect(Definition.Meta).toEqual({ team: 'storage' });
  });

  test('imports, edits and clones an instance whose Meta keys have dots', async () => {
    await open('dc1/instances/import', 'Paste cells');
    await page.type('#cells', 'name,id,address,port,meta.app.kubernetes.io/name\ndots,dots,127.0.0.1,1,shop');
    await press('Preview');
    await press('Apply 1 change');
    await eventually(() => site.instance('dots'));
    await open('dc1/instances?service=dots', 'dots');
    await page.click('[name=all]');
    await press('Edit');
    await page.type('[aria-label="Key 1"]', 'management.port');
    await page.type('[aria-label="Value of management.port"]', '8081');
    await shows('8081');
    await press('Apply 1 change');
    const Meta = { 'app.kubernetes.io/name': 'shop', 'management.port': '8081' };
    await expect.poll(async () => (await site.instance('dots')).Definition.Meta).toEqual(Meta);
    await open('dc1/instances/clone/dots', 'Service name');
    await page.type('[name=port]', '2');
    await press('Register');
    await expect.poll(async () => (await site.instance('dots-127.0.0.1-2'))?.Definition.Meta).toEqual(Meta);
    for (const id of ['dots', 'dots-127.0.0.1-2'])
      await site.cluster.call(site.gateway, `agent/service/deregister/${id}`, {});
  });

  test('exports keys as the CLI does, and imports them after a preview', async () => {
    const { cluster, gateway } = site;
    const put = (path: string, body: BodyInit) =>
      cluster.fetch(gateway, `kv/${path}`, { method: 'PUT', body });
    const exported = async (prefix: string) => (await cluster.cli(gateway, ['kv', 'export', prefix])).output;
    await put('app/blob?flags=18446744073709551615', new Uint8Array([0, 255, 128]));
    await put('app/text', 'größe');
    await put('app/empty', '');
    const original = await exported('app/');
    await open('dc1/kv/app/', 'blob');
    await press('Export');
    await shows('Download 3 keys');
    expect(await page.evaluate('document.body.innerText')).not.toContain('incomplete');
    await press('Download 3 keys');
    const path = join(cluster.folder, 'kv-dc1-app.json');
    await eventually(() => existsSync(path) && !existsSync(`${path}.crdownload`), 'the download');
    expect(readFileSync(path, 'utf8').trim()).toBe(original.trim());

    await put('app/text', 'changed');
    await cluster.call(gateway, 'kv/app/blob', '', 'DELETE');
    const changed = await exported('app/');
    const damaged = join(cluster.folder, 'damaged.json');
    writeFileSync(damaged, original.replace('""', '"plain text"'));
    await press('Import');
    await page.choose('#file', damaged);
    await press('Preview');
    await shows('Entry 2: "app/empty": "value" must be base64.');
    await page.choose('#file', path);
    await press('Preview');
    await shows('1 to add, 1 to change, 0 to remove, 1 unchanged');
    await shows('"changed" -> "größe"');
    await expectAccessible();
    expect(await exported('app/')).toBe(changed);
    await press('Apply 2 changes');
    await shows('Applied 2 of 2 changes');
    expect(await exported('app/')).toBe(original);
  });

  test('on a phone, each toolbar takes one row and the page does not scroll sideways', async () => {
    const phone = await browser.openWindow();
    const screen = { width: 375, height: 667, deviceScaleFactor: 1, mobile: false };
    await phone.send('Emulation.setDeviceMetricsOverride', screen);
    await phone.open(`${site.gateway.url}/ui/dc1/instances`);
    await phone.until('the list', `/Add instance.*Select all/s.test(document.body.innerText)`);
    const wrapped = `['.head .actions', '.column-filters', '.controls .chips', '.selection']
      .filter((selector) => document.querySelector(selector).offsetHeight > 62)`;
    expect(await phone.evaluate(wrapped)).toEqual([]);
    expect(await phone.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(screen.width);
    await phone.open('about:blank');
    await page.send('Page.bringToFront');
  });

  test('says why an instance is read-only, and hides check headers from a read-only token', async () => {
    await open('dc1/instances?service=from-file', 'Read-only: file on server1');
    await press('from-file');
    await shows('It is defined in a configuration file of agent server1');
    await open('dc1/instances/edit/api', 'Service name');
    expect(await page.evaluate('document.body.textContent')).toContain('hunter2');
    await page.click('.who');
    await signIn(reader);
    await shows('The token lacks service:write');
    expect(await page.evaluate('document.body.textContent')).not.toContain('hunter2');
    await expectAccessible();
    await open('dc1/kv/app/?export', 'This export is incomplete');
    await shows('Download 1 key');
    expect(page.consoleErrors.filter((text) => !/status of 40[34]/.test(text))).toEqual([]);
  });
});
