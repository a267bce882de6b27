/** `proconsul/gateway` on Node, with multiplexed agent connections, TLS files and Redis. */

import type { Gateway, GatewayOptions } from '../../api.ts';
import { parseSettings } from '../../settings.ts';
import { embeddedRuntime, embedGateway, variablesOf } from '../embedded.ts';
import { openTransport } from './backends.ts';
import { openRedis } from './redis-server.ts';

export function createGateway(options: GatewayOptions): Gateway {
  const variables = variablesOf(options, ['all', 'node']);
  const settings = parseSettings(variables);
  const runtime = embeddedRuntime(settings);
  const { clock } = runtime.env;
  return embedGateway(
    {
      ...runtime,
      transport: openTransport(settings, clock),
      ...(settings.redisUrl !== '' && openRedis(settings.redisUrl, clock, runtime.logger)),
      isLongRunning: true,
    },
    variables,
  );
}
