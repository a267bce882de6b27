/** What the UI says in Chromium is what happens, through a gateway and with default-deny ACLs. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { inspectScreen } from '../../e2e/appearance.ts';
import { type Browser, type BrowserPage, startBrowser } from '../../e2e/browser.ts';

let cluster: LocalCluster;
let browser: Browser;
let page: BrowserPage;

const call = (path: string, body?: unknown, method?: string) =>
  cluster.call(cluster.firstGateway, path, body, method);
const TEXT = `(document.body?.innerText ?? '').replace(/\\s+/g, ' ')`;
const shows = (part: string) => page.until(part, `${TEXT}.includes(${JSON.stringify(part)})`);
const open = (path: string) => page.open(`${cluster.firstGateway.url}/ui/dc1/${path}`);
const inspect = async (name: string, part: string) => {
  await shows(part);
  await inspectScreen(page, name);
};
const transact = (Verb: string, Key: string, more = {}) => call('txn', [{ KV: { Verb, Key, ...more } }]);
const stored = async (prefix: string) =>
  ((await transact('get-tree', prefix)).Results ?? []).map(({ KV }) => [KV.Key, KV.Value ?? '', KV.Flags]);
const register = (ID: string, more = {}) =>
  call('agent/service/register', { ID, Name: 'shop', Address: '127.0.0.1', Port: 9, ...more });

beforeAll(async () => {
  const settings = { undo_window: '1h', performance: { raft_multiplier: 1 } };
  [cluster, browser] = await Promise.all([
    startCluster({
      servers: 1,
      clients: 1,
      isSecured: true,
      settings,
    }),
    startBrowser(),
  ]);
  page = browser.page;
  await page.send('Browser.setDownloadBehavior', { behavior: 'allow', downloadPath: cluster.folder });
  await open('nodes');
  await page.type('#token', cluster.token);
  await page.press('Use token');
  await shows('server1');
});
// A failed test may leave a draft, whose prompt would block the next navigation.
afterEach(() => page.evaluate('Event.prototype.preventDefault = () => {}'));
afterAll(() => Promise.all([browser?.close(), cluster?.stop()]));

test.each(['設定\u3000本番', 'نرم\u200cافزار', 'no\u00a0break/in a folder'])(
  'the key %j can be created, opened, changed and deleted',
  async (name) => {
    await open('kv/u/create');
    await page.type('#name', name);
    await page.type('#value', 'one');
    await page.press('Create key');
    await shows('ModifyIndex');
    await shows('1 entry');
    await page.type('#value', 'two');
    await page.press('Save');
    await expect.poll(() => stored('u/')).toEqual([[`u/${name}`, btoa('two'), 0]]);
    await page.until('the saved value', `!${TEXT}.includes('Discard changes')`);
    await inspect('unprintable-key', 'disable_http_unprintable_char_filter');
    await page.press('Delete key');
    await inspect('delete-key', 'can be undone for up to 1 h');
    await page.press('Delete key');
    await shows('This folder is empty');
    expect(await stored('u/')).toEqual([]);
  },
);

test('any key that the API stores survives export and import', async () => {
  const odd = fc.constantFrom(
    ...'/./ %?#\\"\t\n\0\u007f\u00a0\u200c\u3000\ufeff\u2028',
    '//',
    '/../',
    '/*',
    '*/',
  );
  const names = fc.string({
    unit: fc.oneof(odd, fc.string({ unit: 'binary', minLength: 1, maxLength: 1 })),
    maxLength: 6,
  });
  const entries = fc.uniqueArray(fc.tuple(names, fc.uint8Array(), fc.nat()), {
    selector: ([name]) => name,
    minLength: 150,
    maxLength: 150,
  });
  const [sample] = await fc.sample(entries, { seed: 1, numRuns: 1 });
  for (const [name, bytes, Flags] of sample)
    await transact('set', `any/${name}`, { Value: Buffer.from(bytes).toString('base64'), Flags });
  const before = await stored('any/');
  expect(before).toHaveLength(150);
  await open('kv/any/?export');
  await page.press('Download 150 keys');
  const path = join(cluster.folder, 'kv-dc1-any.json');
  await eventually(
    () => existsSync(path) && readFileSync(path, 'utf8').trimEnd().endsWith(']'),
    'the download',
  );
  await transact('delete-tree', 'any/');
  await open('kv/?import');
  await page.choose('#file', path);
  await page.press('Preview');
  await page.press('Apply 150 changes');
  await page.until('the end', `${TEXT}.includes('of 150 changes') && !document.querySelector('progress')`);
  expect(await stored('any/')).toEqual(before);
});

test('an import names a lock', async () => {
  const { ID } = await call('session/create', { TTL: '1h', Behavior: 'delete' });
  await call(`kv/locks/leader?acquire=${ID}`, 'A');
  const path = join(cluster.folder, 'leader.json');
  writeFileSync(path, JSON.stringify([{ key: 'locks/leader', value: btoa('B') }]));
  await open('kv/?import');
  await page.choose('#file', path);
  await page.press('Preview');
  await inspect('import-lock', 'Sessions hold');
  await page.press('Cancel');
  await open('kv/locks/');
  await page.press('Delete folder');
  await inspect('delete-folder', '1 lock here');
  await call(`session/destroy/${ID}`, '');
  expect((await call('history?key=locks/leader'))[0]).toMatchObject({ Action: 'deleted', Session: ID });
});

