/** Header forwarding: strips hop-by-hop headers (RFC 9110 §7.6.1) and appends the client address. */

import { type HeaderList, headerOf, withoutHeaders } from './message.ts';

/**
 * The client address of a write. Agents that restrict writes by network check it in addition to the
 * gateway's.
 */
export const CLIENT_ADDRESS_HEADER = 'X-Proconsul-Client-Address';

/** The address in `CLIENT_ADDRESS_HEADER`, or '' if it is not known. */
export function callerOf({ headers }: { readonly headers: HeaderList }): string {
  return headerOf(headers, 'x-proconsul-client-address') ?? '';
}

const HOP_BY_HOP = [
  'connection',
  'keep-alive',
  'proxy-authenticate',
  'proxy-authorization',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
];

/** The transport sets its own framing and Host, and the listener has already handled 100-continue. */
const REQUEST_ONLY = [
  'host',
  'content-length',
  'expect',
  'x-forwarded-for',
  'x-proconsul-node',
  // The gateway has judged these. An agent would compare them with its own address.
  'origin',
  'sec-fetch-site',
  // Only the gateway may set these.
  'x-proconsul-floating',
  'x-proconsul-virtual',
  'x-proconsul-generation',
  'x-proconsul-search',
  'x-proconsul-cluster',
  'x-proconsul-relay',
  'x-proconsul-gateway',
  'x-proconsul-digest',
  'x-proconsul-client-address',
  // Agents still accept these from gateways of 0.11.0.
  'x-proconsul-claim',
  'x-proconsul-final',
  'x-proconsul-placements-applied',
  'x-proconsul-unique-checks',
];

const REQUEST_DROPPED: ReadonlySet<string> = new Set([...HOP_BY_HOP, ...REQUEST_ONLY]);
const RESPONSE_DROPPED: ReadonlySet<string> = new Set(HOP_BY_HOP);
const DROPPED_LENGTHS: ReadonlySet<number> = new Set(HOP_BY_HOP.map(({ length }) => length));

/** Memoized by list identity, because the listener reuses the list for identical header blocks. */
const sent = new WeakMap<HeaderList, { readonly clientAddress: string; readonly list: HeaderList }>();

/** Returns the headers to forward. The result is memoized and must not be mutated. */
export function requestHeaders(headers: HeaderList, clientAddress: string): HeaderList {
  const cached = sent.get(headers);
  if (cached?.clientAddress === clientAddress) return cached.list;
  const list = endToEnd(headers, clientAddress);
  sent.set(headers, { clientAddress, list });
  return list;
}

function endToEnd(headers: HeaderList, clientAddress: string): string[] {
  const forwarded = withoutHeaders(headers, withConnectionOptions(headers, REQUEST_DROPPED));
  // An agent on loopback would take the host name by which the gateway knows it for a browser's DNS rebinding.
  for (let i = 1; i < forwarded.length; i += 2)
    if (forwarded[i]?.startsWith('Mozilla/') && forwarded[i - 1]?.toLowerCase() === 'user-agent')
      forwarded[i] = `proconsul-gateway ${forwarded[i]}`;
  const chain = [headerOf(headers, 'x-forwarded-for'), clientAddress].filter(Boolean);
  if (chain.length > 0) forwarded.push('X-Forwarded-For', chain.join(', '));
  return forwarded;
}

/**
 * Forbids caching unless the response says otherwise, as Consul and older agents do not. Returns the input list
 * itself in the common case that nothing changes.
 */
export function responseHeaders(headers: HeaderList): HeaderList {
  const list = withoutHopByHop(headers);
  return headerOf(list, 'cache-control') === undefined ? [...list, 'Cache-Control', 'no-store'] : list;
}

function withoutHopByHop(headers: HeaderList): HeaderList {
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] ?? '';
    if (DROPPED_LENGTHS.has(name.length) && RESPONSE_DROPPED.has(name.toLowerCase()))
      return withoutHeaders(headers, withConnectionOptions(headers, RESPONSE_DROPPED));
  }
  return headers;
}

/** Headers that `Connection` names are hop-by-hop as well. */
function withConnectionOptions(headers: HeaderList, dropped: ReadonlySet<string>): ReadonlySet<string> {
  const connection = headerOf(headers, 'connection');
  if (connection === undefined || /^(keep-alive|close)$/i.test(connection)) return dropped;
  return new Set([...dropped, ...connection.split(',').map((name) => name.trim().toLowerCase())]);
}

/** Derives one list per source list. Transports encode a list once per identity, and clients repeat their headers. */
export function derivedHeaders(
  derive: (headers: HeaderList) => HeaderList,
): (headers: HeaderList) => HeaderList {
  const lists = new WeakMap<HeaderList, HeaderList>();
  return (headers) => {
    let list = lists.get(headers);
    if (list === undefined) {
      list = derive(headers);
      lists.set(headers, list);
    }
    return list;
  };
}
