import { deflateRawSync } from 'node:zlib';
import { beforeEach, expect, test } from 'vitest';
import { upgradeRequired } from '../../rpc/call-level.ts';
import {
  catalogRegister,
  floatingAssign,
  floatingDeregister,
  floatingOnNode,
  floatingRegister,
} from '../../rpc/endpoints.ts';
import { Harness, readHandler } from '../../server/testing/harness.ts';
import { floatingPart, registration, service } from '../../server/testing/samples.ts';
import { beginRestore, finishRestore, restorePiece } from '../../server/writes/restore-commands.ts';
import { MAX_AGE_MS, MIN_PLACEMENTS, PlacementReader } from './placement-reader.ts';

let harness: Harness;
let reader: PlacementReader;
let transfers: string[];
let isOld: boolean;
let clock: Harness['env']['clock'];

function cluster(prefix = 's', count = MIN_PLACEMENTS + 10) {
  const created = new Harness();
  for (const node of ['n1', 'n2']) created.write(catalogRegister, registration(node));
  for (let n = 0; n < count; n++) register(`${prefix}${n}`, 'n1', created);
  return created;
}

function register(id: string, node = 'n1', on = harness) {
  const parts = [floatingPart(service(id, 'web'), [])];
  return on.write(floatingRegister, { node: registration(node), parts, replaceChecks: true });
}

const deregister = (id: string) => harness.write(floatingDeregister, { id, generation: 0, release: false });

/** Compares the reader's list with the servers'. @returns what it transferred */
async function read() {
  transfers = [];
  const { value } = await reader.read('n1', { datacenter: '', token: '' });
  const sorted = (places) => places.map((place) => JSON.stringify(place)).sort();
  expect(sorted(value)).toEqual(sorted(harness.value(floatingOnNode, { node: 'n1' })));
  return transfers.join();
}

beforeEach(async () => {
  harness = cluster();
  isOld = false;
  clock = harness.env.clock;
  const backend = {
    async read(endpoint, args) {
      if (isOld && endpoint.level > 4) {
        transfers.push('refused');
        throw upgradeRequired(endpoint.name, endpoint.level, []);
      }
      const block = { minIndex: 0, waitMs: 0, needsLeader: false };
      const reply = await (await harness.readCache.block(readHandler(endpoint), args, block)).leaderRead();
      transfers.push(reply.value.changed === undefined ? 'all' : `${reply.value.changed.length} changes`);
      return reply;
    },
  };
  reader = new PlacementReader(backend, clock);
  expect(await read()).toBe('all');
});

test('transfers only new, changed and arriving placements', async () => {
  expect(await read()).toBe('0 changes');
  const { generation } = register('away', 'n2');
  register('new');
  register('s3');
  expect(await read()).toBe('2 changes');
  harness.write(floatingAssign, { moves: [{ id: 'away', node: 'n1', generation }] });
  expect(await read()).toBe('1 changes');
});

test('notices a removal, also beside an addition', async () => {
  deregister('s1');
  expect(await read()).toBe('0 changes,all');
  register('s2', 'n2');
  register('new');
  expect(await read()).toBe('1 changes,all');
});

test('notices a server that has not applied the last change', async () => {
  register('s3');
  await read();
  harness = cluster();
  expect(await read()).toBe('0 changes,all');
});

test('notices a restore of other services with the same generations', async () => {
  const other = cluster('other');
  harness.apply(beginRestore({ id: 'r' }));
  harness.apply(restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(await other.snapshot()) }));
  harness.apply(finishRestore({ id: 'r', pieces: 1, snapshotIndex: other.index }));
  expect(await read()).toMatch(/^\d+ changes,all$/);
});

test('reads a short or old list in full', async () => {
  clock.advance(MAX_AGE_MS);
  expect([await read(), await read()]).toEqual(['all', '0 changes']);
  harness = cluster('s', MIN_PLACEMENTS - 1);
  await read();
  expect(await read()).toBe('all');
});

test('asks servers of an earlier release again after a minute', async () => {
  isOld = true;
  expect([await read(), await read()]).toEqual(['refused,all', 'all']);
  isOld = false;
  clock.advance(MAX_AGE_MS);
  expect([await read(), await read()]).toEqual(['all', '0 changes']);
});
