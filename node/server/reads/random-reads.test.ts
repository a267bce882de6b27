import { deflateRawSync } from 'node:zlib';
import { expect, test } from 'vitest';
import type { Clock } from '../../../shared/env.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { createAuthorizer } from '../../acl/authorizer.ts';
import { runToCompletion } from '../../lib/steps.ts';
import type { AclView } from '../../rpc/access.ts';
import { deleteKey, deleteTree, setKey } from '../../state/kv/kv.ts';
import { entriesUnder } from '../../state/kv/kv-queries.ts';
import { Store } from '../../state/store.ts';
import { kvHandlers } from '../endpoints/kv.ts';
import { ReadCache } from './read-cache.ts';

const STEPS = 400;
const PREFIXES = ['', 'a/', 'b/', 'a/1'];
const RULES = [{ resource: 'key', name: 'a/1', isPrefix: true, level: 'read' }] as const;
const VIEWS: readonly (AclView | undefined)[] = [
  undefined,
  { key: 'p', authorizer: createAuthorizer([{ name: 'p', rules: RULES }], 'deny') },
];
const QUERIES = PREFIXES.flatMap((prefix) => VIEWS.map((view) => ({ prefix, view })));

const LIST = kvHandlers.find(({ endpoint }) => endpoint.name === 'KVS.List');

/** The expected result of each query, evaluated synchronously on the current state. */
function expected(store: Store): { readonly index: number; readonly text: string }[] {
  return QUERIES.map(({ prefix, view }) => {
    const found = runToCompletion(entriesUnder(store.tables, prefix));
    const index = Math.max(1, store.lowestIndex, found.indexOf(store.tables));
    const value = found.value.all().filter(({ Key }) => view?.authorizer.allows('key', 'read', Key) ?? true);
    return { index, text: JSON.stringify(value) };
  });
}

const turn = () => new Promise<void>((resolve) => setImmediate(resolve));

test.each([1, 2, 4, 29])(
  'every result reflects one point in time since its request, seed %i',
  async (seed) => {
    const env = simulatedEnv(seed);
    const below = (limit: number) => Math.floor(env.random.next() * limit);
    let nowMs = 0;
    // Each clock read advances time by a millisecond, so nearly every query runs in time slices.
    const clock: Clock = {
      ...env.clock,
      nowMs: () => 0,
      monotonicMs: () => nowMs++,
      setTimer: () => ({ cancel() {} }),
    };
    const store = new Store();
    const queryCache = new ReadCache(store, { ...env, clock });
    let log = 10;
    const set = (key: string, value: string) =>
      store.change(++log, 0, (change) => setKey(change, { key, value, flags: 0 }));
    for (let i = 0; i < 400; i++) set(`${'ab'[i % 2]}/${i}`, '');
    const history = [expected(store)];
    const saved: Uint8Array[] = [];
    for await (const chunk of store.snapshot().chunks()) saved.push(deflateRawSync(chunk));
    const savedIndex = log;

    const change = () => {
      const kind = below(100);
      const key = `${'abc'[below(3)]}/${below(400)}`;
      if (kind < 80) set(key, String(below(3)));
      else if (kind < 97) store.change(++log, 0, (made) => deleteKey(made, key));
      else if (kind < 99) store.change(++log, 0, (made) => runToCompletion(deleteTree(made, 'a/2')));
      else {
        store.beginRestore('r');
        for (const [i, piece] of saved.entries()) runToCompletion(store.addRestorePiece('r', i, piece));
        runToCompletion(store.finishRestore('r', saved.length, savedIndex, ++log));
      }
      history.push(expected(store));
    };

    const waiting = new Set<{ readonly which: number; readonly minIndex: number }>();
    let checked = 0;
    const ask = async (which: number, minIndex: number) => {
      const { prefix, view } = QUERIES[which] ?? { prefix: '' };
      const from = history.length - 1;
      const options = { minIndex, waitMs: 1e12, needsLeader: false, signal: undefined };
      const wait = { which, minIndex };
      waiting.add(wait);
      const answer = await (minIndex === 0
        ? queryCache.current(LIST, { prefix }, view)
        : queryCache.block(LIST, { prefix }, options, view));
      waiting.delete(wait);
      const got = { index: answer.index, text: JSON.stringify(answer.found.value.all()) };
      const possible = history.slice(from).map((moment) => moment[which]);
      if (!possible.some((each) => each?.index === got.index && each.text === got.text))
        throw new Error(
          `${prefix} ${view?.key}: index ${got.index} of ${possible.map((each) => each?.index)}`,
        );
      expect(got.index).toBeGreaterThan(minIndex);
      checked++;
    };

    const asked: Promise<void>[] = [];
    for (let step = 0; step < STEPS; step++) {
      const which = below(QUERIES.length);
      // A client cannot know a change's index in the turn that makes the change.
      const index = history.at(-1)?.[which]?.index ?? 0;
      if (below(3) === 0) change();
      asked.push(ask(which, below(2) * Math.max(1, index - below(3))));
      for (let turns = below(8); turns > 0; turns--) await turn();
    }
    for (let i = 0; i < 3000; i++) await turn();
    // Every query that still waits has seen the last change.
    for (const { minIndex, which } of waiting)
      expect(minIndex).toBeGreaterThanOrEqual(history.at(-1)?.[which]?.index ?? 0);
    for (const prefix of PREFIXES) set(`${prefix}last`, 'x');
    history.push(expected(store));
    await Promise.all(asked);
    expect(checked).toBe(STEPS);
    expect(queryCache.waiting).toBe(0);
  },
);
