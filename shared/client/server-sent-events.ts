/** Reads a stream of server-sent events. */

import { createParser } from 'eventsource-parser';

export interface ServerSentEvent {
  readonly event: string;
  readonly data: string;
  /** The most recent event ID, or '' if there has been none. */
  readonly lastId: string;
}

/** Maximum event length in characters. */
const MAX_EVENT = 256 * 1024 * 1024;

/**
 * @param onBytes called for every received chunk, including comments
 * @throws the stream's error, or RangeError if an event exceeds the maximum length
 */
export async function* readEvents(
  body: ReadableStream<Uint8Array>,
  onBytes: () => void,
): AsyncGenerator<ServerSentEvent, void, void> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  const events: ServerSentEvent[] = [];
  let lastId = '';
  const parser = createParser({
    maxBufferSize: MAX_EVENT,
    onId(id) {
      lastId = id;
    },
    onEvent: ({ event = 'message', data }) => events.push({ event, data, lastId }),
    onError({ type }) {
      if (type === 'max-buffer-size-exceeded') throw new RangeError('an event is too long');
    },
  });
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      onBytes();
      parser.feed(decoder.decode(value, { stream: true }));
      yield* events.splice(0);
    }
  } finally {
    reader.cancel().catch(() => undefined);
  }
}
