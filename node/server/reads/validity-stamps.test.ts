/** @module-tag long */

import { expect, test } from 'vitest';
import { expectSync } from '../../../shared/testing/expect-sync.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { CacheValidity, CacheValidityView } from '../../cache/cache-validity.ts';
import {
  catalogDeregister,
  catalogListNodes,
  catalogListServices,
  catalogNodeServices,
  catalogRegister,
  catalogServiceNodes,
  coordinateListNodes,
  coordinateNode,
  coordinateUpdate,
  healthChecksInState,
  healthNodeChecks,
  healthServiceChecks,
  healthServiceNodes,
  kvApply,
  kvGet,
  kvList,
  kvListKeys,
  sessionCreate,
  sessionList,
  sessionNodeSessions,
} from '../../rpc/endpoints.ts';
import { wholeText } from '../../rpc/testing/read-body.ts';
import { tombstonesReaped } from '../leader/tombstone-reaper.ts';
import { Harness, readHandler } from '../testing/harness.ts';
import {
  check,
  deregistration,
  healthArgs,
  kvWrite,
  registration,
  service,
  serviceArgs,
  sessionArgs,
} from '../testing/samples.ts';
import type { CachedResult } from './cached-result.ts';
import { ReadCache } from './read-cache.ts';

const NAMES = ['a', 'b', 'c'];
const CHANGES = 200;
const META = { index: 1, knownLeader: true, lastContactMs: 0 };

const ALL = { nodeMeta: {}, filter: '', near: '' };
const READ_CASES: readonly [{ readonly name: string }, unknown][] = [
  [catalogListNodes, ALL],
  [catalogListNodes, { ...ALL, near: 'a' }],
  [catalogListServices, ALL],
  [catalogListServices, { ...ALL, nodeMeta: { k: 'a' } }],
  [healthChecksInState, { ...ALL, state: 'any' }],
  [healthChecksInState, { ...ALL, state: 'critical' }],
  [kvList, { prefix: '' }],
  [kvListKeys, { prefix: '', separator: '/' }],
  [sessionList, {}],
  [coordinateListNodes, {}],
  ...NAMES.flatMap(ofName),
];

function ofName(name: string): [{ readonly name: string }, unknown][] {
  return [
    [healthServiceNodes, healthArgs(name)],
    [healthServiceNodes, healthArgs(name, { passingOnly: true })],
    [healthServiceNodes, healthArgs(name, { near: 'a' })],
    [healthServiceNodes, healthArgs(name, { kind: 'connect' })],
    [catalogServiceNodes, serviceArgs(name)],
    [catalogServiceNodes, serviceArgs(name, { nodeMeta: { k: 'a' } })],
    [kvGet, { key: name }],
    [kvList, { prefix: name }],
    [kvList, { prefix: `${name}/x/y` }],
    [catalogNodeServices, { node: name, filter: '' }],
    [healthNodeChecks, { node: name, filter: '' }],
    [healthServiceChecks, { ...ALL, service: name }],
    [sessionNodeSessions, { node: name }],
    [coordinateNode, { node: name }],
  ];
}

test.each([
  ['the result and its index', false],
  ['its value', true],
])("a worker's cache entry stays valid exactly as long as %s", async (_, isValueAlone) => {
  const harness = new Harness();
  const { random } = simulatedEnv(3);
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random.next() * items.length)] as T;
  const cacheValidity = new CacheValidity(() => 0);
  cacheValidity.renewLease(() => 1000);
  const view = new CacheValidityView(cacheValidity.memory, () => 0);
  const queryCache = new ReadCache(harness.store, harness.env, undefined, cacheValidity);
  const fresh = () => new ReadCache(harness.store, harness.env);
  const shown = async (answer: CachedResult) => {
    if (isValueAlone) {
      const text = (await wholeText(answer.json(META, false).body)).toString();
      return { stamp: answer.valueStamp(), text };
    }
    const { body, meta, stamp } = await answer.leaderJson(false);
    return { stamp, text: `${meta.index} ${await wholeText(body)}` };
  };

  const change = () => {
    const node = pick(NAMES);
    const name = pick(NAMES);
    const status = pick(['passing', 'critical']);
    const changes = [
      () => harness.write(catalogRegister, registration(node, { Service: service(name, name) })),
      () =>
        harness.write(
          catalogRegister,
          registration(node, {
            Service: service(name, name),
            Check: check(name, status, { ServiceID: name }),
          }),
        ),
      () => harness.write(catalogRegister, registration(node, { Check: check('node', status) })),
      () => harness.write(catalogRegister, registration(node, { NodeMeta: { k: name } })),
      () =>
        harness.refusal(
          catalogDeregister,
          deregistration(node, pick([{}, { ServiceID: name }, { CheckID: name }])),
        ),
      () => harness.write(kvApply, kvWrite(pick(['set', 'delete']), name, status)),
      () => harness.write(kvApply, kvWrite(pick(['set', 'delete']), `${name}/x`, status)),
      () => harness.refusal(sessionCreate, sessionArgs(node)),
      () =>
        harness.write(coordinateUpdate, {
          node,
          coordinate: { Vec: Array(8).fill(random.next()), Error: 1, Adjustment: 0, Height: 0 },
        }),
      () => harness.apply(tombstonesReaped({ upToIndex: harness.index, nowMs: 0 })),
    ];
    pick(changes)();
  };

  const told = new Map<number, { readonly stands: () => boolean; readonly text: string }>();
  const shared = new Set<number>();
  const counts = { stood: 0, ended: 0 };
  for (let i = 0; i < CHANGES; i++) {
    change();
    for (const [which, [endpoint, args]] of READ_CASES.entries()) {
      const known = told.get(which);
      if (known?.stands()) {
        const now = await shown(expectSync(fresh().current(readHandler(endpoint), args)));
        if (now.text !== known.text) throw new Error(`${endpoint.name} ${JSON.stringify(args)} after ${i}`);
        counts.stood++;
        continue;
      }
      if (known !== undefined) counts.ended++;
      told.delete(which);
      const take = view.capture(isValueAlone);
      const { stamp, text } = await shown(expectSync(queryCache.current(readHandler(endpoint), args)));
      if (stamp === undefined) continue;
      told.set(which, { stands: take(stamp), text });
      shared.add(which);
    }
  }
  expect(shared.size).toBe(READ_CASES.length);
  expect(counts.stood).toBeGreaterThan(CHANGES);
  expect(counts.ended).toBeGreaterThan(CHANGES);
});
