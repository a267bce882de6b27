/** Tracing through the OpenTelemetry API, which is loaded only if an SDK is registered. */

import type * as Api from '@opentelemetry/api';
import { messageOf } from '../../shared/errors.ts';

/** The global under which the API stores a registered SDK: the agent's own, or one that the user preloads. */
const REGISTRATION = Symbol.for('opentelemetry.js.api.1');
const SAMPLED = 1;

let tracing: { readonly api: typeof Api; readonly tracer: Api.Tracer } | undefined;

export type SpanAttributes = Readonly<Record<string, string | number | boolean>>;

export type TraceKind = 'internal' | 'client' | 'server';

const KINDS = { internal: 'INTERNAL', client: 'CLIENT', server: 'SERVER' } as const;

/** Starts recording spans if an SDK has been registered. */
export async function connectTracing(): Promise<void> {
  if (!(REGISTRATION in globalThis)) return;
  const api = await import('@opentelemetry/api');
  tracing = { api, tracer: api.trace.getTracer('proconsul') };
}

/**
 * Runs `work` inside a span that ends when its promise settles; a rejection marks the span as failed.
 *
 * @param parent a W3C `traceparent` from another agent; undefined: the span that is active here, if any
 */
export async function traced<T>(
  name: string,
  kind: TraceKind,
  attributes: SpanAttributes,
  work: () => Promise<T>,
  parent?: string,
): Promise<T> {
  if (tracing === undefined) return work();
  const { context, isSpanContextValid, SpanKind, SpanStatusCode, trace } = tracing.api;
  const remote = parent === undefined ? undefined : parseTraceparent(parent);
  const outer = remote === undefined ? context.active() : trace.setSpanContext(context.active(), remote);
  const span = tracing.tracer.startSpan(name, { kind: SpanKind[KINDS[kind]] }, outer);
  // Propagate an unsampled span too, so that its children do not start a new trace.
  if (!span.isRecording())
    return isSpanContextValid(span.spanContext()) ? context.with(trace.setSpan(outer, span), work) : work();
  span.setAttributes(attributes);
  try {
    return await context.with(trace.setSpan(outer, span), work);
  } catch (error) {
    span.setStatus({ code: SpanStatusCode.ERROR, message: messageOf(error) });
    throw error;
  } finally {
    span.end();
  }
}

/** The active span as a W3C `traceparent` header, sampled or not; undefined when there is none. */
export function activeTraceparent(): string | undefined {
  const span = tracing?.api.trace.getActiveSpan()?.spanContext();
  if (span === undefined || !tracing?.api.isSpanContextValid(span)) return undefined;
  const { traceId, spanId, traceFlags } = span;
  return `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, '0')}`;
}

/** W3C Trace Context, version 00; anything malformed counts as absent. */
function parseTraceparent(text: string) {
  const parts = /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/.exec(text);
  const [, traceId, spanId, flags] = parts ?? [];
  if (traceId === undefined || spanId === undefined || flags === undefined) return undefined;
  const traceFlags = Number.parseInt(flags, 16) & SAMPLED;
  return { traceId, spanId, traceFlags, isRemote: true };
}
