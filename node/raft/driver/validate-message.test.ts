import { expect, test } from 'vitest';
import { asIndex, asTerm } from '../core/entry.ts';
import { NO_STAMP } from '../core/messages.ts';
import type { WireMessage } from '../transport/codec.ts';
import { validateMessage } from './validate-message.ts';

const heartbeat = (term: number): WireMessage => ({
  kind: 'heartbeat',
  term: asTerm(term),
  commitIndex: asIndex(0),
  stamp: NO_STAMP,
});

test.each<[role: 'leader' | 'follower', own: number, said: number, untruth: string | undefined]>([
  ['leader', 7, 7, 'a peer claims to lead term 7, which this server leads'],
  ['leader', 7, 8, undefined],
  ['leader', 7, 6, undefined],
  ['follower', 7, 7, undefined],
  ['follower', 7, Number.MAX_SAFE_INTEGER, 'term 9007199254740991 is too far ahead of 7'],
  // A new server accepts any term.
  ['follower', 0, 100_000_000, undefined],
])('a %s in term %i receives term %i: %s', (role, own, received, problem) => {
  expect(validateMessage({ role, term: asTerm(own) }, heartbeat(received))).toBe(problem);
});
