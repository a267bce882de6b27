/**
 * A parser for server-sent events (HTML Living Standard §9.2.6). Supports only LF line endings, which
 * gateways use.
 */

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
  let rest = '';
  let lastId = '';
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      onBytes();
      const text = decoder.decode(value, { stream: true });
      const blocks = (rest + text).split('\n\n');
      rest = blocks.pop() ?? '';
      if (rest.length > MAX_EVENT) throw new RangeError('an event is too long');
      for (const block of blocks) {
        const { event, data, id } = parseBlock(block);
        if (id !== undefined) lastId = id;
        if (data !== undefined) yield { event, data, lastId };
      }
    }
  } finally {
    reader.cancel().catch(() => undefined);
  }
}

function parseBlock(block: string): { event: string; data: string | undefined; id: string | undefined } {
  let event = 'message';
  let id: string | undefined;
  const data: string[] = [];
  for (const line of block.split('\n')) {
    const at = line.indexOf(':');
    if (at === 0) continue;
    const field = at === -1 ? line : line.slice(0, at);
    const value = at === -1 ? '' : line.slice(at + (line[at + 1] === ' ' ? 2 : 1));
    if (field === 'event') event = value;
    else if (field === 'data') data.push(value);
    else if (field === 'id') id = value;
  }
  return { event, data: data.length === 0 ? undefined : data.join('\n'), id };
}
