/** Reads `X-Consul-KnownLeader`, for the gateway, the client and the web UI. */

/**
 * @param header returns the value of a lower-case name
 * @returns undefined if the response does not tell. Consul's streaming backend reports `false` with a healthy leader.
 */
export function knownLeaderOf(header: (name: string) => string | null | undefined): boolean | undefined {
  const text = header('x-consul-knownleader');
  if (text !== 'false') return text ? true : undefined;
  // A gateway's stored response keeps the backend that it came from.
  const isStreamed = header('x-consul-query-backend') === 'streaming' && !header('x-proconsul-stale');
  return isStreamed ? undefined : false;
}
