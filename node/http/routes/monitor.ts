/** `GET /v1/agent/monitor` and `/v1/agent/metrics/stream`: streaming logs and metrics. */

import { badRequest } from '../../../shared/errors.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { formatLogJson, formatLogLine, parseLogLevel } from '../../../shared/log.ts';
import type { StreamReply, StreamSink } from '../reply.ts';
import type { HttpRequest } from '../request.ts';

/** Lines buffered for a slow reader. Further lines are dropped. */
const MAX_PENDING_LINES = 512;
const MAX_PENDING_LENGTH = 1024 * 1024;

export function monitor(request: HttpRequest): StreamReply {
  const wanted = request.query.text('loglevel');
  const level = parseLogLevel(wanted === '' ? 'INFO' : wanted);
  if (level === undefined) throw badRequest(`Unknown log level: ${wanted}`);
  const format = request.query.has('logjson') ? formatLogJson : formatLogLine;
  const { agent } = request.context.dependencies;
  return streamLines(request, ['Content-Type', 'text/plain; charset=utf-8'], (push) =>
    agent.monitor(level, (record) => push(`${format(record)}\n`)),
  );
}

export function metricsStream(request: HttpRequest): StreamReply {
  const { agent } = request.context.dependencies;
  return streamLines(request, ['Content-Type', 'application/json'], (push) =>
    agent.onMetrics(() => push(renderJson(agent.metrics(), true))),
  );
}

/** @param subscribe subscribes to new lines and returns an unsubscribe function */
function streamLines(
  request: HttpRequest,
  headers: readonly string[],
  subscribe: (push: (text: string) => void) => () => void,
): StreamReply {
  const closing = request.waitSignal();
  return {
    status: 200,
    headers,
    stream: (out) => {
      const lines = new BoundedLines(out);
      out.onClose(subscribe((text) => lines.push(text)));
      closing.addEventListener('abort', () => out.end());
    },
  };
}

/** Invariant: `#pending` is empty unless the peer is slow, and never longer than the bound. */
class BoundedLines {
  readonly #out: StreamSink;
  #isSlow = false;
  #pending = '';
  #lines = 0;

  constructor(out: StreamSink) {
    this.#out = out;
    out.onDrain(() => this.#drained());
  }

  push(line: string): void {
    if (!this.#isSlow) this.#isSlow = !this.#out.write(line);
    else if (this.#lines++ < MAX_PENDING_LINES && this.#pending.length < MAX_PENDING_LENGTH)
      this.#pending += line;
  }

  #drained(): void {
    const text = this.#pending;
    this.#pending = '';
    this.#lines = 0;
    this.#isSlow = text !== '' && !this.#out.write(text);
  }
}
