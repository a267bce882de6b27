import { expect, test, vi } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { textResponse } from '../http/message.ts';
import { refusalAfter } from './refused-upload.ts';
import { UpstreamError } from './transport.ts';

test.each([
  [0, 0],
  [1, 0],
  [2, 1],
])(
  'a broken upload of %i bytes has %i probes, because a probe must not be a whole request',
  async (length, probes) => {
    const send = vi.fn(async () => textResponse(200, 'true'));
    const error = new UpstreamError('broken', 'reset');
    const upstream = { clock: realEnv.clock, transport: { send } };
    await expect(
      refusalAfter(error, upstream, 'http://a', { body: { kind: 'stream', length } }),
    ).rejects.toBe(error);
    expect(send).toHaveBeenCalledTimes(probes);
  },
);
