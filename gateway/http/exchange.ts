/** The details of a request that a proxy needs and `Request` hides: raw target, raw headers and the peer's address. */

import type { Cancellation } from '../../shared/async/cancellation.ts';
import type { Admission } from '../../shared/callers/admission.ts';
import type { HeaderList, RequestBody, UpstreamResponse } from './message.ts';
import type { RequestKind } from './request-kind.ts';

export interface Exchange {
  readonly method: string;
  /** The path under which the app is mounted, without a trailing slash; '' at the root. */
  readonly prefix: string;
  /** Path and query below the prefix, byte for byte where the runtime exposes them. */
  readonly target: string;
  /** The adapter classifies the request once, for all later stages. */
  readonly kind: RequestKind;
  readonly headers: HeaderList;
  /** The peer's IP address; '' if unknown. */
  readonly clientAddress: string;
  /** The IP address at which the connection arrived, if the runtime tells. */
  readonly localAddress?: string | undefined;
  /** Such as `HTTP/1.1`; '' if unknown. */
  readonly protocol: string;
  /** Set if the gateway is embedded in a Node.js server. */
  readonly embedding?: { readonly server: NodeServer; readonly isHttp1: boolean } | undefined;
  /** Fires when the client disconnects before the response is complete. */
  readonly gone: Cancellation;
  /** Set by the `bodyLimit` middleware. */
  body: RequestBody;
  /** The length of the response body, if it is buffered. */
  responseBytes: number | undefined;
  /** The bytes of a streamed response that have been sent, if the adapter counts them. */
  streamedBytes?: number;
  admission?: Admission | undefined;
  /** Set if the response is streamed. The adapter fires it when the stream has ended, for any reason. */
  streamEnd: Cancellation | undefined;
  /** The unread request body, if there is one. Called at most once. */
  openBody(): Uint8Array | AsyncIterable<Uint8Array> | undefined;
  /** Builds the kind of `Response` that the adapter sends most cheaply. */
  toResponse(upstream: UpstreamResponse): Response;
  /** If set before `fetch` returns, the adapter ignores that result, and waits for a call of `deliver`. */
  isDetached?: boolean;
  /** Sends the response once it is ready. A rejection aborts the request. */
  deliver?(response: Promise<Response>): void;
}

export interface NodeServer {
  readonly listening: boolean;
}

/** The key in `c.env` under which an adapter may pass the exchange. Otherwise it is derived from the `Request`. */
export const EXCHANGE = Symbol('exchange');

export interface ExchangeBindings {
  readonly [EXCHANGE]?: Exchange | undefined;
}

/** The app's entry point, as an adapter calls it. */
export type Fetch = (request: Request, bindings: ExchangeBindings) => Response | Promise<Response>;
