import { deflateRawSync } from 'node:zlib';
import { beforeEach, expect, test } from 'vitest';
import {
  catalogRegister,
  floatingAssign,
  floatingDeregister,
  floatingOnNode,
  floatingRegister,
} from '../../rpc/endpoints.ts';
import { beginRestore, finishRestore, restorePiece } from '../../server/commands/restore-commands.ts';
import { Harness, readHandler } from '../../server/testing/harness.ts';
import { floatingPart, registration, service } from '../../server/testing/samples.ts';
import { MIN_PLACEMENTS } from '../local/local-state.ts';
import { MAX_AGE_MS, PlacementReader } from './placement-reader.ts';

let harness: Harness;
let reader: PlacementReader;
let held: Map<string, { id: string; generation: number }>;
let transfers: string[];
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

/** Applies listings until one is accepted, and compares the result with the servers' list. @returns what was transferred */
async function read() {
  transfers = [];
  const list = async () => {
    const { value, meta } = await reader.read('n1', { datacenter: '', token: '' });
    return reader.accept(value, meta.index) ? value : undefined;
  };
  const { places, totals } = (await list()) ?? (await list());
  if (totals === undefined) held.clear();
  for (const place of places) held.set(place.id, place);
  const sorted = (places) => places.map((place) => JSON.stringify(place)).sort();
  expect(sorted([...held.values()])).toEqual(sorted(harness.value(floatingOnNode, { node: 'n1' })));
  return transfers.join();
}

beforeEach(async () => {
  harness = cluster();
  clock = harness.env.clock;
  const backend = {
    async read(endpoint, args) {
      const block = { minIndex: 0, waitMs: 0, needsLeader: false };
      const reply = await (await harness.readCache.block(readHandler(endpoint), args, block)).leaderRead();
      transfers.push(reply.value.changed === undefined ? 'all' : `${reply.value.changed.length} changes`);
      return reply;
    },
  };
  held = new Map();
  reader = new PlacementReader(backend, clock, {
    placement: (id) => held.get(id),
    get placementTotals() {
      return {
        count: held.size,
        generationSum: held.values().reduce((sum, each) => sum + each.generation, 0),
      };
    },
  });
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

test('notices a change that the agent has not applied, but needs no list after its own removal', async () => {
  deregister('s1');
  held.delete('s1');
  expect(await read()).toBe('0 changes');
  held.delete('s2');
  expect(await read()).toBe('0 changes,all');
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

test('repeats a listing that the agent has discarded', async () => {
  const discard = () => reader.read('n1', { datacenter: '', token: '' });
  register('new');
  await discard();
  expect(await read()).toBe('1 changes');
  clock.advance(MAX_AGE_MS);
  await discard();
  expect(await read()).toBe('all');
});

test('brings a complete list up to date, unless a placement was removed', async () => {
  reader.invalidate();
  const complete = await reader.read('n1', {});
  register('new');
  register('s3');
  const { meta, value } = await reader.catchUp('n1', complete, {});
  const current = harness.read(floatingOnNode, { node: 'n1' });
  expect([meta.index, new Set(value.places)]).toEqual([current.index, new Set(current.value)]);
  deregister('s1');
  expect(await reader.catchUp('n1', complete, {})).toBe(complete);
});
