/** The routes that look up several services in one request, and count each of them. */

import { exchangeOf, respond } from '../http/context.ts';
import { kindOf } from '../http/request-kind.ts';
import type { Route } from '../http/route.ts';
import { splitTarget } from '../http/target.ts';
import { clientOf } from '../telemetry/consumers.ts';
import type { Upstream } from '../upstream/attempt.ts';
import type { PrometheusRoute } from './prometheus/selection.ts';
import type { Changes } from './watch/changes.ts';
import { parseTopics } from './watch/topics.ts';

/** A stream is a watcher of each of its services until it ends. */
export function watchRoute(open: Changes['open'], { lookups, settings }: Upstream): Route {
  return async (c) => {
    const exchange = exchangeOf(c);
    const response = respond(exchange, await open(exchange));
    const client = lookups && clientOf(exchange, 'stream', settings.trustedProxies);
    if (lookups === undefined || client === undefined || exchange.streamEnd === undefined) return response;
    for (const { target } of parseTopics(splitTarget(exchange.target).query)) {
      const { subject } = kindOf('GET', target);
      if (subject !== undefined) exchange.streamEnd.add(lookups.watch(subject, client));
    }
    return response;
  };
}

export function prometheusRoute(serve: PrometheusRoute, { lookups, settings }: Upstream): Route {
  return async (c) => {
    const exchange = exchangeOf(c);
    const { method, target, headers, gone } = exchange;
    const client = lookups && clientOf(exchange, 'prometheus', settings.trustedProxies);
    const onSelected = (services: readonly string[], datacenter: string) => {
      if (client !== undefined)
        for (const name of services) lookups?.count({ kind: 'service', name, datacenter }, client);
    };
    return respond(exchange, await serve({ method, target, headers, gone, onSelected }));
  };
}
