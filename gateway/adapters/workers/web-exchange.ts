/** An exchange over the Web's Request and Response: Workers, and `app.request()` in tests. */

import {
  type Exchange,
  type HeaderList,
  NO_BODY,
  type RequestBody,
  readUpTo,
  type UpstreamResponse,
} from '../../http/message.ts';
import { Cancellation } from '../../upstream/cancellation.ts';

/** Statuses for which the Web's Response refuses a body. */
const BODILESS: ReadonlySet<number> = new Set([101, 204, 205, 304]);

/** The target is the URL's path and query: Web runtimes resolve `.` and `..` segments before anyone sees them. */
export function openWebExchange(request: Request): Exchange {
  const url = request.url;
  const start = url.indexOf('/', url.indexOf('://') + 3);
  const target = start === -1 ? '/' : url.slice(start).replace(/#.*$/s, '');
  const gone = new Cancellation();
  request.signal.addEventListener('abort', () => gone.cancel(), { once: true });
  return {
    method: request.method,
    target,
    headers: flatten(request.headers),
    clientAddress: request.headers.get('cf-connecting-ip') ?? '',
    protocol: '',
    readBody: (limitBytes) => readBody(request, limitBytes),
    gone,
    respond: (answer) => toResponse(answer, request.method),
  };
}

export function toResponse(answer: UpstreamResponse, method: string): Response {
  const headers = new Headers();
  for (let i = 0; i < answer.headers.length; i += 2)
    headers.append(answer.headers[i] as string, answer.headers[i + 1] as string);
  const isBodiless = method === 'HEAD' || BODILESS.has(answer.status);
  // TypeScript's lib keeps ArrayBuffer and SharedArrayBuffer apart; no body here is ever shared memory.
  return new Response(isBodiless ? null : (answer.body as BodyInit), { status: answer.status, headers });
}

function flatten(headers: Headers): HeaderList {
  const list: string[] = [];
  headers.forEach((value, name) => {
    list.push(name, value);
  });
  return list;
}

async function readBody(request: Request, limitBytes: number): Promise<RequestBody> {
  if (request.body === null) return NO_BODY;
  const announced = request.headers.get('content-length');
  const chunks = request.body[Symbol.asyncIterator]();
  return readUpTo(limitBytes, chunks, announced === null ? undefined : Number(announced));
}
