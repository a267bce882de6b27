/** A client that watches a KV prefix with blocking queries and records the responses. */

import { headerOf } from '../../../gateway/http/message.ts';
import { sleep } from '../../../shared/env.ts';
import type { WatchEvent, WatchView } from '../../checkers/watch.ts';
import { describe, entriesOf, type Recorder, sendRequest } from './clients.ts';
import type { Access, HttpResponseText } from './gateways.ts';

export interface Watcher {
  readonly name: string;
  readonly events: readonly WatchEvent[];
  /** Stops after the pending response. */
  stop(): void;
}

/** Longer than the final phase of a run, so that a timeout cannot mask a lost wake-up. */
const WAIT_MS = 20_000;
const PAUSE_MS = 100;

export function startWatcher(name: string, access: Access, prefix: string, recorder: Recorder): Watcher {
  const events: WatchEvent[] = [];
  let isStopped = false;
  const run = async () => {
    let index = 0;
    while (!isStopped) {
      const wait = index === 0 ? '' : `&index=${index}&wait=${WAIT_MS}ms`;
      const target = `/v1/kv/${prefix}?recurse${wait}`;
      const outcome = await sendRequest(recorder, access, { method: 'GET', target }, 2 * WAIT_MS);
      const event = outcome.kind === 'answer' ? eventOf(outcome.answer) : undefined;
      if (event === undefined) {
        recorder.trace(`${name} at ${access.name}: ${describe(outcome)}`);
        await sleep(recorder.clock, PAUSE_MS);
        continue;
      }
      // The blocking query timed out.
      if (event.index === index) continue;
      recorder.trace(`${name} received index ${event.index}: ${JSON.stringify(event.view)}`);
      events.push(event);
      // As the API documentation advises, reset an index that goes backwards.
      index = event.index < index ? 0 : event.index;
    }
  };
  void run();
  return {
    name,
    events,
    stop: () => {
      isStopped = true;
    },
  };
}

function eventOf({ status, headers, text }: HttpResponseText): WatchEvent | undefined {
  const index = Number(headerOf(headers, 'x-consul-index') ?? '0');
  if ((status !== 200 && status !== 404) || index === 0) return undefined;
  return { index, view: status === 404 ? {} : viewOf(text) };
}

export function viewOf(text: string): WatchView {
  return Object.fromEntries(
    entriesOf(text).map(({ Key, ModifyIndex, Value }) => [
      Key,
      { modifyIndex: ModifyIndex, value: Value ?? '' },
    ]),
  );
}
