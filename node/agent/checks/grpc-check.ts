/** gRPC checks, which pass when the standard health service reports SERVING. */

import type { ClientHttp2Session, IncomingHttpHeaders, IncomingHttpStatusHeader } from 'node:http2';
import { messageOf } from '../../../shared/errors.ts';
import { splitHostPort } from '../../../shared/formats/go-errors.ts';
import type { DialSettings } from './dial.ts';
import { decodeHealthResponse, encodeHealthRequest } from './health-message.ts';
import { openSession } from './http2-session.ts';
import { EofError, markIfInterrupted } from './interruption.ts';
import { isLookupTimeout } from './name-lookup.ts';
import { startTimeLimit } from './time-limit.ts';
import { type CheckConnection, type CheckProbe, type CheckResult, critical, passing } from './types.ts';

export interface GrpcCheckOptions extends DialSettings {
  /** `host:port` or `host:port/service`. */
  readonly target: string;
  readonly timeoutMs: number;
}

/** More than a health response ever needs; the rest is dropped. */
const MAX_RESPONSE_BYTES = 64 * 1024;

const CODE_NAMES: readonly string[] = [
  'OK',
  'Canceled',
  'Unknown',
  'InvalidArgument',
  'DeadlineExceeded',
  'NotFound',
  'AlreadyExists',
  'PermissionDenied',
  'ResourceExhausted',
  'FailedPrecondition',
  'Aborted',
  'OutOfRange',
  'Unimplemented',
  'Internal',
  'Unavailable',
  'DataLoss',
  'Unauthenticated',
];

interface Reply {
  readonly httpStatus: number;
  /** gRPC status; undefined when the peer sent none. */
  readonly code: number | undefined;
  readonly message: string;
  readonly body: Uint8Array;
}

export function grpcCheck(options: GrpcCheckOptions): CheckProbe {
  const { target, authority, service } = partsOf(options);
  if ('problem' in target) return () => Promise.resolve(critical(unavailable(`dial tcp: ${target.problem}`)));
  return async (signal) => {
    const limit = startTimeLimit(options.clock, options.timeoutMs, signal);
    let session: ClientHttp2Session | undefined;
    try {
      const { clock, tls, denied } = options;
      session = await openSession({ ...target, clock, tls, denied }, limit.signal);
      const reply = await call(session, authority, service, limit.signal);
      return resultOf(reply, options.target);
    } catch (error) {
      if (limit.isOver() && !isLookupTimeout(error))
        return critical('rpc error: code = DeadlineExceeded desc = context deadline exceeded');
      return markIfInterrupted(critical(unavailable(messageOf(error))), error);
    } finally {
      session?.destroy();
      limit.release();
    }
  };
}

export function grpcConnection(options: GrpcCheckOptions): CheckConnection {
  const { target, authority, service } = partsOf(options);
  return async (signal, responded) => {
    if ('problem' in target) return;
    const { clock, tls, denied } = options;
    const session = await openSession({ ...target, clock, tls, denied, isHeld: true }, signal);
    try {
      const ended = new Promise((resolve) => session.once('close', resolve));
      const { httpStatus } = await call(session, authority, service, signal);
      if (httpStatus === 0 || session.closed || session.destroyed) return;
      responded();
      await ended;
    } finally {
      session.destroy();
    }
  };
}

function partsOf({ target, tls }: GrpcCheckOptions) {
  const slash = target.indexOf('/');
  const address = slash < 0 ? target : target.slice(0, slash);
  return {
    target: splitHostPort(address),
    authority: tls?.serverName || address.replace(/^:/, 'localhost:'),
    service: slash < 0 ? '' : target.slice(slash + 1),
  };
}

function resultOf(reply: Reply, shownTarget: string): CheckResult {
  if (reply.code === undefined)
    return critical(`rpc error: code = Unknown desc = unexpected HTTP status ${reply.httpStatus}`);
  if (reply.code !== 0) {
    const name = CODE_NAMES[reply.code] ?? `Code(${reply.code})`;
    return critical(`rpc error: code = ${name} desc = ${reply.message}`);
  }
  const status = decodeHealthResponse(reply.body);
  if (status === undefined)
    return critical('rpc error: code = Internal desc = grpc: failed to unmarshal the received message');
  return status === 'SERVING'
    ? passing(`gRPC check ${shownTarget}: success`)
    : critical(`gRPC ${shownTarget} serving status: ${status}`);
}

function call(
  session: ClientHttp2Session,
  authority: string,
  service: string,
  signal: AbortSignal,
): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const stream = session.request(
      {
        ':method': 'POST',
        ':authority': authority,
        ':path': '/grpc.health.v1.Health/Check',
        'content-type': 'application/grpc',
        'user-agent': 'Consul Health Check',
        te: 'trailers',
      },
      { signal },
    );
    let headers: IncomingHttpHeaders & IncomingHttpStatusHeader = {};
    let trailers: IncomingHttpHeaders = {};
    const chunks: Uint8Array[] = [];
    let total = 0;
    stream.on('response', (received) => {
      headers = received;
    });
    stream.on('trailers', (received) => {
      trailers = received;
    });
    stream.on('data', (chunk: Uint8Array) => {
      total += chunk.length;
      if (total <= MAX_RESPONSE_BYTES) chunks.push(chunk);
    });
    stream.on('error', reject);
    stream.once('end', () => {
      const status = trailers['grpc-status'] ?? headers['grpc-status'];
      const message = trailers['grpc-message'] ?? headers['grpc-message'];
      resolve({
        httpStatus: headers[':status'] ?? 0,
        code: typeof status === 'string' && /^\d+$/.test(status) ? Number(status) : undefined,
        message: typeof message === 'string' ? percentDecoded(message) : '',
        body: Buffer.concat(chunks),
      });
    });
    stream.once('close', () => reject(new EofError('EOF')));
    stream.end(encodeHealthRequest(service));
  });
}

function unavailable(cause: string): string {
  const desc = cause.startsWith('dial ') ? `transport: Error while dialing ${cause}` : cause;
  return `rpc error: code = Unavailable desc = connection error: desc = ${JSON.stringify(desc)}`;
}

function percentDecoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    // Show a malformed message undecoded.
    return text;
  }
}
