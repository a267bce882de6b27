/** Counts the lookups among a gateway's HTTP requests, and reports them to the leader. */

import type { CallerTable } from '../../shared/callers/caller-table.ts';
import { LOOKUP_HEADER } from '../../shared/consumers/header.ts';
import type { Client } from '../../shared/consumers/lookup.ts';
import { startReporting } from '../../shared/consumers/reporter.ts';
import type { Timer } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { readToken } from '../cache/token-validator.ts';
import { type AddressBlocks, addressOf, tokenOf } from '../http/caller.ts';
import type { Exchange } from '../http/exchange.ts';
import { type HeaderList, headerOf, isRecord, jsonOf, textOf } from '../http/message.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { lacksPoolEndpoint } from '../upstream/backend.ts';
import type { Dispatch } from '../upstream/request.ts';
import type { MemberReporter } from './member-reports.ts';

/** Memoized by list identity, because the listener reuses the list for identical header blocks. */
const clients = new WeakMap<HeaderList, Client & { readonly peer: string }>();

/** @returns undefined if the request asks not to be counted */
export function clientOf(
  { target, kind: { hasTokenParameter }, headers, clientAddress }: Exchange,
  protocol: Client['protocol'],
  trustedProxies: AddressBlocks,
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
  reporter: MemberReporter,
  live: Dispatch,
  upstream: Upstream,
  log: Logger,
  callers: CallerTable | undefined,
): Timer {
  const { lookups, settings, poller } = upstream;
  const requireAgents = () => {
    if (lacksPoolEndpoint(poller.backend()))
      throw new Error('the agents run Consul, or hide the pool from GATEWAY_TOKEN');
  };
  return startReporting(lookups, {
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
    async send(counts) {
      requireAgents();
      await reporter.reportCounts(counts);
    },
  });
}
