/** The gateway as a Hono app: its own pages, DNS over HTTPS, everything else to the agents. Web APIs only: it runs on Node and on Workers. */

import { type Context, Hono } from 'hono';
import type { MetricFamily } from '../shared/telemetry-export.ts';
import { OPERATOR_READ, PERMISSION_DENIED } from './cache/token-validator.ts';
import { addressOf, tokenOf } from './http/caller.ts';
import { responseHeaders } from './http/headers.ts';
import { type Exchange, isBuffered, textResponse, type UpstreamResponse } from './http/message.ts';
import { hashed, maskedPath } from './http/secrets.ts';
import { buildLayers, type GatewayOptions } from './layers.ts';
import { createAccessLog } from './middleware/access-log.ts';
import { createRateLimits } from './middleware/rate-limit.ts';
import { openApiText } from './routes/openapi.ts';
import { serveUi } from './routes/ui.ts';
import { metricFamilies, renderMetrics } from './telemetry/metrics.ts';

export interface Gateway {
  /** The pages, and everything else as `serve` answers it. */
  readonly app: Hono;
  /** Whether a target, as it was received, is a page of the gateway's own. Others may look so to a parser of URLs. */
  hasPage(target: string): boolean;
  /** Answers a request for the agents. */
  serve(exchange: Exchange): Promise<Response>;
  /** Begins to follow the pool in the background. Without it the pool is looked up as requests come. */
  start(): void;
  /**
   * From now on `/ready` says no, so that balancers send new clients elsewhere, answers end their connections, and
   * blocking queries are answered at once.
   */
  drain(): void;
  isDraining(): boolean;
  stop(): Promise<void>;
  /** Requests in progress. */
  inFlight(): number;
  /** What `/metrics` tells, as data. */
  metrics(): readonly MetricFamily[];
}

const OVERLOADED =
  'The gateway has too many requests in progress. Raise GATEWAY_MAX_IN_FLIGHT (-max-in-flight) or add gateways.';

export const FAILED = 'The gateway failed on this request; its log says why.';
const UI_PAGE = /^\/ui\/[^\\]*$/;
/** Leads elsewhere, for those who resolve it. */
const DOT_SEGMENT = /\/(?:\.|%2e){1,2}(?:\/|$)/i;
const STATUS_CLASSES = ['0xx', '1xx', '2xx', '3xx', '4xx', '5xx'];

