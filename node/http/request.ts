/** The request object passed to routes. The query and headers are parsed lazily. */

import { isIP } from 'node:net';
import type { Signal } from '../../shared/async/signal.ts';
import type { Admission } from '../../shared/callers/admission.ts';
import { badRequest, ConsulError } from '../../shared/errors.ts';
import { plainAddress } from '../../shared/formats/ip.ts';
import type { HeldRequests } from '../../shared/http/held-requests.ts';
import { VIA } from '../../shared/model/history.ts';
import type { TokenEpochs } from '../acl/token-epochs.ts';
import type { AgentCache } from '../cache/agent-cache.ts';
import type { JsonReply, Requester } from '../rpc/backend.ts';
import {
  type BlockingQueryTracker,
  type ClosingResponse,
  disconnectSignal,
} from './blocking-query-tracker.ts';
import { bodyChunks, drain, dropRest, holdBody, readBody } from './body.ts';
import { findHeader, type Incoming, type Outgoing } from './message.ts';
import type { HttpConfig, HttpDependencies } from './options.ts';
import { EMPTY_QUERY, QueryString } from './query-string.ts';
import { tooLarge } from './reply.ts';
import type { RequestTarget } from './url-path.ts';

/** Consul's text, which clients match, and then the alternative. */
export const NO_NAMESPACES =
  'Namespaces are a Consul Enterprise feature\nTo separate teams and environments, see docs/operate/teams.md';

const SAMENESS_PARAMETERS = ['sameness-group', 'sg'];

/** Gateways send the original client address in this header. Any other caller can too. */
export const CLIENT_ADDRESS_HEADER = 'x-proconsul-client-address';
/** An IPv6 address with a zone. */
const MAX_ADDRESS_LENGTH = 64;

/** Server state shared by all requests. */
export interface HttpContext {
  readonly dependencies: HttpDependencies;
  readonly config: HttpConfig;
  readonly waits: BlockingQueryTracker;
  readonly holds: HeldRequests;
  readonly cache: AgentCache<JsonReply>;
  readonly tokenEpochs: TokenEpochs;
  readonly dispatch: (incoming: Incoming, response: Outgoing) => void;
}

/** JSON bodies above this are refused, whatever the endpoint. */
export const MAX_JSON_BODY_BYTES = 2 * 1024 * 1024;

export class HttpRequest implements Requester {
  readonly method: string;
  /** Decoded and normalized. */
  readonly path: string;
  /** The decoded path after the route prefix. May be empty or contain slashes. */
  readonly rest: string;
  readonly rawQuery: string;
  readonly context: HttpContext;
  admission: Admission | undefined;
  /** Set while a read can be repeated if its reply does not fit into memory. Undefined until its first attempt. */
  mayWait: boolean | undefined;
  readonly #incoming: Incoming;
  readonly #response: ClosingResponse;
  #query: QueryString | undefined;
  #sentToken: string | undefined;
  #datacenter: string | undefined;
  #releaseBody: (() => void) | undefined;
  #wait: Signal | undefined;
  #disconnect: Signal | undefined;

  constructor(
    incoming: Incoming,
    response: ClosingResponse,
    { path, rawQuery }: RequestTarget,
    route: string,
    context: HttpContext,
  ) {
    this.method = incoming.method ?? 'GET';
    this.path = path;
    this.rest = path.slice(route.length);
    this.rawQuery = rawQuery;
    this.context = context;
    this.#incoming = incoming;
    this.#response = response;
  }

  /** @throws QuerySyntaxError on the first use */
  get query(): QueryString {
    this.#query ??= this.rawQuery === '' ? EMPTY_QUERY : new QueryString(this.rawQuery);
    return this.#query;
  }

  get isPretty(): boolean {
    return this.context.config.isDev || (this.rawQuery !== '' && this.query.has('pretty'));
  }

  /** The path and query as they were sent. */
  get rawTarget(): string {
    return this.#incoming.url ?? '';
  }

  /** IP address of the peer, IPv4 in its plain form; '' for a unix socket. */
  get remoteAddress(): string {
    return this.#incoming.clientAddress ?? plainAddress(this.#incoming.socket.remoteAddress ?? '');
  }

  /** See `CallOptions.callerAddress`. A peer on the agent's own machine has the agent's address. */
  get callerAddress(): string {
    const peer = this.remoteAddress;
    const isLocal = peer === '' || peer === '127.0.0.1' || peer === '::1';
    const seen = isLocal ? this.context.dependencies.agent.address() : peer;
    const claimed = this.header(CLIENT_ADDRESS_HEADER) ?? peer;
    return claimed !== peer && claimed.length <= MAX_ADDRESS_LENGTH && isIP(claimed) !== 0
      ? claimed + VIA + seen
      : seen;
  }

  /** IP address at which the connection arrived; undefined for a unix socket. */
  get localAddress(): string | undefined {
    return this.#incoming.socket.localAddress;
  }

  get isFromGateway(): boolean {
    return 'isGateway' in this.#incoming.socket;
  }

