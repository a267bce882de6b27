/** The Hono app that handles every HTTP request on every runtime: middleware in order, then routes. Web APIs only. */

import { Hono } from 'hono';
import { CONDITIONS_PATH } from '../shared/model/member-report.ts';
import { routingPath } from './http/context.ts';
import { inOrder, type Route } from './http/route.ts';
import { accessLog } from './middleware/access-log.ts';
import { admission } from './middleware/admission.ts';
import { bodyLimit } from './middleware/body-limit.ts';
import { canonicalPath } from './middleware/canonical-path.ts';
import { agentCors, cors, exceptPreflights, originGuard } from './middleware/cors.ts';
import { errorHandler } from './middleware/error-handler.ts';
import { keepProcessAlive } from './middleware/keep-alive.ts';
import { rateLimit } from './middleware/rate-limit.ts';
import { tracing } from './middleware/tracing.ts';
import { requireToken, validateAgentToken } from './middleware/validate-token.ts';
import { prometheusRoute, watchRoute } from './routes/counted.ts';
import { dnsOverHttps } from './routes/dns/route.ts';
import { health, metrics, ready } from './routes/health.ts';
import { openApiText } from './routes/openapi.ts';
import { withOwnTokenWarning } from './routes/own-faults.ts';
import { proxy } from './routes/proxy.ts';
import { uiRoutes } from './routes/ui.ts';
import type { Services } from './services.ts';

export function createApp(services: Services, { mayBeMounted = false } = {}): Hono {
  const { settings, ui } = services;
  const app = new Hono({ getPath: routingPath });
  app.onError(errorHandler(services.logger));

  if (mayBeMounted) app.use(canonicalPath());
  if (mayBeMounted && services.isLongRunning) app.use(keepProcessAlive(services.clock));
  if (settings.corsOrigins.length > 0) app.use(cors(settings.corsOrigins));

  // Probes and static files come first: they are neither limited nor logged.
  app.get('/health', health);
  app.get('/ready', ready(services));
  // HAProxy probes with OPTIONS by default.
  app.options('/health', exceptPreflights(health));
  app.options('/ready', exceptPreflights(ready(services)));
  const guarded = originGuard(services);
  app.get('/metrics', guarded(metrics(services)));
  app.get('/openapi.json', (c) => c.body(openApiText(), 200, { 'Content-Type': 'application/json' }));
  const dnsPort = settings.dnsListen === 'none' ? undefined : settings.dnsListen.port;
  if (ui !== undefined && settings.ui) app.route('/', uiRoutes(ui, dnsPort));

  if (settings.accessLog !== 'off') app.use(accessLog(settings.accessLog, services));
  if (settings.telemetryEndpoint !== '') app.use(tracing());
  // As `app.use` middleware, the limits would cost over a tenth of the throughput.
  const limited = inOrder(
    admission(services, { mayDetach: !hasMiddleware(app) }),
    rateLimit(services.checkLimits),
    guarded,
    bodyLimit(services),
  );
  for (const [method, path, route] of apiRoutes(services)) app.on(method, path, limited(route));
  return app;
}

/** Whether something runs around every route, so that a waiting watch keeps its Hono context. */
export function hasMiddleware(app: Hono): boolean {
  return app.routes.some(({ handler, path }) => path === '/*' && handler.length > 1);
}

/** The first match responds. Each route gets admission control, the rate limits, the browser guard and the body limit. */
function apiRoutes(services: Services): [method: string, path: string, route: Route][] {
  const ownApi = agentCors(services);
  const withToken = requireToken(services.tokens);
  const agentApi = validateAgentToken(services.tokens);
  return [
    ['ALL', '/dns-query', dnsOverHttps(services.resolvers, services)],
    ['ALL', '/resolve', dnsOverHttps(services.resolvers, services)],
    ['ALL', '/v1/watch', ownApi(withToken(watchRoute(services.watch, services)))],
    ['ALL', '/v1/prometheus/sd', ownApi(prometheusRoute(services.prometheusTargets, services))],
    ['ALL', '/v1/prometheus/health', ownApi(prometheusRoute(services.prometheusHealth, services))],
    ['GET', '/v1/agent/service/hold/*', agentApi(services.holds.route(proxy(services)))],
    ['GET', CONDITIONS_PATH, agentApi(withOwnTokenWarning(services, proxy(services)))],
    ['ALL', '*', agentApi(proxy(services))],
  ];
}
