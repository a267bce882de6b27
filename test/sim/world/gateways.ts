/** Real gateways on the simulated transport, and the clients' access to gateways and agents. */

import type { Hono } from 'hono';
import { lazyRequest, lazyResponse, partsOf } from '../../../gateway/adapters/node/lazy-messages.ts';
import { createApp } from '../../../gateway/app.ts';
import { createMemoryState } from '../../../gateway/cache/store.ts';
import { EXCHANGE, type Exchange } from '../../../gateway/http/exchange.ts';
import {
  type BufferedResponse,
  EMPTY,
  type HeaderList,
  isBuffered,
  NO_BODY,
  type UpstreamResponse,
} from '../../../gateway/http/message.ts';
import { kindOf } from '../../../gateway/http/request-kind.ts';
import { createServices } from '../../../gateway/services.ts';
import { parseSettings } from '../../../gateway/settings.ts';
import { UpstreamError } from '../../../gateway/upstream/transport.ts';
import { Cancellation } from '../../../shared/async/cancellation.ts';
import { endProcess, logOf, type SimulationContext } from './agents.ts';
import type { Host } from './host.ts';
import { HTTP_PORT } from './http.ts';

type Variables = Readonly<Record<string, string>>;

export interface HttpRequestText {
  readonly method: 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE';
  readonly target: string;
  readonly headers?: HeaderList;
  readonly body?: string | undefined;
}

export interface HttpResponseText {
  readonly status: number;
  readonly headers: HeaderList;
  readonly text: string;
}

/** The request was not sent, so it had no effect. */
export class NotSent extends Error {
  override readonly name = 'NotSent';
}

/** A client's route to the cluster. If the outcome is unknown, `call` rejects or never settles. */
export interface Access {
  readonly name: string;
  call(request: HttpRequestText): Promise<HttpResponseText>;
}

/** An access that also delivers binary and streamed bodies. */
export interface RawAccess extends Access {
  open(request: HttpRequestText): Promise<UpstreamResponse>;
}

/** Clients run on the gateway's machine, so only the links to the agents can fail. */
export class Gateway implements RawAccess {
  readonly host: Host;
  readonly #context: SimulationContext;
  readonly #agents: readonly Host[];
  readonly #variables: Variables;
  #app: Hono | undefined;
  #drain: (() => void) | undefined;
  /** The reject functions of pending requests. */
  readonly #waiting = new Set<(error: Error) => void>();

  /** @param variables the settings of each `boot` that has none of its own */
  constructor(host: Host, context: SimulationContext, agents: readonly Host[], variables: Variables = {}) {
    this.#variables = variables;
    this.host = host;
    this.#context = context;
    this.#agents = agents;
  }

  get name(): string {
    return this.host.name;
  }

  /** @param isLongRunning false for a Worker, which does nothing between requests */
  boot(variables = this.#variables, isLongRunning = true): void {
    const env = this.host.boot();
    const nodes = this.#agents.map(({ ip }) => `http://${ip}:${HTTP_PORT}`).join(',');
    const services = createServices({
      settings: parseSettings({ GATEWAY_NODES: nodes, ...variables }),
      name: this.name,
      transport: this.#context.http.transportOf(this.host),
      sharedState: createMemoryState(1_000_000, () => env.clock.monotonicMs()),
      isLongRunning,
      env,
      logger: logOf(this.host, 'gateway', this.#context),
    });
    this.#app = createApp(services);
    this.#drain = services.drain;
    if (!isLongRunning) return;
    // Consumer reports run only in the scenarios that ask for them.
    if (variables.GATEWAY_CONSUMER_REPORT_INTERVAL === undefined) services.poller.start();
    else services.start();
  }

  /** Begins a graceful shutdown. */
  drain(): void {
    this.#drain?.();
  }

  end(): void {
    this.#app = undefined;
    endProcess(this.host, this.#context);
    for (const reject of this.#waiting) reject(new Error('the gateway died'));
    this.#waiting.clear();
  }

  call(request: HttpRequestText): Promise<HttpResponseText> {
    return this.#send(request, textOf);
  }

  open(request: HttpRequestText): Promise<UpstreamResponse> {
    return this.#send(request, (response) => response);
  }

  #send<T>(request: HttpRequestText, convert: (response: UpstreamResponse) => T): Promise<T> {
    const { host } = this;
    const app = this.#app;
    if (app === undefined) return Promise.reject(new NotSent('the gateway is down'));
    const body = request.body === undefined ? undefined : Buffer.from(request.body);
    const { incarnation } = host;
    return new Promise((resolve, reject) => {
      this.#waiting.add(reject);
      host.run(incarnation, () => {
        const exchange: Exchange = {
          prefix: '',
          method: request.method,
          target: request.target,
          kind: kindOf(request.method, request.target),
          headers: request.headers ?? [],
          protocol: '',
          clientAddress: host.ip,
          gone: new Cancellation(),
          body: NO_BODY,
          responseBytes: undefined,
          streamEnd: undefined,
          openBody: () => body,
          toResponse: lazyResponse,
        };
        Promise.resolve(app.fetch(lazyRequest(exchange, body), { [EXCHANGE]: exchange })).then((response) => {
          // Discard responses from a process that has since exited.
          if (this.#waiting.delete(reject)) host.run(incarnation, () => resolve(convert(partsOf(response))));
        }, reject);
      });
    });
  }
}

/**
 * Calls one agent directly, without gateway retries.
 *
 * @param agentNow returns the agent, which changes only if the previous one is permanently gone
 */
export function directAccess(host: Host, agentNow: () => Host, { http }: SimulationContext): RawAccess {
  const transport = http.transportOf(host);
  const send = async <T>(
    request: HttpRequestText,
    convert: (response: UpstreamResponse) => T,
  ): Promise<T> => {
    try {
      const answer = await transport.send(`http://${agentNow().ip}:${HTTP_PORT}`, {
        method: request.method,
        target: request.target,
        headers: request.headers ?? [],
        body: bodyOf(request),
        delivery: 'whole',
        isBlockingQuery: false,
        timeoutMs: 0,
      });
      return convert(answer);
    } catch (error) {
      throw error instanceof UpstreamError && error.kind === 'not-sent' ? new NotSent(error.message) : error;
    }
  };
  return {
    get name() {
      return `${host.name} at ${agentNow().name}`;
    },
    call: (request) => send(request, textOf),
    open: (request) => send(request, (response) => response),
  };
}

function bodyOf({ body }: HttpRequestText) {
  return body === undefined
    ? NO_BODY
    : ({ kind: 'bytes', bytes: Buffer.from(body), isChunked: false } as const);
}

function whole(answer: UpstreamResponse): BufferedResponse {
  if (isBuffered(answer)) return answer;
  void answer.body.cancel();
  return { ...answer, body: EMPTY };
}

function textOf(response: UpstreamResponse): HttpResponseText {
  const { status, headers, body } = whole(response);
  return { status, headers, text: Buffer.from(body).toString('utf8') };
}
