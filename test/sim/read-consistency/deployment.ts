/** What the read-consistency test needs from a cluster, whether it is simulated or runs as processes. */

import { type BufferedResponse, headerOf, type UpstreamResponse } from '../../../gateway/http/message.ts';
import type { Clock } from '../../../shared/env.ts';
import type { HttpRequestText } from '../world/gateways.ts';
import { UNCACHED_HEADER } from './instruments.ts';

export const GATEWAY = 'gateway';

export interface Deployment {
  readonly clock: Clock;
  readonly managementToken: string;
  /** How long a copy may exceed its bound because the machine is slow. 0 in simulated time. */
  readonly patienceMs: number;
  /** The running agents, and the gateway. */
  exits(): readonly string[];
  leader(): Promise<string>;
  send(via: string, request: HttpRequestText, signal?: AbortSignal): Promise<UpstreamResponse>;
  /** Sends a DNS query to an agent over UDP. */
  resolve(via: string, query: Uint8Array): Promise<Uint8Array>;
  save(): Promise<Uint8Array>;
  restore(archive: Uint8Array): Promise<void>;
}

export type Get = (target: string) => Promise<BufferedResponse>;

export async function buffered(pending: Promise<UpstreamResponse>): Promise<BufferedResponse> {
  const response = await pending;
  const { body } = response;
  return body instanceof Uint8Array
    ? { ...response, body }
    : { ...response, body: await new Response(body).bytes() };
}

/** Evaluates reads at the leader, past every cache. */
export function uncachedReads(deployment: Deployment, token: string): Get {
  const headers = ['X-Consul-Token', token, 'Accept-Encoding', 'identity', UNCACHED_HEADER, 'true'];
  return async (target) => {
    for (;;) {
      const leader = await deployment.leader();
      const response = await buffered(deployment.send(leader, { method: 'GET', target, headers }));
      const isLeaderless = headerOf(response.headers, 'x-consul-knownleader') === 'false';
      if ((response.status < 500 && !isLeaderless) || leader === (await deployment.leader())) return response;
    }
  };
}
