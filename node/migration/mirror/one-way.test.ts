import { expect, test } from 'vitest';
import { Ledger } from '../ledger.ts';
import { EMPTY_CONTENTS } from '../sources/sources.ts';
import { planOneWay } from './one-way.ts';

const RUN = { agents: false, overwrite: false, ledger: new Ledger() };
const holding = (value) => ({
  ...EMPTY_CONTENTS,
  keys: value ? [{ Key: 'k', Flags: 0, Value: btoa(value) }] : [],
});

test.each([
  ['an applied write', 'b', 'b', 1],
  ['a lost write', 'b', 'a', 1],
  ['an applied deletion', undefined, undefined, 1],
  ["a client's write", 'b', 'own', 0],
])('the source changes again after a missing response, and the target has %s', (_, sent, found, writes) => {
  const before = planOneWay(RUN, holding('a'), holding('a')).old;
  const { changes } = planOneWay(RUN, holding(sent), holding('a'), before);
  expect(planOneWay(RUN, holding('c'), holding(found), before, changes).changes).toHaveLength(writes);
});