test('pasted text is stored as pasted', async () => {
  const pasted = '{\r\n  "x": 1\r\n}\r\n';
  await call('kv/minified', { a: 'x'.repeat(70) });
  await open('kv/minified/edit');
  await shows('Minified JSON');
  const isDefault = await page.evaluate(`{
    const [field, clipboardData] = [document.querySelector('#value'), new DataTransfer()];
    clipboardData.setData('text', ${JSON.stringify(pasted)});
    field.select();
    field.dispatchEvent(new ClipboardEvent('paste', { clipboardData, bubbles: true, cancelable: true }));
  }`);
  if (isDefault) await page.type('#value', pasted);
  await page.press('Save');
  await shows('Saved minified');
  expect(await stored('minified')).toEqual([['minified', btoa(pasted), 0]]);
});

test("undoing all of a person's changes spares another's", async () => {
  const [alice, bob] = await Promise.all(
    ['Alice', 'Bob'].map((Description) =>
      call('acl/token', { Description, Policies: [{ Name: 'global-management' }] }),
    ),
  );
  let round = 0;
  const key = await eventually(async () => {
    const name = `shared/${round++}`;
    for (const [{ SecretID }, body] of [
      [bob, 'a=1 b=1'],
      [alice, 'a=2 b=1'],
      [bob, 'a=2 b=BOB'],
      [alice, 'a=3 b=BOB'],
    ])
      await new Promise((resolve, reject) => {
        // The history keeps a row for each caller's address.
        const localAddress = SecretID === bob.SecretID ? '127.0.0.2' : '127.0.0.1';
        const options = {
          method: 'PUT',
          localAddress,
          agent: false,
          headers: { 'X-Consul-Token': SecretID },
        };
        request(`${cluster.firstGateway.url}/v1/kv/${name}`, options, (response) =>
          resolve(response.resume()),
        )
          .on('error', reject)
          .end(body);
      });
    return (await call(`history?key=${name}`))[0].Count === 2 && name;
  }, 'changes within one minute');
  await open(`timeline?key=${key}`);
  await page.press('Review or undo');
  await page.press('All together');
  await shows('This is all that can be undone together');
  await inspectScreen(page, 'undo-together');
  expect.soft(await page.evaluate(TEXT)).toContain('by Bob');
  await page.press('Undo');
  await shows('1 unchanged');
  expect(await stored(key)).toEqual([[key, btoa('a=2 b=BOB'), 0]]);
});

test('the timeline searches the whole history, and shows who sent a request', async () => {
  const id = `pay-float-${'0123456789'.repeat(6)}`;
  await register(id, { Address: 'ip-10-42-17-203.eu-central-1.compute.internal' });
  await call(`agent/service/deregister/${id}`, '');
  for (let n = 0; n < 1024; n += 64)
    await call(
      'txn',
      Array.from({ length: 64 }, (_, at) => ({ KV: { Verb: 'set', Key: `noise/${n + at}` } })),
    );
  await open(`timeline?q=${id}`);
  await inspect('timeline-chip', 'deregistered');
  await open('timeline');
  for (const [filter, expected] of [
    ['deregistered', id],
    ['absent', 'Nothing matches'],
    ['id:pay-float by:127.0', id],
  ]) {
    await page.type('[type=search]', filter);
    await shows(expected);
  }
  await inspectScreen(page, 'timeline');
  const caller = `[...document.querySelectorAll('tbody span')].find((each) => /^ ?from /.test(each.innerText))`;
  expect(await page.evaluate(`${caller}.closest('[title]').title`)).toContain('from 127.0.0.1');
});

test('the list says what an export lacks, what a job finds, and whose maintenance ends', async () => {
  await register('shop-1', { Tags: ['canary'], Weights: { Passing: 5, Warning: 1 } });
  await register('shop-2');
  for (const id of ['shop-1', 'shop-2'])
    await call(`agent/service/maintenance/${id}?enable=true&reason=disk`, '');
  await open('instances?service=shop');
  await page.click('[name=all]');
  await page.press('Export CSV');
  await inspect('export', 'weights of 1 instance');
  await page.press('Cancel');
  await page.press('End maintenance');
  await inspect('end-maintenance', 'of 2 instances?');
  await page.press('End maintenance');
  await shows('Applied 2 of 2');
  await page.press('canary');
  await page.until('the link', `document.querySelector('a[href*="tag=canary"]')`);
  await page.press('Scrape configuration');
  await inspect('scrape', 'finds 1 target');
});

test('the second click of a double click follows no link', async () => {
  await open('nodes');
  await shows('server1');
  await page.evaluate(`document.querySelector('tbody a')
    .dispatchEvent(new MouseEvent('click', { bubbles: true, cancelable: true, detail: 2 }))`);
  expect(await page.evaluate('location.pathname')).toBe('/ui/dc1/nodes');
});

test('a gateway without DNS offers no dig command', async () => {
  await open('services/consul');
  await inspect('no-dns', 'This gateway serves no DNS');
});

test("a node's maintenance counts what will move, and is not offered while its agent is down", async () => {
  const [{ Node }] = await call('catalog/service/shop');
  await open(`nodes/${Node}`);
  await page.press('Start maintenance');
  await inspect('node-maintenance', '2 floating instances will move');
  await page.press('Cancel');
  await cluster.clients[0].crash();
  await open('nodes/client1');
  await inspect('node-down', 'client1 is down');
});
