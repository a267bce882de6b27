/** Entries that a secondary datacenter stored before they were replicated. */

import { expect, onTestFinished, test } from 'vitest';
import { turns } from '../../../shared/testing/eventually.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { configEntryApply, configEntryList } from '../../rpc/endpoints.ts';
import { topic } from '../../state/topics.ts';
import { configEntryHomeOf } from '../home-routing.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { replicateConfigEntries } from './config-replication.ts';

const kind = 'service-defaults';
const DATACENTERS = { datacenter: 'dc2', primaryDatacenter: 'dc1' };
const put = (at, Name, Protocol) =>
  at.write(configEntryApply, { op: 'upsert', entry: { Kind: kind, Name, Protocol } });
const remove = (at, name) => at.write(configEntryApply, { op: 'delete', kind, name });
const content = (at) =>
  at
    .value(configEntryList, { kind, filter: '' })
    .map(({ Name, Protocol }) => `${Name}=${Protocol}`)
    .join(' ');
const homesAt = (at, ...names) =>
  names.map((name) => configEntryHomeOf(DATACENTERS, at.store.tables, { kind, name }));

function replicate(primary, secondary) {
  const stop = replicateConfigEntries({
    ...fakeLeaderContext({ ...DATACENTERS, env: secondary.env }),
    acl: DEFAULT_CONFIG.acl,
    tables: () => secondary.store.tables,
    propose: async (command) => secondary.apply(command),
    stateWatches: secondary.store.watches,
    read: async (endpoint, args, { minIndex }) => {
      if (primary.read(endpoint, args).index <= minIndex)
        await new Promise((resolve) => primary.store.watches.watch([topic.configEntries], resolve));
      const { index, value } = primary.read(endpoint, args);
      return { meta: { index }, value };
    },
  });
  onTestFinished(stop);
  return async (expected) => {
    for (let second = 0; second < 5; second++) {
      secondary.env.clock.advance(1000);
      await turns(2);
    }
    expect(content(secondary)).toBe(expected);
  };
}

test("own entries are kept and written locally, until they equal the primary's or are deleted", async () => {
  const [primary, secondary] = [new Harness(1), new Harness(2)];
  for (const name of ['differs', 'equal', 'only']) put(secondary, name, 'tcp');
  for (const [name, protocol] of Object.entries({ differs: 'http', equal: 'tcp', new: 'http' }))
    put(primary, name, protocol);
  expect(homesAt(secondary, 'new')).toEqual(['dc2']);

  secondary.raiseLevel();
  const reaches = replicate(primary, secondary);
  await reaches('differs=tcp equal=tcp new=http only=tcp');
  const restored = new Harness(3);
  await restored.store.restore(streamOf(await secondary.snapshot()));
  for (const at of [secondary, restored])
    expect(homesAt(at, 'DIFFERS', 'equal', 'new', 'only', 'none')).toEqual([
      'dc2',
      'dc1',
      'dc1',
      'dc2',
      'dc1',
    ]);

  remove(secondary, 'differs');
  await reaches('differs=http equal=tcp new=http only=tcp');
  remove(primary, 'equal');
  await reaches('differs=http new=http only=tcp');
});

test('copies that a snapshot has restored are updated without a change in the primary', async () => {
  const [primary, secondary] = [new Harness(1), new Harness(2)];
  put(primary, 'web', 'tcp');
  secondary.raiseLevel();
  const reaches = replicate(primary, secondary);
  await reaches('web=tcp');
  const snapshot = await secondary.snapshot();
  put(primary, 'web', 'http');
  await reaches('web=http');
  await secondary.store.restore(streamOf(snapshot));
  await reaches('web=http');
});
