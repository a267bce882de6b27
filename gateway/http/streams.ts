/** Observes the end of a streamed body. */

import type { Cancellation } from '../../shared/async/cancellation.ts';

/**
 * Returns the same bytes, and calls `onEnd` once when the source has closed, failed or been cancelled.
 *
 * @param abort cancels the source even if nothing reads the result
 */
export function onStreamEnd(
  source: ReadableStream<Uint8Array>,
  onEnd: () => void,
  abort?: Cancellation,
): ReadableStream<Uint8Array> {
  const reader = source.getReader();
  reader.closed.then(onEnd, onEnd);
  // Cancelling rejects only if the source has already failed.
  abort?.add(() => void reader.cancel().catch(() => undefined));
  return new ReadableStream<Uint8Array>(
    {
      pull: async (sink) => {
        const { done, value } = await reader.read();
        if (done) sink.close();
        else sink.enqueue(value);
      },
      cancel: (reason) => reader.cancel(reason),
    },
    { highWaterMark: 0 },
  );
}
