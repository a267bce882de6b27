import { describe, expect, test } from 'vitest';
import { AGENT_DEFINITIONS_PATH, CATALOG_DEFINITIONS_PATH } from '../../shared/http/definition-paths.ts';
import { eventually, turns } from '../../shared/testing/eventually.ts';
import { InstanceForm } from './instance-editing/form.tsx';
import { ImportPage } from './instance-editing/import.tsx';
import { InstancePage } from './instance-editing/instance.tsx';
import { InstanceList } from './instance-editing/list.tsx';
import { Access } from './pages/access.tsx';
import { KeyValue } from './pages/kv.tsx';
import { responseOf, showPage } from './testing/show-page.tsx';

const WEB = { ID: 'web', Name: 'web', Address: '10.0.0.1', Port: 80 };
const INSTANCE = { Node: 'n', Source: 'floating', Version: 1, Status: '', Maintenance: '', Definition: WEB };
const ENTRY = { Key: 'a/b', Value: 'b25l', Flags: 0, ModifyIndex: 7, CreateIndex: 5, LockIndex: 0 };
const READS = {
  [CATALOG_DEFINITIONS_PATH]: [INSTANCE],
  [AGENT_DEFINITIONS_PATH]: {},
  '/v1/kv/a/b': [ENTRY],
  '/v1/txn': { Results: [{ KV: ENTRY }] },
};
const EFFECTS = {
  '/v1/undo/status': {},
  '/v1/internal/ui/locks': [],
  '/v1/kv-versions/a/': {},
  '/v1/kv-versions/a/b': {},
};
const KEY = <KeyValue parts={['a', 'b', 'edit']} />;

const submit = (page) => page.submit();
const confirming = (label) => async (page) => {
  await page.press(label);
  await respond(page, EFFECTS);
  await eventually(() => !page.find('dialog .danger').disabled);
  await page.confirm();
};
async function respond(page, reads) {
  for (const [path, json] of Object.entries(reads))
    if (page.watched(path).length > 0) await page.respond(path, json);
}
async function apply(page) {
  await page.submit();
  await eventually(() => {
    page.clock.advance(1);
    return page.text().includes('Apply 1 change');
  });
  await page.press('Apply 1 change');
}

const WRITES = {
  'the save of an instance': {
    view: <InstanceForm template={WEB} editing={INSTANCE} />,
    field: '[name=tags]',
  },
  'the save of a policy': { view: <Access parts={['policies', 'create']} />, field: '[name=Name]' },
  'the save of a key': { view: KEY, field: '#value' },
  'the creation of a key': { view: <KeyValue parts={['a', 'create']} />, field: '#name' },
  'the deletion of a key': { view: KEY, field: '#value', start: confirming('Delete key') },
  'the deletion of a folder': {
    view: KEY,
    field: '#value',
    start: (page) => page.show(<KeyValue parts={['a', '']} />).then(() => confirming('Delete folder')(page)),
  },
  'a deregistration': {
    view: <InstancePage id="web" />,
    field: '[name=tags]',
    start: confirming('Deregister'),
  },
  'the start of maintenance': {
    view: <InstancePage id="web" />,
    field: '#reason',
    open: (page) => page.press('Start maintenance'),
    start: (page) => page.confirm(),
  },
  'a bulk edit': {
    view: <InstanceList />,
    field: '[name=addTags]',
    open: async (page) =>
      page.find('[name=all]').checked || page.change('[name=all]').then(() => page.press('Edit')),
    start: apply,
  },
  'an import of instances': {
    view: <ImportPage />,
    field: '#cells',
    text: 'name;address;port\napi;10.0.0.2;80',
    start: apply,
  },
  'an import of keys': {
    view: <KeyValue parts={['a', '']} />,
    search: 'import',
    field: '[name=prefix]',
    text: 'a/',
    async start(page) {
      Object.defineProperty(page.find('#file'), 'files', {
        value: [new File(['[{"key":"b","value":""}]'], 'f')],
      });
      await page.change('#file');
      await apply(page);
    },
  },
};

/** Fills in a form and starts its write, which succeeds on `finish`. */
async function started({ view, search, field, text = 'first', open, start = submit }) {
  const page = await showPage(null, search);
  const { promise, resolve } = Promise.withResolvers();
  const isWrite = ({ method, path }) => ['PUT', 'DELETE'].includes(method) && path !== '/v1/txn';
  Object.defineProperty(page, 'nextResponse', {
    get: () => (isWrite(page.calls.at(-1)) ? promise : responseOf(READS[page.calls.at(-1).path] ?? [])),
  });
  const enter = async () => {
    await page.show(view);
    await respond(page, READS);
    await open?.(page);
  };
  await enter();
  await page.type(field, text);
  await start(page);
  await eventually(() => page.calls.some(isWrite), 'the write');
  const finish = () => {
    resolve(responseOf(true));
    return turns(1);
  };
  return { page, enter, finish };
}

describe.each(Object.entries(WRITES))('%s, which ends after the user has left and returned,', (_, write) => {
  test('discards the draft that it came from', async () => {
    const { page, enter, finish } = await started(write);
    await enter();
    await finish();
    expect(page.visit.drafts.size).toBe(0);
  });

  test('keeps newer input', async () => {
    const { page, enter, finish } = await started(write);
    await enter();
    await page.type(write.field, 'newer');
    await finish();
    expect([page.visit.drafts.size, page.find(write.field).value]).toEqual([1, 'newer']);
  });
});

test('an import stays on its page if the next sheet has been pasted', async () => {
  const { page, finish } = await started(WRITES['an import of instances']);
  await page.type('#cells', 'next');
  await finish();
  expect(page.journal).toEqual(['Applied 1 of 1 change']);
});
