/** One client's event stream. It holds a cursor per topic and queues nothing. */

import type { BufferedResponse } from '../../http/message.ts';
import type { Feed } from './feed.ts';
import { batchBytes } from './history.ts';

/** A stream's cursor in one topic. `seq` is the last state sent, if any. */
export interface Position {
  readonly feed: Feed;
  seq: number | undefined;
  /** The index used in event IDs; 0 before the first event. */
  index: number;
  /** The rest of the snapshot that is being sent. */
  snapshot?: Iterator<string, void> | undefined;
}

export interface Stream {
  readonly body: ReadableStream<Uint8Array>;
  /** Sends a keepalive comment if the stream is idle. */
  keepalive(): void;
  /** Ends the stream. The client reconnects with its last event ID. */
  end(): void;
}

const encoder = new TextEncoder();
/** Sets the reconnection delay of EventSource clients. */
const OPENING = encoder.encode('retry: 1000\n\n');
const KEEPALIVE = encoder.encode(': alive\n\n');
const KEEPALIVE_UPSTREAM_DOWN = encoder.encode(': no agent answers\n\n');

/**
 * @param idPrefix identifies the topic set, so that IDs of other streams are not accepted
 * @param onEnd called once, when the client disconnects or the stream ends
 */
export function openStream(idPrefix: string, positions: readonly Position[], onEnd: () => void): Stream {
  let sink: ReadableStreamDefaultController<Uint8Array> | undefined;
  let resume: (() => void) | undefined;
  let isEnded = false;
  let isOpened = false;

  const idNow = () => `${idPrefix}.${positions.map(({ index }) => index).join('.')}`;
  const next = (): Uint8Array | undefined => {
    if (!isOpened) {
      isOpened = true;
      return OPENING;
    }
    for (const position of positions) {
      const piece = position.snapshot?.next().value;
      if (piece !== undefined) return encoder.encode(piece);
      position.snapshot = undefined;
    }
    for (const position of positions) {
      const chunk = nextOf(position, idNow);
      if (chunk !== undefined) return chunk;
    }
    return undefined;
  };
  const finish = () => {
    if (isEnded) return;
    isEnded = true;
    for (const { feed } of positions) feed.listeners.delete(wake);
    resume?.();
    onEnd();
  };
  const close = () => {
    if (!isEnded) sink?.close();
    finish();
  };
  const put = (chunk: Uint8Array) => {
    const done = resume;
    resume = undefined;
    sink?.enqueue(chunk);
    done?.();
  };
  const endIfRefused = () => {
    const refused = positions.find(({ feed }) => feed.isRefused)?.feed;
    if (refused?.problem === undefined) return;
    put(refusalEvent(refused.topic.name, refused.problem));
    close();
  };
  function wake(): void {
    if (resume === undefined || isEnded) return;
    const chunk = next();
    if (chunk !== undefined) put(chunk);
    // The client's reconnection is a new invocation, with subrequests of its own.
    else if (positions.some(({ feed }) => feed.isExhausted)) close();
    else endIfRefused();
  }
  for (const { feed } of positions) feed.listeners.add(wake);

  const body = new ReadableStream<Uint8Array>(
    {
      start: (controller) => {
        sink = controller;
      },
      // Events are produced on demand, so a slow client causes no buffering.
      pull: () =>
        new Promise<void>((resolve) => {
          resume = resolve;
          wake();
        }),
      cancel: finish,
    },
    { highWaterMark: 0 },
  );
  return {
    body,
    keepalive: () => {
      if (resume !== undefined && !isEnded)
        put(positions.every(({ feed }) => feed.isLive) ? KEEPALIVE : KEEPALIVE_UPSTREAM_DOWN);
    },
    end: close,
  };
}

/** Advances a cursor by one batch, or to a snapshot if the next batch was evicted. */
function nextOf(position: Position, idNow: () => string): Uint8Array | undefined {
  const { history } = position.feed;
  const following = position.seq === undefined ? 'lost' : history.after(position.seq);
  if (following === 'present') return undefined;
  if (following === 'lost') {
    position.seq = history.seq;
    position.index = history.index;
    position.snapshot = history.snapshot(idNow());
    return encoder.encode(position.snapshot.next().value ?? '');
  }
  position.seq = following.seq;
  position.index = Math.max(following.toIndex, following.fromIndex);
  return batchBytes(following, idNow());
}

function refusalEvent(topic: string, { status, body }: BufferedResponse): Uint8Array {
  const reason = new TextDecoder().decode(body.subarray(0, 4096));
  return encoder.encode(`event: refused\ndata: ${JSON.stringify({ topic, status, reason })}\n\n`);
}
