/** A client that reads one listing from every agent and gateway in turn, in all consistency modes. */

import { headerOf } from '../../../gateway/http/message.ts';
import { type Random, randomInt, sleep } from '../../../shared/env.ts';
import { type IndexedRead, READ_MODES, readRequest } from '../../checkers/read-order.ts';
import { describe, inMicroseconds, type Recorder, sendRequest } from './clients.ts';
import { type Access, Gateway } from './gateways.ts';

export interface ReaderOptions {
  readonly accesses: readonly Access[];
  readonly random: Random;
  readonly recorder: Recorder;
  /** With a query string. Its index must rise with each change. */
  readonly target: string;
  /** Only this reader adds to it. */
  readonly reads: IndexedRead[];
}

/** A server that is down must not keep the reader from the others. */
const TIMEOUT_MS = 200;

export async function runReader({ accesses, random, reads, recorder, target }: ReaderOptions): Promise<void> {
  const { clock } = recorder;
  let highest = 0;
  while (!recorder.isOver()) {
    await sleep(clock, 1 + 30 * random.next());
    const access = accesses[randomInt(random, accesses.length)];
    if (access === undefined) break;
    const mode = READ_MODES[randomInt(random, access instanceof Gateway ? 4 : 3)] ?? 'stale';
    const start = inMicroseconds(clock.monotonicMs());
    const request = { method: 'GET', ...readRequest(target, mode, highest) } as const;
    const outcome = await sendRequest(recorder, access, request, TIMEOUT_MS);
    const index = Number(outcome.kind === 'answer' && headerOf(outcome.answer.headers, 'x-consul-index'));
    if (index > 0) {
      reads.push({ mode, via: access.name, start, end: inMicroseconds(clock.monotonicMs()), index });
      highest = Math.max(highest, index);
    } else recorder.failures.push(`a ${mode} read via ${access.name} at ${start}: ${describe(outcome)}`);
  }
}
