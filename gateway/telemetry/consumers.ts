/** Counts the lookups among a gateway's HTTP requests, and reports them to the leader. */

import type { CallerTable } from '../../shared/callers/caller-table.ts';
import { LOOKUP_HEADER } from '../../shared/consumers/header.ts';
import type { Client } from '../../shared/consumers/lookup.ts';
import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { startReporting } from '../../shared/consumers/reporter.ts';
import type { Timer } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { CONSUMER_REPORT_PATH } from '../../shared/model/consumers.ts';
import { readToken } from '../cache/token-validator.ts';
import { type AddressBlocks, addressOf, tokenOf } from '../http/caller.ts';
import type { Exchange } from '../http/exchange.ts';
import { credentials, type HeaderList, headerOf, isRecord, jsonOf, textOf } from '../http/message.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { type Dispatch, internalRead, kindOf } from '../upstream/request.ts';

/** Memoized by list identity, because the listener reuses the list for identical header blocks. */
const clients = new WeakMap<HeaderList, Client & { readonly peer: string }>();

/** @returns undefined if the request asks not to be counted */
export function clientOf(
  { target, headers, clientAddress }: Exchange,
  protocol: Client['protocol'],
  trustedProxies: AddressBlocks,
  { hasTokenParameter } = kindOf('GET', target),
): Client | undefined {
  const known = hasTokenParameter ? undefined : clients.get(headers);
  if (known?.peer === clientAddress && known.protocol === protocol) return known;
  if (headerOf(headers, LOOKUP_HEADER) !== undefined) return undefined;
  const address = addressOf(clientAddress, headers, trustedProxies);
  const client = { protocol, address, token: tokenOf(target, headers), peer: clientAddress };
  if (!hasTokenParameter) clients.set(headers, client);
  return client;
}

export function reportConsumers(
  counter: LookupCounter,
  live: Dispatch,
  upstream: Upstream,
  log: Logger,
  callers: CallerTable | undefined,
): Timer {
  const { name, settings, poller } = upstream;
  const requireAgents = () => {
    if (poller.isPlainConsul()) throw new Error('the agents run Consul, or hide the pool from GATEWAY_TOKEN');
  };
  return startReporting(counter, {
    name,
    intervalMs: settings.consumerReportIntervalMs,
    env: upstream,
    log,
    callers,
    async accessorOf(token) {
      requireAgents();
      // No token has such characters, and a header could not carry them.
      if (!/^[ -~]*$/.test(token)) return '';
      const response = await readToken(live, token);
      if (response.status >= 429) throw new Error(textOf(response));
      const found = jsonOf(response);
      return isRecord(found) && typeof found.AccessorID === 'string' ? found.AccessorID : '';
    },
    async send(report) {
      requireAgents();
      const response = await live({
        ...internalRead(CONSUMER_REPORT_PATH, credentials(settings.token)),
        method: 'PUT',
        body: { kind: 'bytes', bytes: new TextEncoder().encode(JSON.stringify(report)), isChunked: false },
        kind: kindOf('PUT', CONSUMER_REPORT_PATH),
      });
      if (response.status !== 200) throw new Error(textOf(response));
    },
  });
}