export function createGateway(options: GatewayOptions): Gateway {
  const layers = buildLayers(options);
  const { settings, env } = options;
  const { pool, poller, counters } = layers;
  const limits = createRateLimits({
    ...settings,
    shared: options.sharedBuckets,
    clock: env.clock,
    onRefused: (by) => counters.limited.add(by),
  });
  let isDraining = false;
  const isReady = () => !isDraining && poller.hasLeader() && pool.usable(env.clock.monotonicMs()).length > 0;

  const accessLog =
    settings.accessLog === 'off' || options.accessLines === undefined
      ? undefined
      : createAccessLog(settings.accessLog, options.accessLines);
  const logged = (exchange: Exchange, startMs: number, status: number, bytes: number | undefined) => {
    const { clientAddress, headers, method, protocol, target } = exchange;
    const address = addressOf(clientAddress, headers, settings.trustedProxies);
    const tookMs = env.clock.monotonicMs() - startMs;
    const timeMs = env.clock.nowMs() - tookMs;
    accessLog?.({ timeMs, address, method, target, protocol, status, bytes, tookMs });
  };

  const finished = (exchange: Exchange, startMs: number, answer: UpstreamResponse | Response) => {
    counters.requests.add(STATUS_CLASSES[Math.floor(answer.status / 100)] ?? 'other');
    if (accessLog !== undefined) logged(exchange, startMs, answer.status, bytesOf(answer));
    return answer instanceof Response ? answer : exchange.respond(answer);
  };
  /** Refuses what is too much, else answers; counted and logged either way. In progress until a stream has ended. */
  const counted = async (
    exchange: Exchange,
    work: () => Promise<UpstreamResponse | Response>,
  ): Promise<Response> => {
    const startMs = accessLog === undefined ? 0 : env.clock.monotonicMs();
    const refusal = limits === undefined ? undefined : await limits(exchange);
    if (refusal !== undefined) return finished(exchange, startMs, refusal);
    if (counters.inFlight >= settings.maxInFlight)
      return finished(exchange, startMs, textResponse(503, OVERLOADED));
    counters.inFlight++;
    try {
      return await finished(exchange, startMs, await work());
    } finally {
      counters.inFlight--;
    }
  };
  const deliverable = (answer: UpstreamResponse): UpstreamResponse => {
    const headers = responseHeaders(answer.headers);
    return { ...answer, headers: isDraining ? [...headers, 'Connection', 'close'] : headers };
  };
  const serve = (exchange: Exchange): Promise<Response> =>
    counted(exchange, () => layers.answer(exchange).then(deliverable));
  const proxy = (c: Context) => serve(options.openExchange(c.req.raw, c.env));
  const doh = (c: Context): Promise<Response> => {
    const exchange = options.openExchange(c.req.raw, c.env);
    return counted(exchange, async () => {
      await layers.freshen();
      return layers.doh(c.req.raw, exchange.clientAddress);
    });
  };

  const metrics = () => metricFamilies(layers, options.redis, env.clock.monotonicMs());

  const app = new Hono();
  app.get('/health', (c) => c.text('ok\n'));
  app.get('/ready', async (c) => {
    await layers.freshen();
    return isReady() ? c.text('ready\n') : c.text(isDraining ? 'draining\n' : 'no leader is known\n', 503);
  });
  app.get('/metrics', async (c) => {
    const exchange = options.openExchange(c.req.raw, c.env);
    // Not compared as they are: how long that takes would tell how much of a guess is right.
    const isOwn =
      settings.token !== '' && hashed(tokenOf(exchange.target, exchange.headers)) === hashed(settings.token);
    const [mayRead] = isOwn ? [true] : await layers.tokens.has(exchange, [OPERATOR_READ]);
    if (!mayRead) return exchange.respond(PERMISSION_DENIED);
    const headers = { 'Content-Type': 'text/plain; version=0.0.4; charset=utf-8' };
    const families = (await options.totalMetrics?.(metrics())) ?? metrics();
    return c.body(renderMetrics(families), 200, headers);
  });
  app.get('/openapi.json', (c) => c.body(openApiText(), 200, { 'Content-Type': 'application/json' }));
  for (const path of layers.ownPaths) app.all(path, proxy);
  app.all('/dns-query', doh);
  app.all('/resolve', doh);
  if (options.ui !== undefined) serveUi(app, options.ui);
  app.all('*', proxy);
  app.onError((error, c) => {
    options.logger.error('request failed', { error: error.message, path: maskedPath(c.req.path) });
    return c.text(FAILED, 500);
  });
  const pages = new Set(app.routes.map(({ path }) => path).filter((path) => !/^\/v1\/|\*$/.test(path)));
  return {
    app,
    hasPage: (target) => {
      const [path = ''] = target.split('?', 1);
      const isUi = options.ui !== undefined && UI_PAGE.test(path) && !DOT_SEGMENT.test(path);
      return isUi || pages.has(path);
    },
    serve,
    start: () => poller.start(),
    drain: () => {
      isDraining = true;
      layers.drain();
    },
    isDraining: () => isDraining,
    stop: async () => {
      poller.stop();
      layers.views.stop();
      layers.changes.stop();
      await Promise.all([options.transport.close(), options.sharedState.close()]);
    },
    inFlight: () => counters.inFlight,
    metrics,
  };
}

/** undefined when it isn't known before the end. */
function bytesOf(answer: UpstreamResponse | Response): number | undefined {
  if (!(answer instanceof Response)) return isBuffered(answer) ? answer.body.length : undefined;
  const length = answer.headers.get('content-length');
  return length === null ? undefined : Number(length);
}
