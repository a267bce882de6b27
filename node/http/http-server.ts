/** The agent's HTTP server: wires the listeners to the dispatcher and handles graceful shutdown. */

import { CONNECTION_LIMIT_SETTING } from '../../shared/http/connection-limit.ts';
import { AgentCache } from '../cache/agent-cache.ts';
import { defineMetric } from '../lib/metric-definitions.ts';
import type { JsonReply } from '../rpc/backend.ts';
import { limitReporter } from '../rpc/listener.ts';
import { BlockingQueryTracker } from './blocking-query-tracker.ts';
import { createDispatcher, type Dispatcher } from './dispatch.ts';
import { acceptGateways } from './gateways.ts';
import { openListeners } from './listeners.ts';
import type { HttpServer, HttpServerOptions } from './options.ts';
import { ROUTER } from './routes/table.ts';

export type { HttpServer, HttpServerOptions } from './options.ts';

const DEFAULT_GRACE_MS = 5000;
const LIMIT_REFUSALS = defineMetric(
  'counter',
  'api.connection_limit.refused',
  'connections',
  'HTTP connections and held requests refused at `limits.http_max_conns_per_client`.',
);

/**
 * Binds all addresses, or none.
 *
 * @throws Error `listen tcp 127.0.0.1:8500: bind: address already in use`, the system's error as its cause
 */
export async function startHttpServer(options: HttpServerOptions): Promise<HttpServer> {
  const { config, dependencies, listen, tls = () => undefined } = options;
  const { clock } = dependencies.env;
  const lifetime = { waits: new BlockingQueryTracker(), cache: new AgentCache<JsonReply>(dependencies.env) };
  if (dependencies.metrics !== undefined) lifetime.cache.reportTo(dependencies.metrics);
  let dispatcher = createDispatcher(ROUTER, dependencies, config, lifetime);
  const dispatch: Dispatcher['dispatch'] = (incoming, response) => dispatcher.dispatch(incoming, response);
  const gateways = acceptGateways(dispatch, clock, dependencies.log);
  const refusals = dependencies.metrics?.counter(LIMIT_REFUSALS);
  const listeners = await openListeners({
    listen,
    settings: config,
    clock,
    scheduler: dependencies.callerTable?.scheduler,
    tls,
    dispatch,
    openGateway: (socket, firstBytes) => gateways.open(socket, firstBytes),
    onLimit: limitReporter(CONNECTION_LIMIT_SETTING, dependencies.log, clock, () => refusals?.add()),
  });
  const { addresses } = listeners;
  dependencies.log.debug('HTTP API is listening', { addresses: addresses.map(({ url }) => url).join(',') });

  let closing: Promise<void> | undefined;
  const close = async (graceMs: number) => {
    lifetime.cache.close();
    const closed = [listeners.close(graceMs), gateways.leave()];
    lifetime.waits.abortAll();
    const drop = clock.setTimer(graceMs, () => gateways.destroyAll());
    await Promise.all(closed);
    drop.cancel();
  };
  return {
    addresses,
    configure(next) {
      dispatcher = createDispatcher(ROUTER, dependencies, next, lifetime);
    },
    setMaxConnectionsPerClient: (limit) => listeners.setMaxConnectionsPerClient(limit),
    close(graceMs = DEFAULT_GRACE_MS) {
      closing ??= close(graceMs);
      return closing;
    },
  };
}
