/** Runs each request in a server span, as a child of the trace context in its headers. */

import { context, propagation, SpanKind, trace } from '@opentelemetry/api';
import type { MiddlewareHandler } from 'hono';
import { exchangeOf } from '../http/context.ts';
import { headerOf } from '../http/message.ts';
import { recordOutcome, spanName, spanPath } from '../telemetry/tracing.ts';

export function tracing(): MiddlewareHandler {
  const tracer = trace.getTracer('proconsul-gateway');
  return async (c, next) => {
    const { method, target, headers } = exchangeOf(c);
    const path = spanPath(target);
    const parent = propagation.extract(context.active(), headers, {
      get: (carrier, key) => headerOf(carrier, key.toLowerCase()),
      keys: (carrier) => carrier.filter((_, i) => i % 2 === 0),
    });
    const options = {
      kind: SpanKind.SERVER,
      attributes: { 'http.request.method': method, 'url.path': path },
    };
    await tracer.startActiveSpan(spanName(method, target), options, parent, (span) =>
      recordOutcome(span, () => next().then(() => c.res)),
    );
  };
}
