/** The UI's writes in Chromium, through the gateway of a secured cluster, also while the servers elect a leader. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { type Browser, type BrowserPage, startBrowser, violations } from '../../e2e/browser.ts';
import { hasTool } from '../../e2e/tools.ts';

describe.runIf(hasTool('chromium'))('writes', () => {
  let cluster: LocalCluster;
  let browser: Browser;
  let page: BrowserPage;

  const call = (path: string, body?: unknown, method?: string) =>
    cluster.call(cluster.firstGateway, path, body, method);
  const put = (key: string, body: string) =>
    cluster.fetch(cluster.firstGateway, `kv/${key}`, { method: 'PUT', body });
  const remove = (folder: string) => call(`kv/${folder}?recurse`, '', 'DELETE');
  async function stored(folder: string): Promise<Record<string, string>> {
    const response = await cluster.fetch(cluster.firstGateway, `kv/${folder}?recurse`);
    const entries = response.status === 404 ? [] : await response.json();
    return Object.fromEntries(entries.map(({ Key, Value }) => [Key, atob(Value ?? '')]));
  }
  const shows = (text: string) =>
    page.until(text, `document.body.innerText.includes(${JSON.stringify(text)})`);
  const open = (path: string) => page.open(`${cluster.firstGateway.url}/ui/dc1/${path}`);
  async function signIn(token: string): Promise<void> {
    await open('nodes');
    await page.until('the sign-in', `document.querySelector('#token, .who')`);
    await page.evaluate(`document.querySelector('.who')?.click()`);
    await page.type('#token', token);
    await page.press('Use token');
    await page.until('the account', `!document.querySelector('#token') && document.querySelector('.who')`);
  }
  async function expectUsable(text: string): Promise<void> {
    await shows(text);
    expect(await violations(page)).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(390);
  }

  beforeAll(async () => {
    const settings = { performance: { raft_multiplier: 1 } };
    [cluster, browser] = await Promise.all([
      startCluster({ servers: 3, clients: 1, isSecured: true, joinsAll: true, settings }),
      startBrowser(),
    ]);
    page = browser.page;
    await page.send('Emulation.setDeviceMetricsOverride', {
      width: 390,
      height: 800,
      deviceScaleFactor: 1,
      mobile: false,
    });
    await page.send('Emulation.setEmulatedMedia', {
      features: [{ name: 'prefers-color-scheme', value: 'dark' }],
    });
    await page.send('Browser.setDownloadBehavior', { behavior: 'allow', downloadPath: cluster.folder });
    await signIn(cluster.token);
  });
  afterAll(() => Promise.all([browser?.close(), cluster?.stop()]));

  test('starts and ends the maintenance of a node, and of no other', async () => {
    const inMaintenance = async () =>
      (await call('health/state/critical')).map(({ Node, MaintenanceEnd }) => [
        Node,
        Math.round((Date.parse(MaintenanceEnd) - Date.now()) / 3_600_000),
      ]);
    await open('nodes/client1');
    await page.press('Start maintenance');
    await page.type('#reason', 'disk');
    await page.type('#for', '1d');
    await expectUsable('Start maintenance for client1');
    await page.press('Start');
    await expect.poll(inMaintenance).toEqual([['client1', 24]]);
    await page.press('End maintenance');
    await expect.poll(inMaintenance).toEqual([]);
  });

  test('an empty folder shows its own value, and can be deleted', async () => {
    await put('typo/', 'hidden');
    await open('kv/typo/');
    await expectUsable('This folder is empty');
    await page.until('the button', `document.querySelector('.danger')?.checkVisibility()`);
    await page.press('The key typo/ itself holds 6 bytes');
    await page.until('the value', `document.querySelector('#value')?.value === 'hidden'`);
    await open('kv/typo/');
    await page.press('Delete folder');
    await page.press('Delete folder');
    await page.until('no button', `!document.querySelector('.danger').checkVisibility()`);
    expect(await stored('typo/')).toEqual({});
  });

  test('points out pasted Windows line endings, and shows both sides of a conflict', async () => {
    await put('text', 'one\ntwo\n');
    await open('kv/text/edit');
    await page.type('#value', 'one\n2\n');
    await page.evaluate(`{
      const clipboardData = new DataTransfer();
      clipboardData.setData('text', 'a\\r\\nb');
      document.querySelector('#value').dispatchEvent(new ClipboardEvent('paste', { clipboardData, bubbles: true }));
    }`);
    await put('text', 'one\r\nTWO\r\n');
    try {
      await shows('takes the format of the rest');
      await expectUsable('Their changes');
    } finally {
      await page.press('Take theirs');
    }
  });

  test('the largest flags can be read in full', async () => {
    await put('flagged?flags=18446744073709551615', '1');
    await open('kv/flagged/edit');
    await expectUsable('Flags');
    const hiddenPx = `((field) => field.scrollWidth - field.clientWidth)(document.querySelector('#flags'))`;
    expect(await page.evaluate(`[document.querySelector('#flags').value, ${hiddenPx}]`)).toEqual([
      '18446744073709551615',
      0,
    ]);
  });

  test('each of two deletions in one minute can be undone', async () => {
    let round = 0;
    const folder = await eventually(async () => {
      const name = `tx${round++}/`;
      // The history merges entries only after an overwrite.
      await put(`${name}a`, 'first');
      for (const key of ['a', 'stale']) await put(name + key, 'old');
      await remove(name);
      for (const key of ['a', 'b']) await put(name + key, 'new');
      await remove(name);
      return (await call(`history?key=${name}`))[0].FirstTime && name;
    }, 'two deletions in one minute');
    await open(`timeline?key=${folder}`);
    await page.press('Review or undo');
    await expectUsable('2 to restore');
    await page.press('Undo');
    await shows('2 unchanged');
    expect(await stored(folder)).toEqual({ [`${folder}a`]: 'new', [`${folder}b`]: 'new' });
    await page.press('Earlier change');
    await shows('1 to restore, 1 left alone');
    await page.press('Undo');
    await shows('1 unchanged');
    expect((await stored(folder))[`${folder}stale`]).toBe('old');
    await page.press('All together');
    await shows('This is all that can be undone together');
  });

  test('an export has the current keys, and can be imported whatever its size and names', async () => {
    const large = 'x'.repeat(500_000);
    for (let n = 0; n < 26; n++) await put(`big/${n}`, large);
    await open('kv/big/?export');
    await expectUsable('Download 26 keys');
    await call('txn', [{ KV: { Verb: 'set', Key: 'big//odd', Value: btoa('late') } }]);
    await page.press('Download 26 keys');
    const path = join(cluster.folder, 'kv-dc1-big.json');
    await eventually(() => existsSync(path) && !existsSync(`${path}.crdownload`), 'the download');
    expect.soft(JSON.parse(readFileSync(path, 'utf8'))).toHaveLength(27);
    await remove('big/0');
    await call('txn', [{ KV: { Verb: 'delete', Key: 'big//odd' } }]);
    await page.press('Import');
    await page.choose('#file', path);
    await page.press('Preview');
    await expectUsable('only transactions');
    await page.press('Apply 2 changes');
    await shows('Applied 2 of 2');
    const after = await stored('big/');
    expect([after['big//odd'], after['big/0'] === large]).toEqual(['late', true]);
    await remove('big/');
  });

  test('a second import of a sheet keeps the checks that the first one added', async () => {
    const preview = async () => {
      await open('instances/import');
      await page.type('#cells', `Service;Host;Port\nsheet;127.0.0.1;${cluster.firstGateway.port}`);
      await page.press('Preview');
      await shows('Default service name');
    };
    await preview();
    await page.evaluate(`Object.assign(document.querySelector('[name=check]'), { value: 'tcp' })
      .dispatchEvent(new Event('change'))`);
    await page.press('Apply 1 change');
    await shows('Applied 1 of 1');
    await preview();
    await expectUsable('Apply 0 changes');
    await page.press('Cancel');
    await call(`agent/service/deregister/sheet-127.0.0.1-${cluster.firstGateway.port}`, '');
  });

  describe('during an election', () => {
    /** Kills the leader, presses the button at once, and waits for the text. */
    async function pressWithoutLeader(label: string, text: string): Promise<void> {
      const leader = await cluster.leader();
      await leader.crash();
      try {
        await page.press(label);
        await shows(text);
      } finally {
        leader.start();
        await cluster.waitForAgents();
      }
    }
    const keys = Object.fromEntries(Array.from({ length: 40 }, (_, n) => [`many/${n}`, `${n}`]));

    test('an instance is saved with all its checks', async () => {
      const checksAt = (port: number) =>
        ['live', 'ready'].map((Name) => ({ Name, HTTP: `http://127.0.0.1:${port}/${Name}` }));
      const { port } = cluster.firstGateway;
      const Checks = checksAt(port).map((check) => ({ ...check, Interval: '1h' }));
      await call('agent/service/register', { Name: 'web', Address: '127.0.0.1', Port: port, Checks });
      await open('instances/edit/web');
      const other = Number(new URL(cluster.agents[3].url).port);
      await page.type('[name=port]', `${other}`);
      await expectUsable('HTTP check “ready”');
      await pressWithoutLeader('Save', 'Saved web');
      const [{ Definition }] = await call('internal/proconsul/definitions?service-id=web');
      expect(Definition).toMatchObject({ Port: other, Checks: checksAt(other) });
    });

    test('a key is saved', async () => {
      await put('elected', 'before');
      await open('kv/elected/edit');
      await page.type('#value', 'after');
      await pressWithoutLeader('Save', 'Saved elected');
      expect(await stored('elected')).toEqual({ elected: 'after' });
    });

    test('an import completes', async () => {
      const path = join(cluster.folder, 'many.json');
      writeFileSync(
        path,
        JSON.stringify(Object.entries(keys).map(([key, value]) => ({ key, value: btoa(value) }))),
      );
      await open('kv/?import');
      await page.choose('#file', path);
      await page.press('Preview');
      await shows('40 to add');
      await pressWithoutLeader('Apply 40 changes', 'Applied 40 of 40');
      expect(await stored('many/')).toEqual(keys);
    });

    test('an undo completes', async () => {
      await remove('many/');
      await open('timeline?key=many/');
      await page.press('Review or undo');
      await shows('40 to restore');
      await pressWithoutLeader('Undo', '40 unchanged');
      expect(await stored('many/')).toEqual(keys);
    });
  });

  test('deregisters the instances of a dead agent', async () => {
    const client = cluster.agents[3];
    for (const Name of ['orphan', 'second'])
      await cluster.call(client, 'agent/service/register', { Name, Address: '127.0.0.1' });
    const names = async () => Object.keys(await call('catalog/services'));
    await expect.poll(names).toEqual(expect.arrayContaining(['orphan', 'second']));
    await client.crash();
    await eventually(
      async () =>
        (await call('health/node/client1')).some(
          ({ CheckID, Status }) => CheckID === 'serfHealth' && Status === 'critical',
        ),
      'the failure of the agent',
    );
    await open('instances/edit/orphan/client1');
    await expectUsable('Its agent client1 is down. It can only be deregistered.');
    await page.press('Deregister');
    await expectUsable('A dead agent that returns');
    await page.press('Deregister');
    await expect.poll(names).not.toContain('orphan');
    await page.click('[aria-label="Select second"]:enabled');
    await page.press('Deregister');
    await page.press('Deregister');
    await expect.poll(names).not.toContain('second');
  });

  test('an undo says that ACLs hide a part of the deletion', async () => {
    for (const key of ['team/a', 'team/secret/pw']) await put(key, '1');
    await remove('team/');
    const Rules = 'key_prefix "team/" { policy = "write" } key_prefix "team/secret/" { policy = "deny" }';
    await call('acl/policy', { Name: 'team', Rules });
    await signIn((await call('acl/token', { Policies: [{ Name: 'team' }] })).SecretID);
    await open('timeline?key=team/');
    await page.press('Review or undo');
    await shows('1 to restore');
    await expectUsable('Objects that the token cannot read are not listed');
  });
});
