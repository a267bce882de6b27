/** One ID with its successive hosts, as the hosts and the oracle see it. */

import type { IdModel } from './model.ts';
import type { Route } from './steps.ts';

export const SERVICE = 'a-web';
export const TTL_MS = 15_000;
export const HEARTBEAT_MS = 5000;
export const INTERVAL_MS = 5000;
export const TIMEOUT_MS = 1000;

/** One run of an application. */
export interface AppHost {
  readonly address: string;
  readonly token: string;
  /** Undefined while it runs. */
  diedMs: number | undefined;
  /** The route of its heartbeats. Undefined until a registration has got 200. */
  route: Route | undefined;
}

export interface Instance {
  readonly id: string;
  readonly model: IdModel;
  /** In the order of their starts. Only the last can be running. */
  readonly hosts: AppHost[];
  /** When a heartbeat was last sent, by the agent that it chose. */
  readonly heartbeatsMs: Map<string | undefined, number>;
}

/** An ID begins with the kind of its check. */
export function checkOf(id: string): 'ttl' | 'tcp' | undefined {
  return (['ttl', 'tcp'] as const).find((kind) => id.startsWith(kind));
}

export function runningHost({ hosts }: Instance): AppHost | undefined {
  return hosts.find(({ diedMs }) => diedMs === undefined);
}

export function definitionOf(id: string, Address: string): object {
  const checks = {
    ttl: { TTL: `${TTL_MS}ms` },
    tcp: { TCP: `${Address}:80`, Interval: `${INTERVAL_MS}ms`, Timeout: `${TIMEOUT_MS}ms` },
  };
  const kind = checkOf(id);
  return { ID: id, Name: SERVICE, Address, Port: 80, Meta: { revision: '0' }, Check: kind && checks[kind] };
}
