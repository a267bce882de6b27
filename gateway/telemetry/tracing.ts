/** OpenTelemetry spans for requests and upstream attempts. They are no-ops unless an SDK is registered. */

import { context, propagation, type Span, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { maskedPath } from '../../shared/http/secret-paths.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { operationFinder } from '../http/find-operation.ts';
import { type HeaderList, withoutHeaders } from '../http/message.ts';
import { GATEWAY_OPERATIONS } from '../http/operations.ts';
import { splitTarget } from '../http/target.ts';
import type { Attempt } from '../upstream/attempt.ts';
import type { Layer } from '../upstream/request.ts';
import { UpstreamError } from '../upstream/transport.ts';

const PROPAGATED: ReadonlySet<string> = new Set(['traceparent', 'tracestate']);

/** A client span for each attempt; the agent's own spans become its children. */
export const tracingAttempts: Layer<Attempt> = (next) => {
  const tracer = trace.getTracer('proconsul-gateway');
  return (request) => {
    const { hostname, port } = new URL(request.node.url);
    const path = spanPath(request.target);
    const attributes = {
      'http.request.method': request.method,
      'url.path': path,
      'server.address': hostname,
      'server.port': Number(port),
    };
    const options = { kind: SpanKind.CLIENT, attributes };
    return tracer.startActiveSpan(`upstream ${spanName(request.method, request.target)}`, options, (span) =>
      recordOutcome(span, () => next({ ...request, headers: injected(request.headers) })),
    );
  };
};

export async function recordOutcome<T extends { readonly status: number }>(
  span: Span,
  run: () => Promise<T>,
): Promise<T> {
  try {
    const response = await run();
    span.setAttribute('http.response.status_code', response.status);
    if (response.status >= 500) span.setStatus({ code: SpanStatusCode.ERROR });
    return response;
  } catch (error) {
    if (error instanceof UpstreamError) span.setAttribute('error.type', error.kind);
    span.setStatus({ code: SpanStatusCode.ERROR, message: String(error) });
    throw error;
  } finally {
    span.end();
  }
}

/** Returns the path for span attributes, without the query and with tokens redacted. */
export function spanPath(target: string): string {
  return maskedPath(target.split('?', 1)[0] ?? '/');
}

const findOperation = operationFinder({ ...OPERATIONS, ...GATEWAY_OPERATIONS });

/** A low-cardinality span name: the method and the operation's route, without keys, names and IDs. */
export function spanName(method: string, target: string): string {
  return `${method} ${findOperation(method, splitTarget(target).path ?? '')?.route ?? '/*'}`;
}

function injected(headers: HeaderList): HeaderList {
  const carrier: Record<string, string> = {};
  propagation.inject(context.active(), carrier);
  const added = Object.entries(carrier).flat();
  return added.length === 0 ? headers : [...withoutHeaders(headers, PROPAGATED), ...added];
}
