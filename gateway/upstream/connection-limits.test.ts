import { expect, test } from 'vitest';
import { SimulatedClock } from '../../shared/testing/simulated-env.ts';
import { textResponse } from '../http/message.ts';
import { withinProcessLimit } from './connection-limits.ts';
import { internalRead } from './request.ts';

test.each([
  [7, 60],
  [8, 25],
])(
  'a polled query with the index %i, on a result with the index 7, ends after %i s',
  async (index, seconds) => {
    const clock = new SimulatedClock();
    const respond = async () => ({ ...textResponse(200, '[]'), headers: ['X-Consul-Index', '7'] });
    let endedMs: number | undefined;
    void withinProcessLimit(
      respond,
      1,
      clock,
    )(internalRead(`/v1/kv/a?index=${index}&wait=60s`, [])).then(() => {
      endedMs = clock.monotonicMs();
    });
    for (let i = 0; i < 70; i++) await clock.advanceAsync(1000);
    expect(Math.round(endedMs / 1000)).toBe(seconds);
  },
);
