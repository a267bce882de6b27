/** Simulated HTTP, which connects the gateway's transport interface to the agents' real dispatcher. */

import { EventEmitter } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { type BufferedResponse, EMPTY, type HeaderList } from '../../../gateway/http/message.ts';
import {
  allHeaders,
  type Transport,
  UpstreamError,
  type UpstreamRequest,
} from '../../../gateway/upstream/transport.ts';
import type { Dispatcher } from '../../../node/http/dispatch.ts';
import type { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import type { Host } from './host.ts';
import { type Links, RETRANSMIT_MS } from './links.ts';

const CONNECT_TIMEOUT_MS = 1000;
export const HTTP_PORT = 8500;

/** Tracks the listening agents and the requests in flight. */
export class HttpNetwork {
  readonly #clock: SimulatedClock;
  readonly #links: Links;
  readonly #hosts = new Map<string, Host>();
  readonly #agents = new Map<Host, { readonly incarnation: number; readonly dispatcher: Dispatcher }>();
  readonly #open = new Set<HttpCall>();
  /** While it is above 0, a connection breaks instead of delivering the response to a write. */
  lossesOfResponses = 0;
  /** Sees each request that reaches an agent. */
  onArrival: ((from: Host, to: Host, request: UpstreamRequest) => void) | undefined;

  constructor(clock: SimulatedClock, links: Links) {
    this.#clock = clock;
    this.#links = links;
  }

  /** The agent on this host serves HTTP until its process ends. */
  listen(host: Host, dispatcher: Dispatcher): void {
    this.#hosts.set(host.ip, host);
    this.#agents.set(host, { incarnation: host.incarnation, dispatcher });
  }

  /** Refuses further requests. */
  close(host: Host): void {
    this.#agents.delete(host);
  }

  dispatcherOf(host: Host): Dispatcher | undefined {
    const agent = this.#agents.get(host);
    return agent?.incarnation === host.incarnation ? agent.dispatcher : undefined;
  }

  /** Creates the transport for a host's current process. */
  transportOf(host: Host): Transport {
    const { incarnation } = host;
    return {
      send: (baseUrl, request) =>
        new Promise((resolve, reject) => {
          const ip = new URL(baseUrl).hostname;
          const call = new HttpCall(this, this.#clock, this.#links, { host, incarnation, ip, request });
          this.#open.add(call);
          call.start(resolve, reject);
        }),
      forget: () => {},
      close: async () => {},
    };
  }

  hostAt(ip: string): Host | undefined {
    return this.#hosts.get(ip);
  }

  /** Resets the pending requests of an exited process, unless its machine has lost power. */
  ended(host: Host): void {
    if (host.hasPower) for (const call of [...this.#open]) call.agentGone(host);
  }

  /** After a restart, resets requests that still wait for the previous process. */
  restarted(host: Host): void {
    for (const call of [...this.#open]) call.agentGone(host);
  }

  /** Fails the requests from one machine to another, as the keepalive of a real transport does on a dead link. */
  closeConnections(from: string, to: string): void {
    for (const call of [...this.#open]) call.closeIfBetween(from, to);
  }

  settled(call: HttpCall): void {
    this.#open.delete(call);
  }
}

interface CallParts {
  readonly host: Host;
  readonly incarnation: number;
  readonly ip: string;
  readonly request: UpstreamRequest;
}

/**
 * One request and its response. Invariant: it settles once. The agent may still process the request
 * afterwards, unobserved.
 */
class HttpCall {
  readonly #network: HttpNetwork;
  readonly #clock: SimulatedClock;
  readonly #links: Links;
  readonly #parts: CallParts;
  #resolve: (result: BufferedResponse) => void = () => {};
  #reject: (error: UpstreamError) => void = () => {};
  #isSettled = false;
  #servedBy: { readonly host: Host; readonly incarnation: number } | undefined;
  #response: SimulatedResponse | undefined;

  constructor(network: HttpNetwork, clock: SimulatedClock, links: Links, parts: CallParts) {
    this.#network = network;
    this.#clock = clock;
    this.#links = links;
    this.#parts = parts;
  }

  start(resolve: (result: BufferedResponse) => void, reject: (error: UpstreamError) => void): void {
    this.#resolve = resolve;
    this.#reject = reject;
    const { host, ip, request } = this.#parts;
    request.onStart?.((reason) => this.#fail(reason));
    if (request.timeoutMs > 0)
      this.#later(request.timeoutMs, () =>
        this.#fail(new UpstreamError('timeout', `no response from ${ip} within ${request.timeoutMs} ms`)),
      );
    const refusedAtMs = this.#clock.monotonicMs() + CONNECT_TIMEOUT_MS;
    const connect = () => {
      const target = this.#network.hostAt(ip);
      if (this.#isSettled) return;
      if (target === undefined || !target.hasPower || !this.#links.isConnected(host.ip, ip)) {
        if (this.#clock.monotonicMs() >= refusedAtMs)
          this.#fail(new UpstreamError('not-sent', `connect to ${ip} timed out`));
        else this.#later(RETRANSMIT_MS, connect);
      } else if (this.#network.dispatcherOf(target) === undefined) {
        this.#fail(new UpstreamError('not-sent', `connect ECONNREFUSED ${ip}`));
      } else {
        const { incarnation } = target;
        this.#travel(host.ip, ip, () => this.#arrive(target, incarnation));
      }
    };
    this.#later(this.#links.reliableDelayMs(host.ip, ip), connect);
  }

  agentGone(host: Host): void {
    if (this.#servedBy?.host !== host || this.#servedBy.incarnation === host.incarnation) return;
    const { host: caller, ip } = this.#parts;
    this.#travel(ip, caller.ip, () => this.#fail(new UpstreamError('broken', `${ip} closed the connection`)));
  }

  closeIfBetween(from: string, to: string): void {
    const { host, ip } = this.#parts;
    if (host.ip === from && ip === to)
      this.#fail(new UpstreamError('broken', `${ip} does not respond to pings`));
  }

  #arrive(target: Host, incarnation: number): void {
    if (target.incarnation !== incarnation) {
      this.#fail(new UpstreamError('broken', `${this.#parts.ip} closed the connection`));
      return;
    }
    this.#servedBy = { host: target, incarnation };
    target.run(incarnation, () => {
      const { host, request } = this.#parts;
      this.#network.onArrival?.(host, target, request);
      const response = new SimulatedResponse((result) =>
        this.#travel(target.ip, host.ip, () => this.#onResponse(result)),
      );
      this.#response = response;
      const incoming = new SimulatedRequest(request, host.ip);
      this.#network
        .dispatcherOf(target)
        ?.dispatch(
          incoming as unknown as IncomingMessage,
          response as unknown as ServerResponse<IncomingMessage>,
        );
    });
  }

  #onResponse(result: BufferedResponse): void {
    const { host, incarnation, ip, request } = this.#parts;
    if (this.#network.lossesOfResponses > 0 && request.method !== 'GET')
      this.#fail(new UpstreamError('broken', `${ip} closed the connection`));
    else host.run(incarnation, () => this.#settle(() => this.#resolve(result)));
  }

  #fail(error: UpstreamError): void {
    const { host, ip, incarnation } = this.#parts;
    host.run(incarnation, () =>
      this.#settle(() => {
        this.#reject(error);
        const served = this.#servedBy;
        if (served === undefined) return;
        this.#travel(host.ip, ip, () => served.host.run(served.incarnation, () => this.#response?.destroy()));
      }),
    );
  }

  #settle(notify: () => void): void {
    if (this.#isSettled) return;
    this.#isSettled = true;
    this.#network.settled(this);
    notify();
  }

  /** Delivers a message reliably, retransmitting until the link is up. */
  #travel(from: string, to: string, arrive: () => void): void {
    const attempt = () => {
      if (this.#links.isCut(from, to)) this.#clock.setTimer(RETRANSMIT_MS, attempt);
      else arrive();
    };
    this.#clock.setTimer(this.#links.reliableDelayMs(from, to), attempt);
  }

  #later(ms: number, action: () => void): void {
    const { host, incarnation } = this.#parts;
    this.#clock.setTimer(ms, () => host.run(incarnation, action));
  }
}

/** The subset of IncomingMessage that routes use. The body is emitted once an `end` listener is attached. */
class SimulatedRequest extends EventEmitter {
  readonly url: string;
  readonly method: string;
  readonly rawHeaders: HeaderList;
  readonly headers: Readonly<Record<string, string>>;
  readonly socket: { readonly remoteAddress: string };
  readonly #body: Uint8Array;

  constructor(request: UpstreamRequest, remoteAddress: string) {
    super();
    this.url = request.target;
    this.method = request.method;
    this.socket = { remoteAddress };
    this.#body = request.body.kind === 'bytes' ? request.body.bytes : EMPTY;
    this.rawHeaders = [...allHeaders(request), 'Content-Length', String(this.#body.length)];
    this.headers = { 'content-length': String(this.#body.length) };
  }

  override on(event: string | symbol, listener: (...args: never[]) => void): this {
    super.on(event, listener as (...args: unknown[]) => void);
    if (event === 'end')
      queueMicrotask(() => {
        this.emit('data', Buffer.from(this.#body));
        this.emit('end');
      });
    return this;
  }
}

class SimulatedResponse extends EventEmitter {
  destroyed = false;
  headersSent = false;
  writableFinished = false;
  readonly #onResponse: (result: BufferedResponse) => void;
  #status = 0;
  #headers: HeaderList = [];

  constructor(onResponse: (result: BufferedResponse) => void) {
    super();
    this.#onResponse = onResponse;
  }

  writeHead(status: number, headers: HeaderList): void {
    this.headersSent = true;
    this.#status = status;
    this.#headers = headers;
  }

  end(body: Uint8Array | string = '', encoding: BufferEncoding = 'utf8'): void {
    if (this.destroyed || this.writableFinished) return;
    this.writableFinished = true;
    const bytes = typeof body === 'string' ? Buffer.from(body, encoding) : Buffer.from(body);
    this.#onResponse({ status: this.#status, headers: this.#headers, body: bytes });
    this.emit('close');
  }

  /** Simulates a closed connection. */
  destroy(): void {
    if (this.destroyed || this.writableFinished) return;
    this.destroyed = true;
    this.emit('close');
  }
}
