import { expect, test } from 'vitest';
import { Replay } from './replay.ts';

const entry = (index, term) => ({ kind: 'entries', entries: [{ index, term }] });
const vote = (term) => ({ kind: 'hard-state', hardState: { term, vote: 'n1' } });

test.each([
  ['term goes back from 3 to 2', vote(3), vote(2)],
  ['term goes back at entry 6', entry(5, 3), entry(6, 2)],
  ['entry 7 follows entry 5', entry(5, 3), entry(7, 3)],
  ['entry 5 replaces part of the snapshot', { kind: 'reset', index: 5, term: 3 }, entry(5, 3)],
])('intact records in an impossible order are refused: %s', (message, first, second) => {
  const replay = new Replay();
  replay.add(first);
  expect(() => replay.add(second)).toThrow(message);
});