  /** Calls the listener when the response has been sent or abandoned. */
  onClose(listener: () => void): void {
    if (this.#response.destroyed) listener();
    else this.#response.once('close', listener);
  }

  /** The value of the first header of that name (given in lower case). */
  header(lowerName: string): string | undefined {
    return findHeader(this.#incoming, lowerName);
  }

  /** The ACL token's secret; '' is anonymous. */
  token(): string {
    return this.sentToken() || this.context.dependencies.tokens.default;
  }

  /** Like `token`, without the agent's default token. */
  sentToken(): string {
    this.#sentToken ??=
      this.query.text('token') || this.header('x-consul-token') || bearerToken(this.header('authorization'));
    return this.#sentToken;
  }

  /** `?datacenter` or `?dc`, '' meaning the agent's own. */
  datacenter(): string {
    this.#datacenter ??= this.rawQuery === '' ? '' : this.query.text('datacenter') || this.query.text('dc');
    return this.#datacenter;
  }

  /** @throws ConsulError 400 when the request names a namespace, which open source Consul refuses */
  refuseNamespace(): void {
    this.#refuse('ns', 'X-Consul-Namespace', 'x-consul-namespace', NO_NAMESPACES);
  }

  /**
   * @throws ConsulError 400 if the request names an admin partition or a sameness group, since ignoring it would
   * return the wrong data
   */
  refusePartition(): void {
    this.#refuse(
      'partition',
      'X-Consul-Partition',
      'x-consul-partition',
      'Partitions are a Consul Enterprise feature',
    );
    const group =
      this.rawQuery === '' ? undefined : SAMENESS_PARAMETERS.find((name) => this.query.text(name) !== '');
    if (group !== undefined)
      throw badRequest(
        `Invalid query parameter: "${group}" - Sameness groups are a Consul Enterprise feature\nRemove it to read the local instances`,
      );
  }

  #refuse(parameter: string, header: string, lowerName: string, reason: string): void {
    const named =
      this.rawQuery !== '' && this.query.text(parameter) !== ''
        ? `query parameter: "${parameter}"`
        : this.header(lowerName)
          ? `header: "${header}"`
          : undefined;
    if (named !== undefined) throw badRequest(`Invalid ${named} - ${reason}`);
  }

  /** Undefined if the body is chunked or the header is absent. */
  get contentLength(): number | undefined {
    const text = this.header('content-length');
    return text === undefined ? undefined : Number(text);
  }

  /** The JSON body of an endpoint without a limit of its own. @throws ConsulError 413 */
  jsonBody(): Promise<Uint8Array> {
    const text = `Request body too large, max size: ${MAX_JSON_BODY_BYTES} bytes.`;
    return this.body(MAX_JSON_BODY_BYTES, () => text);
  }

  /**
   * Reads the whole body. An oversized body is drained, up to a limit, so that the client receives the 413
   * before the connection closes.
   *
   * @param describe builds the 413 message from the Content-Length, which is undefined for a chunked body
   */
  async body(limitBytes: number, describe: (announced: number | undefined) => string): Promise<Uint8Array> {
    const announced = this.contentLength;
    if (announced !== undefined && announced > limitBytes) {
      await drain(this.#incoming, announced);
      throw tooLarge(describe(announced));
    }
    const body = await readBody(this.#incoming, announced, limitBytes, this.admission?.caller);
    if (body === 'too-large') throw tooLarge(describe(undefined));
    this.#releaseBody ??= holdBody(body);
    const turn = this.admission?.bodyReceived();
    if (turn !== undefined) await turn;
    return body;
  }

  /** Call when the handler has ended. */
  release(): void {
    this.#releaseBody?.();
    this.#releaseBody = undefined;
  }

  /**
   * Streams a body that is too large to buffer. Stopping early does not close the connection; call `dropBody`
   * afterwards.
   */
  async *bodyStream(): AsyncGenerator<Uint8Array> {
    try {
      yield* bodyChunks(this.#incoming);
    } catch (error) {
      throw new ConsulError('bad-request', 400, 'unexpected EOF', { cause: error });
    }
  }

  /** Drains the rest of the body, up to a limit, so that the client receives an early response. */
  dropBody(): Promise<void> {
    return dropRest(this.#incoming);
  }

  /** Serves a GET of `target` for this request's client, without compression. */
  readInto(target: string, response: Outgoing): void {
    const { rawHeaders: all, socket } = this.#incoming;
    const rawHeaders = all.filter((_, i) => all[i - (i % 2)]?.toLowerCase() !== 'accept-encoding');
    this.context.dispatch(
      { method: 'GET', url: target, rawHeaders, socket, body: new Uint8Array(0) },
      response,
    );
  }

  /** Aborts when the client disconnects. */
  get signal(): Signal {
    this.#disconnect ??= disconnectSignal(this.#response);
    return this.#disconnect;
  }

  /** A signal for blocking queries, aborted when the client disconnects or the server closes. */
  waitSignal(): Signal {
    this.#wait ??= this.context.waits.begin(this.#response);
    return this.#wait;
  }

  /**
   * The abort reason of the blocking query, if any. It takes precedence over the error it caused downstream.
   */
  get interruption(): unknown {
    return this.#wait?.aborted === true ? this.#wait.reason : undefined;
  }
}

/** The first word after the scheme `Bearer`; '' when there is none. */
function bearerToken(authorization: string | undefined): string {
  if (authorization === undefined) return '';
  const [scheme, token] = authorization.trim().split(/\s+/, 2);
  return scheme?.toLowerCase() === 'bearer' ? (token ?? '') : '';
}
