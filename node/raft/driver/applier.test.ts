import { expect, it } from 'vitest';
import type { Steps } from '../../lib/steps.ts';
import type { RaftCore } from '../core/core.ts';
import { asIndex, asTerm } from '../core/entry.ts';
import { RaftLog } from '../core/log.ts';
import type { StateMachine } from '../types.ts';
import { Applier } from './applier.ts';
import { Requests } from './requests.ts';

it('yields after its time slice, even in the middle of an entry', () => {
  const log = new RaftLog();
  const lengthsMs = [2, 2, 2, 13, 1];
  for (const [i, ms] of lengthsMs.entries())
    log.append({ kind: 'command', index: asIndex(i + 1), term: asTerm(1), data: Uint8Array.of(ms) });
  const core = { applicableIndex: asIndex(lengthsMs.length), state: { log } } as unknown as RaftCore;
  let nowMs = 0;
  const apply = ([ms = 0]: Uint8Array): unknown => {
    const steps = function* (): Steps<true> {
      for (let i = 0; i < ms; i++) {
        nowMs++;
        yield;
      }
      return true;
    };
    if (ms > 2) return steps();
    nowMs += ms;
    return true;
  };
  const applier = new Applier(
    { apply } as unknown as StateMachine,
    new Requests().pending,
    { monotonicMs: () => nowMs },
    asIndex(0),
  );
  const runs: (readonly [applied: number, tookMs: number])[] = [];
  for (let isMore = true; isMore;) {
    const startMs = nowMs;
    isMore = applier.run(core);
    runs.push([applier.appliedIndex, nowMs - startMs]);
  }
  expect(runs).toEqual([
    [3, 6],
    [3, 5],
    [3, 5],
    [5, 4],
  ]);
});

it('never passes an entry that fails in a later time slice, and names its index', () => {
  const log = new RaftLog();
  log.append({ kind: 'command', index: asIndex(1), term: asTerm(1), data: Uint8Array.of(1) });
  const core = { applicableIndex: 1, state: { log } };
  let nowMs = 0;
  function* apply(): Steps<void> {
    nowMs += 10;
    yield;
    throw new Error('broken');
  }
  const applier = new Applier(
    { apply },
    new Requests().pending,
    { monotonicMs: () => nowMs },
    0,
    '/my data/raft',
  );
  applier.run(core);
  for (let attempt = 0; attempt < 2; attempt++)
    expect(() => applier.run(core)).toThrow(/entry 1: broken.* -data-dir='\/my data' -drop-from=1$/);
  expect(applier.appliedIndex).toBe(0);
});
