/**
 * The RPC wire format. A request is msgpack. A response has read metadata in its head, and msgpack or
 * rendered JSON in its body. An error's status is the response status.
 */

import { badRequest, ConsulError, ERROR_CODES } from '../../shared/errors.ts';
import { ledger } from '../../shared/load/ledger.ts';
import type { Stream } from '../../shared/wire/stream.ts';
import { surveyMsgpack } from '../lib/msgpack-survey.ts';
import { createPackr } from '../lib/packr.ts';
import type { CallOptions, Consistency, JsonReply, ReadMeta, ReadOptions, ReadReply } from './backend.ts';
import { chunksOf, type JsonBody } from './chunked-body.ts';
import { requireEncodable } from './whole-replies.ts';

/** The requested response format: a value, rendered JSON or a write result. */
export type CallKind = 'read' | 'json' | 'write';

export interface RpcRequest {
  readonly kind: CallKind;
  /** Endpoint name. */
  readonly name: string;
  readonly args: unknown;
  readonly datacenter: string;
  readonly token: string;
  readonly consistency: Consistency;
  readonly maxStaleMs: number | undefined;
  readonly minIndex: number;
  /** Milliseconds, jitter not included. */
  readonly waitMs: number;
  readonly pretty: boolean;
  /** Set by a server in the same datacenter. The receiver must not forward the request again. */
  readonly isForwarded: boolean;
  /** W3C trace context; undefined unless a span is recorded. */
  readonly traceparent: string | undefined;
  /** The idempotency key of a write; see `shared/http/request-id.ts`. */
  readonly requestId?: string | undefined;
  /** Set on an interruptible write. */
  readonly writer?: Writer | undefined;
  /** Selects the caller's queue, and grants nothing. */
  readonly clientAddress?: string | undefined;
  /** See `CallOptions`. */
  readonly callerAddress?: string | undefined;
  /** Lets the sender fail with `REPLY_DROPPED`. It is not sent. */
  readonly mayDrop?: boolean | undefined;
}

/** Orders an agent's interruptible writes. */
export interface Writer {
  /** Random, and new with each start. */
  readonly id: number;
  /** Rises whenever the agent abandons a write. */
  readonly epoch: number;
}

export type RpcReply =
  | { readonly kind: 'read'; readonly reply: ReadReply<unknown> }
  | { readonly kind: 'json'; readonly reply: JsonReply }
  | { readonly kind: 'write'; readonly result: unknown };

/** Builds a request that originates from this agent. */
export function requestOf<Kind extends CallKind>(
  kind: Kind,
  name: string,
  args: unknown,
  options: CallOptions & Partial<ReadOptions>,
  pretty = false,
): RpcRequest & { readonly kind: Kind } {
  return {
    kind,
    name,
    args,
    datacenter: options.datacenter,
    token: options.token,
    consistency: options.consistency ?? 'default',
    maxStaleMs: options.maxStaleMs,
    minIndex: options.minIndex ?? 0,
    waitMs: options.waitMs ?? 0,
    pretty,
    isForwarded: false,
    traceparent: undefined,
    requestId: options.requestId,
    callerAddress: kind === 'write' ? options.callerAddress : undefined,
    mayDrop: options.requester?.mayWait,
  };
}

/** The largest arguments are a 512 KiB value or a transaction of that size. */
export const MAX_REQUEST_BYTES = 4 * 1024 * 1024;

/** Bounds decoding, which blocks the event loop. A request with 2,000 checks has about 60,000 values. */
const MAX_VALUES = 100_000;

/** Two IPv6 addresses with zones. */
const MAX_CALLER_LENGTH = 140;

const packr = createPackr();

const KINDS: readonly CallKind[] = ['read', 'json', 'write'];
const CONSISTENCIES: readonly Consistency[] = ['default', 'stale', 'consistent'];

/** The bytes of any plain value, `undefined` and bigints below 2^64 included. */
export function packValue(value: unknown): Buffer {
  return packr.pack(value);
}

export function packRequest(request: RpcRequest): Buffer {
  const fields = [
    KINDS.indexOf(request.kind),
    request.name,
    request.args,
    request.datacenter,
    request.token,
    CONSISTENCIES.indexOf(request.consistency),
    request.maxStaleMs ?? null,
    request.minIndex,
    request.waitMs,
    (request.pretty ? 1 : 0) | (request.isForwarded ? 2 : 0),
    request.traceparent ?? null,
  ];
  const { requestId, writer, clientAddress } = request;
  // Older servers take any other padding than `undefined` for a writer.
  fields.push(requestId, writer?.id, writer?.epoch, clientAddress, request.callerAddress);
  while (fields.at(-1) === undefined) fields.pop();
  return packValue(fields);
}

