import { describe, expect, test } from 'vitest';
import { AGENT_DEFINITIONS_PATH, CATALOG_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { BackgroundWrites } from '../components/jobs.tsx';
import { Changes } from '../history/changes.tsx';
import { NodePage } from '../pages/node.tsx';
import { responseOf, showPage } from '../testing/show-page.tsx';
import { InstanceForm } from './form.tsx';
import { ImportPage } from './import.tsx';
import { InstancePage } from './instance.tsx';
import { InstanceList } from './list.tsx';
import { scrapeConfig } from './scrape-config.tsx';

const WEB = {
  ID: 'web',
  Name: 'web',
  Address: '10.0.0.1',
  Port: 80,
  Weights: { Passing: 10, Warning: 5 },
  Checks: [
    { Name: 'live', HTTP: 'http://10.0.0.1:80/live', Interval: 2e9 },
    { Name: 'ready', HTTP: 'http://10.0.0.1:80/ready', Interval: 2e9 },
    { TCP: '10.0.0.1:80', Interval: 60e9 },
    { GRPC: '10.0.0.1:80/web', Interval: 60e9 },
  ],
};
const instanceOf = (Definition, more = {}) => ({
  Node: 'n',
  Source: 'floating',
  Version: 1,
  Status: '',
  Maintenance: '',
  Definition,
  ...more,
});
const targets = ({ Checks }) => Checks.map(({ HTTP, TCP, GRPC }) => HTTP ?? TCP ?? GRPC);

/** Shows a page in front of a registry with these instances. */
async function show(view, instances) {
  const page = await showPage(view);
  Object.defineProperty(page, 'nextResponse', {
    get() {
      const { path, query } = page.calls.at(-1);
      const id = query?.['service-id'];
      return responseOf(
        path === CATALOG_DEFINITIONS_PATH
          ? instances.filter(({ Definition }) => !id || Definition.ID === id)
          : [],
      );
    },
  });
  const load = async () => {
    if (page.watched(CATALOG_DEFINITIONS_PATH).length === 0) return;
    await page.respond(CATALOG_DEFINITIONS_PATH, instances);
    await page.respond(AGENT_DEFINITIONS_PATH, {});
  };
  await load();
  const inputs = () => [...page.find('form').querySelectorAll('input')];
  return Object.assign(page, {
    load,
    shows: (text) => eventually(() => page.text().includes(text), text),
    /** Types into the first field that has this value. */
    replace: (value, text) => page.type(`#${inputs().find((input) => input.value === value).id}`, text),
    async written() {
      const { body } = await eventually(() => page.calls.find(({ method }) => method === 'PUT'), 'a write');
      return JSON.parse(Buffer.from(body).toString());
    },
  });
}
const edit = (Definition, instances = [instanceOf(Definition)]) =>
  show(<InstanceForm template={Definition} editing={instanceOf(Definition)} />, instances);
const saved = async (page) => {
  await page.submit();
  return page.written();
};

describe('the form', () => {
  test('removes only the check that was emptied', async () => {
    const page = await edit(WEB);
    await page.replace('http://10.0.0.1:80/live', '');
    expect(targets(await saved(page))).toEqual(targets(WEB).slice(1));
  });

  test('changes one interval and one weight', async () => {
    const page = await edit(WEB);
    await page.replace('2s', '5s');
    await page.type('[name=weight]', '2');
    expect.soft(page.text()).toContain('more traffic with a warning');
    const { Checks, Weights } = await saved(page);
    expect([Checks.map(({ Interval }) => Interval / 1e9), Weights]).toEqual([
      [5, 2, 60, 60],
      { Passing: 2, Warning: 5 },
    ]);
  });

  test.each([
    ['an edit', () => edit(WEB)],
    ['a clone', () => show(<InstanceForm template={WEB} />, [instanceOf(WEB)])],
  ])('moves every check in %s', async (_, open) => {
    const page = await open();
    await page.type('[name=port]', '81');
    expect(targets(await saved(page))).toEqual(targets(WEB).map((target) => target.replace(':80', ':81')));
  });

  test('shows both sides of a conflict, and merges tags one by one', async () => {
    const page = await edit({ ...WEB, Tags: ['old', 'kept'] }, [
      instanceOf({ ...WEB, Tags: ['old', 'kept', 'theirs'] }),
    ]);
    await page.type('[name=tags]', 'kept, mine');
    await page.submit();
    await page.shows('Merge changes');
    expect.soft(page.text()).toMatch(/Their changes .*"theirs".* Your changes .*"mine"/);
    await page.press('Merge changes');
    expect((await saved(page)).Tags).toEqual(['kept', 'theirs', 'mine']);
  });

  test('does not conflict with its own save, whose response was lost', async () => {
    const page = await edit(WEB, [instanceOf({ ...WEB, Tags: ['mine'] })]);
    await page.type('[name=tags]', 'mine');
    await page.submit();
    await expect.poll(() => page.journal).toContain('Saved web');
  });

  test.each([
    ['name', 'api.v2', 'DNS will not find "api.v2"'],
    ['address', '', "resolves to its agent's"],
    ['port', '81', 'check "local" stays at the former address or port'],
  ])('warns about the %s %j', async (name, value, warning) => {
    const page = await edit({ ...WEB, Checks: [{ Name: 'local', TCP: 'localhost:80', Interval: 1e9 }] });
    await page.type(`[name=${name}]`, value);
    expect(page.text()).toContain(warning);
  });

  test('accepts no input that a waiting save would discard', async () => {
    const page = await showPage(<InstanceForm template={WEB} editing={instanceOf(WEB)} />);
    page.nextResponse = new Promise(() => {});
    await page.submit();
    const inputs = [...page.find('form').querySelectorAll('input, textarea, fieldset button')];
    expect(inputs.filter((each) => !each.readOnly && !each.closest('[inert]')).length).toBe(0);
  });

  test('refuses an interval without a check', async () => {
    const page = await edit({ ...WEB, Checks: [] });
    await page.type('[name$=interval]', '5s');
    await page.submit();
    expect(page.text()).toContain('needs a target');
  });

  test('keeps the line breaks of a Meta value', async () => {
    const page = await edit({ ...WEB, Meta: { note: 'a\r\nb' } });
    const field = '[aria-label="Value of note"]';
    await page.type(field, `${page.find(field).value}!`);
    expect((await saved(page)).Meta).toEqual({ note: 'a\r\nb!' });
  });

  test('keeps its input during navigation, until it is undone', async () => {
    const page = await edit(WEB);
    await page.type('[name=tags]', 'mine');
    await page.show(<InstanceForm template={WEB} editing={instanceOf(WEB)} />);
    expect(page.find('[name=tags]').value).toBe('mine');
    await page.type('[name=tags]', '');
    expect(page.visit.drafts.size).toBe(0);
  });
});

describe('the list', () => {
  test('a bulk edit survives navigation, and moves every check', async () => {
    const page = await show(<InstanceList />, [instanceOf(WEB)]);
    await page.change('[name=all]');
    await page.press('Edit');
    await page.type('[name=port]', '81');
    await page.show(<InstanceList />);
    await page.load();
    expect(page.find('[name=port]').value).toBe('81');
    await eventually(() => {
      page.clock.advance(1);
      return page.text().includes('Apply 1 change');
    });
    await page.press('Apply 1 change');
    expect(targets(await page.written()).join()).not.toContain(':80');
    await expect.poll(() => page.visit.drafts.size).toBe(0);
  });

  test.each(['prod', 'a "b" c'])('a click on the tag %s selects no other tag', async (tag) => {
    const tags = [tag, `pre${tag}`, tag.toUpperCase()];
    const page = await show(
      <InstanceList />,
      tags.map((each, n) => instanceOf({ ID: `w${n}`, Name: 'w', Tags: [each] })),
    );
    await page.press(tag);
    expect(page.attributes('tbody [type=checkbox]', 'aria-label')).toEqual(['Select w0']);
  });

  test('the reason for maintenance outlasts a selection that shrinks', async () => {
    const all = ['a', 'b', 'c'].map((ID) => instanceOf({ ID, Name: 'w' }));
    const page = await show(<InstanceList />, all);
    await page.change('[name=all]');
    await page.press('Start maintenance');
    await page.type('#reason', 'disk');
    await page.respond(CATALOG_DEFINITIONS_PATH, all.slice(1));
    await page.confirm();
    expect(page.calls).toEqual([]);
    await page.press('Start maintenance');
    expect(page.find('#reason').value).toBe('disk');
    await page.confirm();
    await expect.poll(() => page.visit.hasUnsavedWork).toBe(false);
  });

  test('the question before a deregistration follows a selection that shrinks, but not one that grows', async () => {
    const all = ['a', 'b', 'c'].map((ID) => instanceOf({ ID, Name: 'w' }));
    const page = await show(<InstanceList />, all);
    await page.change('[name=all]');
    await page.respond(CATALOG_DEFINITIONS_PATH, all.slice(0, 2));
    await page.press('Deregister');
    await page.shows('This removes a, b.');
    await page.respond(CATALOG_DEFINITIONS_PATH, all.slice(1));
    expect(page.text()).toContain('Deregister 1 instance? This removes b. This has changed');
  });
});

describe('the page of an instance', () => {
  test('states its health', async () => {
    const failing = instanceOf(WEB, { State: 'critical', FailingOutput: 'disk full' });
    expect((await show(<InstancePage id="web" />, [failing])).text()).toContain('critical disk full');
  });

  test('keeps a deregistered instance on screen, but none that the token may no longer read', async () => {
    const page = await show(<InstancePage id="web" />, [instanceOf(WEB)]);
    await page.respond(CATALOG_DEFINITIONS_PATH, []);
    expect(page.text()).toMatch(/no longer registered.*10\.0\.0\.1/);
    await page.load();
    await page.changePermissions();
    await page.respond(CATALOG_DEFINITIONS_PATH, []);
    expect(page.text()).toBe('web No such instance It is not registered, or the token cannot read it.');
  });

  test.each([
    ['1d', '86400000ms'],
    ['1.5h', '5400000ms'],
    ['30min', '1800000ms'],
    ['1h 30m', '5400000ms'],
    ['2h ', '7200000ms'],
  ])('starts maintenance for %j', async (text, sent) => {
    const page = await show(<InstancePage id="web" />, [instanceOf(WEB)]);
    await page.press('Start maintenance');
    await page.type('#reason', ' ');
    expect(page.button('Start').disabled).toBe(true);
    await page.type('#reason', 'disk');
    await page.type('#for', '2 months');
    expect(page.button('Start').disabled).toBe(true);
    await page.type('#for', text);
    await page.confirm();
    await expect.poll(() => page.calls.at(-1)?.query.for).toBe(sent);
  });

  test('keeps the reason for maintenance until it is written', async () => {
    const page = await show(<InstancePage id="web" />, [instanceOf(WEB)]);
    await page.press('Start maintenance');
    await page.type('#reason', 'disk');
    await page.show(<InstancePage id="web" />);
    await page.load();
    await page.press('Start maintenance');
    expect(page.find('#reason').value).toBe('disk');
    await page.confirm();
    await expect.poll(() => page.visit.hasUnsavedWork).toBe(false);
  });

  test('shows the end of maintenance in local time', async () => {
    const entry = {
      Index: 1,
      Time: '2040-01-01T00:00:00Z',
      Kind: 'health',
      Action: 'created',
      Node: 'n',
      CheckID: '_node_maintenance',
      To: 'critical',
      Detail: 'Until 2040-01-05T11:54:30Z: move',
    };
    const text = (await showPage(<Changes caption="" items={[entry]} />)).text();
    expect(text).toMatch(/Until .*2040.*:30: move/);
  });
});

describe('the import', () => {
  const preview = async (page, cells) => {
    await page.type('#cells', cells);
    await page.submit();
    await page.shows('Default service name');
  };

  test('of the same sheet again changes nothing, although its checks were chosen in the preview', async () => {
    const SHEET = 'Service;Host;Port\nweb;10.0.0.1;80';
    const first = await show(<ImportPage />, []);
    await preview(first, SHEET);
    await first.change('[name=check]', 'http');
    await first.press('Apply 1 change');
    const Checks = [{ HTTP: 'http://10.0.0.1:80/', Interval: 10e9 }];
    const { Check: _, ...written } = await first.written();
    const page = await show(<ImportPage />, [instanceOf({ ...written, Checks })]);
    await preview(page, SHEET);
    expect(page.text()).toContain('Apply 0 changes');
  });

  test('names a host that is registered under another ID, and does not add it', async () => {
    const page = await show(<ImportPage />, [instanceOf({ ...WEB, ID: 'shop-a0' })]);
    await preview(page, 'Service,IP,Port\nweb,10.0.0.1,80');
    expect(page.text()).toMatch(/Apply 0 changes.*shop-a0|shop-a0.*Apply 0 changes/);
  });

  test('of the same sheet again keeps the tags that were mapped in the preview', async () => {
    const SHEET = 'Service;Host;Port;Rolle\nweb;10.0.0.1;80;db';
    const first = await show(<ImportPage />, []);
    await preview(first, SHEET);
    await first.change('[name=column-4]', 'tags');
    await first.press('Apply 1 change');
    const page = await show(<ImportPage />, [instanceOf(await first.written())]);
    await preview(page, SHEET);
    await page.press('Apply 1 change');
    expect((await page.written()).Tags).toEqual(['db']);
  });

  test('keeps and moves the checks of a sheet without check columns', async () => {
    const page = await show(<ImportPage />, [instanceOf(WEB)]);
    await preview(page, 'name;id;address;port\nweb;web;10.0.0.1;81');
    expect.soft(page.text()).not.toMatch(/interval: /);
    await page.press('Apply 1 change');
    expect(targets(await page.written())).toEqual(targets(WEB).map((each) => each.replace(':80', ':81')));
  });

  test('removes checks only for an empty cell, and warns of it', async () => {
    const page = await show(<ImportPage />, [instanceOf(WEB)]);
    await preview(page, 'name;id;address;port;check.tcp\nweb;web;10.0.0.1;80;');
    await page.shows('health checks will be removed from web');
    await page.press('Apply 1 change');
    expect(targets(await page.written())).toEqual([
      'http://10.0.0.1:80/live',
      'http://10.0.0.1:80/ready',
      '10.0.0.1:80/web',
    ]);
  });

  test("withdraws its preview when the token's permissions change", async () => {
    const page = await show(<ImportPage />, [instanceOf(WEB)]);
    await preview(page, 'name;id;address;port\nweb;web;10.0.0.2;80');
    expect(page.text()).toContain('10.0.0.1');
    await page.changePermissions();
    expect(page.text()).not.toContain('10.0.0.1');
  });

  test('warns about a name with a dot', async () => {
    const page = await show(<ImportPage />, []);
    await preview(page, 'name;id;address;port\napi.v2;api;10.0.0.2;80');
    expect(page.text()).toContain('DNS will not find "api.v2"');
  });

  test('moves the checks that have no column', async () => {
    const page = await show(<ImportPage />, [instanceOf(WEB)]);
    await preview(
      page,
      'name;id;address;port;check.http;check.tcp\nweb;web;10.0.0.1;81;http://10.0.0.1:81/live;10.0.0.1:81',
    );
    await page.press('Apply 1 change');
    expect(targets(await page.written()).join()).not.toContain(':80');
  });

  test('trims the default service name', async () => {
    const page = await show(<ImportPage />, []);
    await preview(page, 'address;port\n10.0.0.1;80');
    await page.type('[name=service]', 'node-exporter ');
    await page.press('Apply 1 change');
    expect((await page.written()).Name).toBe('node-exporter');
  });

  test('keeps mappings and excluded rows after a correction and navigation, but not for other columns', async () => {
    const page = await show(<ImportPage />, []);
    await preview(page, 'name;address;Listens\na;10.0.0.1;8o\nb;10.0.0.2;80');
    await page.change('[name=column-3]', 'port');
    await page.change('[aria-label="Import row 3"]');
    await page.show(<ImportPage />);
    await preview(page, 'name;address;Listens\nnew;10.0.0.3;80\na;10.0.0.1;80\nb;10.0.0.2;80');
    expect(page.text()).toMatch(/2 to add.* a at 10.0.0.1 port 80 .*row 4: as requested/);
    await preview(page, 'name;address;Rack\na;10.0.0.1;80');
    expect(page.text()).toContain('a at 10.0.0.1, rack=80');
  });
});

test('the progress of a bulk write has one number format', async () => {
  const page = await showPage(<BackgroundWrites />);
  const job = { isRunning: true, isBackground: true, written: 5055, total: 5055, failures: [] };
  page.visit.report({ ...job, controller: new AbortController() });
  await expect.poll(page.text).toContain('Applied 5,055 of 5,055 changes');
});

test('a Meta key does not overwrite the label service', () => {
  const config = scrapeConfig(new URL('http://h'), 'dc1', false, () => '');
  expect(config).toMatch(
    /exported_service\n.*metadata_\(job\|service\)\n +action: labeldrop\n.*\n +action: labelmap/,
  );
});

test('the UI of an agent offers no action for the node of another agent', async () => {
  const page = await showPage(<NodePage parts={['other']} />);
  await page.respond('/v1/internal/ui/node/other', {
    Node: 'other',
    Checks: [{ CheckID: 'serfHealth', Status: 'passing' }],
  });
  await page.respond('/v1/catalog/datacenters', ['dc1']);
  await page.respond('/v1/agent/version', {});
  await page.respond('/v1/agent/self', { Config: { NodeName: 'own' } });
  expect(page.text()).toContain('run proconsul maint on the node');
  await page.respond('/v1/agent/self', { Config: { NodeName: 'other' } });
  expect(page.text()).toContain('Start maintenance');
});
