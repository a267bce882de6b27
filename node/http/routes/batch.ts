/** Serves several reads in one request. Each passes through the whole pipeline with the caller's token. */

import { sleep } from '../../../shared/env.ts';
import { badRequest } from '../../../shared/errors.ts';
import {
  type BatchResult,
  isBatchable,
  MAX_BATCH_BYTES,
  MAX_BATCH_READS,
} from '../../../shared/model/read-batch.ts';
import type { Outgoing } from '../message.ts';
import { jsonReply, type Reply, textReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';

/** After the first blocking query has returned, those that the same write woke have this long to follow. */
const LINGER_MS = 5;

/** Responds when all reads have returned, or with `index` as soon as one has. */
export async function batch(request: HttpRequest): Promise<Reply> {
  const { targets, blocks } = parseBatch(request);
  const budget = { leftBytes: MAX_BATCH_BYTES };
  const responses = targets.map(() => new CollectedResponse(budget));
  const abandon = () => {
    for (const response of responses) response.destroy();
  };
  const signal = request.waitSignal();
  signal.throwIfAborted();
  signal.addEventListener('abort', abandon);
  for (const [i, response] of responses.entries()) request.readInto(targets[i] ?? '', response);
  const closed = responses.map((response) => response.closed);
  if (blocks) {
    await Promise.race(closed);
    await sleep(request.context.dependencies.env.clock, LINGER_MS);
  } else await Promise.all(closed);
  abandon();
  signal.throwIfAborted();
  const results = responses.map(({ result }) => result);
  // The gateway retries a failure, such as a missing leader, only if it is the response.
  const failed = results.find(({ Status }) => Status >= 500);
  return failed ? textReply(failed.Status, failed.Body ?? '') : jsonReply(results, request.isPretty);
}

/** @throws ConsulError 400 */
function parseBatch({ query, rawQuery }: HttpRequest): { targets: readonly string[]; blocks: boolean } {
  const paths = query.all('path');
  const indexes = query.all('index');
  if (paths.length === 0 || paths.length > MAX_BATCH_READS)
    throw badRequest(`A batch needs 1 to ${MAX_BATCH_READS} path parameters`);
  if (!paths.every(isBatchable))
    throw badRequest('A batch can only read keys, the service list and the instances of services');
  // The first index thus tells a gateway whether the request blocks.
  const blocks = indexes.length > 0;
  if (blocks && (indexes.length !== paths.length || !indexes.every((index) => /^[1-9]\d*$/.test(index))))
    throw badRequest('A blocking batch needs a positive index for each path');
  const common = rawQuery.split('&').filter((pair) => !/^(?:path|index)=/.test(pair));
  const targets = paths.map(
    (path, i) => `${path}?${[...(blocks ? [`index=${indexes[i]}`] : []), ...common].join('&')}`,
  );
  return { targets, blocks };
}

/** Buffers one read's response. Invariant: `result` does not change once `closed` has resolved. */
class CollectedResponse implements Outgoing {
  destroyed = false;
  headersSent = false;
  writableFinished = false;
  result: BatchResult = { Status: 0 };
  readonly #budget: { leftBytes: number };
  readonly #pieces: Uint8Array[] = [];
  readonly #onClose: (() => void)[] = [];
  #head: BatchResult = { Status: 0 };
  readonly closed = new Promise<void>((resolve) => this.#onClose.push(resolve));

  constructor(budget: { leftBytes: number }) {
    this.#budget = budget;
  }

  writeHead(status: number, headers: string[]): void {
    this.headersSent = true;
    this.#head = { Status: status, Headers: headers };
  }

  write(piece: string | Uint8Array): boolean {
    const bytes = typeof piece === 'string' ? Buffer.from(piece) : piece;
    if (bytes.length > this.#budget.leftBytes) this.#close({ Status: 413 }, false);
    if (this.destroyed) return true;
    this.#budget.leftBytes -= bytes.length;
    this.#pieces.push(bytes);
    return true;
  }

  end(body: string | Uint8Array = '', encoding?: 'latin1'): void {
    this.write(typeof body === 'string' ? Buffer.from(body, encoding) : body);
    this.#close({ ...this.#head, Body: Buffer.concat(this.#pieces).toString() }, true);
  }

  on(event: 'drain' | 'close', listener: () => void): void {
    if (event === 'close') this.#onClose.push(listener);
  }

  once(event: 'close', listener: () => void): void {
    this.on(event, listener);
  }

  destroy(): void {
    this.#close(this.result, false);
  }

  #close(result: BatchResult, isFinished: boolean): void {
    if (this.destroyed || this.writableFinished) return;
    this.result = result;
    this.writableFinished = isFinished;
    this.destroyed = !isFinished;
    for (const listener of this.#onClose) listener();
  }
}