/** @throws ConsulError 400 if the request is malformed */
export function unpackRequest(bytes: Uint8Array): RpcRequest {
  if (bytes.length > MAX_VALUES && surveyMsgpack(bytes, MAX_VALUES).values > MAX_VALUES)
    throw badRequest(`more than ${MAX_VALUES} values`);
  const fields = unpack(bytes);
  if (!Array.isArray(fields)) throw malformed();
  const [kind, name, args, datacenter, token, consistency, maxStaleMs, minIndex, waitMs, flags, parent, id] =
    fields as readonly unknown[];
  const callKind = typeof kind === 'number' ? KINDS[kind] : undefined;
  const mode = typeof consistency === 'number' ? CONSISTENCIES[consistency] : undefined;
  if (callKind === undefined || mode === undefined) throw malformed();
  if (typeof args !== 'object' || args === null) throw malformed();
  const options = typeof flags === 'number' ? flags : 0;
  return {
    kind: callKind,
    name: text(name),
    args,
    datacenter: text(datacenter),
    token: text(token),
    consistency: mode,
    maxStaleMs: maxStaleMs === null ? undefined : amount(maxStaleMs),
    minIndex: amount(minIndex),
    waitMs: amount(waitMs),
    pretty: (options & 1) !== 0,
    isForwarded: (options & 2) !== 0,
    traceparent: typeof parent === 'string' ? parent : undefined,
    requestId: typeof id === 'string' ? id : undefined,
    writer: fields[12] === undefined ? undefined : { id: amount(fields[12]), epoch: amount(fields[13]) },
    clientAddress: typeof fields[14] === 'string' ? fields[14] : undefined,
    callerAddress: fields[15] === undefined ? undefined : text(fields[15]).slice(0, MAX_CALLER_LENGTH),
  };
}

/** @throws ConsulError before sending anything, if the result is too large */
export function sendReply(stream: Stream, reply: RpcReply): void {
  if (reply.kind === 'json') {
    const { body, isEmpty, meta } = reply.reply;
    const head = metaHead(meta, isEmpty);
    if (body instanceof Uint8Array) stream.send(200, head, body);
    else {
      stream.send(200, head, '', false);
      const release = ledger.share('response', body.retained, body.retained.bytes);
      void stream
        .writeAll(chunksOf(body))
        .catch(() => stream.cancel())
        .finally(release);
    }
  }
  // Forwarding servers relay the value, so it stays msgpack.
  else if (reply.kind === 'read') {
    requireEncodable(reply.reply.value);
    stream.send(200, metaHead(reply.reply.meta, false), packValue(reply.reply.value));
  } else stream.send(200, '', packValue(reply.result));
}

/**
 * Decodes a response. A JSON body shares memory with `bytes`.
 *
 * @throws ConsulError if the response is malformed
 */
export function readReply(kind: CallKind, head: string, bytes: Uint8Array): RpcReply {
  if (kind === 'write') return { kind, result: unpack(bytes) };
  if (kind === 'json') return jsonReply(head, bytes);
  return { kind, reply: { meta: readMetaHead(head).meta, value: unpack(bytes) } };
}

/** @throws ConsulError if the head is malformed */
export function jsonReply(head: string, body: JsonBody): RpcReply {
  return { kind: 'json', reply: { ...readMetaHead(head), body } };
}

export function metaHead(meta: ReadMeta, isEmpty: boolean): string {
  const { index, isFiltered, knownLeader, lastContactMs } = meta;
  const flags = (knownLeader ? 1 : 0) | (isEmpty ? 2 : 0) | (isFiltered === true ? 4 : 0);
  return `${index} ${lastContactMs} ${flags}`;
}

/** @throws ConsulError */
export function readMetaHead(head: string): { readonly meta: ReadMeta; readonly isEmpty: boolean } {
  const [index, lastContactMs, flags] = head.split(' ').map(Number);
  return {
    meta: {
      index: amount(index),
      knownLeader: (amount(flags) & 1) !== 0,
      lastContactMs: amount(lastContactMs),
      ...((amount(flags) & 4) !== 0 && { isFiltered: true }),
    },
    isEmpty: (amount(flags) & 2) !== 0,
  };
}

export function sendError(stream: Stream, { applied, code, message, status }: ConsulError): void {
  stream.send(status, `${code} ${applied}`, Buffer.from(message));
}

/** Decodes a peer's error. An unknown code becomes an internal error. */
export function readError(status: number, head: string, bytes: Uint8Array): ConsulError {
  const [code, applied] = head.split(' ');
  const known = ERROR_CODES.find((each) => each === code) ?? 'internal';
  return new ConsulError(known, status >= 400 ? status : 500, Buffer.from(bytes).toString(), {
    applied: applied === 'no' ? 'no' : 'unknown',
  });
}

function unpack(bytes: Uint8Array): unknown {
  try {
    // Pass a Buffer, so that binary fields decode as Buffers.
    return packr.unpack(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
  } catch (cause) {
    throw new ConsulError('bad-request', 400, MALFORMED, { cause });
  }
}

const MALFORMED = 'malformed RPC message';
const malformed = (): ConsulError => badRequest(MALFORMED);

function text(value: unknown): string {
  if (typeof value !== 'string') throw malformed();
  return value;
}

function amount(value: unknown): number {
  if (typeof value !== 'number' || !(value >= 0)) throw malformed();
  return value;
}
