/** `proconsul/gateway` on Node, with multiplexed agent connections, TLS files and Redis. */

import type { Gateway, GatewayOptions } from '../../api.ts';
import type { Runtime } from '../../services.ts';
import { parseSettings, SettingsError, type Variables } from '../../settings.ts';
import { embeddedRuntime, embedGateway, variablesOf } from '../embedded.ts';
import { webRuntime } from '../web.ts';
import { openTransport } from './backends.ts';
import { openRedis } from './redis-server.ts';

const CONNECTION_SETTING = /^GATEWAY_(?:NODES_.+|MUX|MAX_CONNECTIONS)$/;

export function createGateway(options: GatewayOptions): Gateway {
  const variables = variablesOf(options, ['all', 'node']);
  const unused = Object.keys(variables).find((name) => CONNECTION_SETTING.test(name) && variables[name]);
  if (options.fetch !== undefined && unused !== undefined)
    throw new SettingsError(
      `${unused} cannot be combined with the option "fetch", which makes its own connections.`,
    );
  const runtime = options.fetch === undefined ? nodeRuntime(variables) : webRuntime(variables, options.fetch);
  const { env, logger, settings } = runtime;
  const redis = settings.redisUrl !== '' && openRedis(settings.redisUrl, env.clock, logger);
  return embedGateway({ ...runtime, ...redis }, variables);
}

function nodeRuntime(variables: Variables): Runtime {
  const runtime = embeddedRuntime(parseSettings(variables));
  return { ...runtime, transport: openTransport(runtime.settings, runtime.env.clock), isLongRunning: true };
}
