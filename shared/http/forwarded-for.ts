/** Reads the entries of `X-Forwarded-For`. */

/** The address of one entry. Some proxies append the client's port, which differs for each connection. */
export function forwardedAddress(entry: string): string {
  const text = entry.trim();
  return text.includes(':') ? text.replace(/^(?:([\d.]+):\d+|\[([^\]]+)\](?::\d+)?)$/, '$1$2') : text;
}

/** The whole header without ports. */
export function withoutPorts(chain: string): string {
  return chain.includes(':') ? chain.split(',').map(forwardedAddress).join(', ') : chain;
}
