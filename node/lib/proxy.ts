/**
 * Selects a proxy from the environment as Go programs do. undici's own selection has no CIDR blocks, which
 * Kubernetes hosts rely on, and sends loopback requests to the proxy.
 */

import { BlockList, isIP } from 'node:net';

const ALWAYS_DIRECT = ['localhost', '127.0.0.0/8', '::1'];

/** @returns undefined for a direct connection @throws Error if the proxy variable is not a URL */
export function proxyFor(url: URL, env: NodeJS.ProcessEnv): URL | undefined {
  const variable = (name: string) => (env[name] || env[name.toLowerCase()] || '').trim();
  const [name, defaultPort] = url.protocol === 'https:' ? ['HTTPS_PROXY', '443'] : ['HTTP_PROXY', '80'];
  const given = variable(name);
  if (given === '') return undefined;
  const host = url.hostname.replace(/^\[|[\].]$/g, '');
  const exclusions = [
    ...ALWAYS_DIRECT,
    ...variable('NO_PROXY')
      .toLowerCase()
      .split(/[\s,]+/),
  ];
  if (exclusions.some((entry) => matches(entry, host, url.port || defaultPort))) return undefined;
  const proxy = URL.parse(given.includes('://') ? given : `http://${given}`);
  // The value may contain a password, so it is not quoted.
  if (proxy === null) throw new Error(`${name} is not a valid URL`);
  return proxy;
}

function matches(entry: string, host: string, port: string): boolean {
  if (entry === '*') return true;
  const [, bracketed, pattern = bracketed ?? entry, onlyPort = port] =
    /^(?:\[(.+)\]|([^:]+))(?::(\d+))?$/.exec(entry) ?? [];
  if (onlyPort !== port) return false;
  if (isIP(host) !== 0) return isInNetwork(host, pattern);
  return host === pattern || host.endsWith(pattern.replace(/^(?:\*?\.)?/, '.'));
}

/** @param network an address or CIDR block; anything else matches nothing */
function isInNetwork(ip: string, network: string): boolean {
  const [family, maxBits] = isIP(ip) === 6 ? (['ipv6', 128] as const) : (['ipv4', 32] as const);
  const [, address = '', bits = maxBits] = /^([^/]+)(?:\/(\d+))?$/.exec(network) ?? [];
  if (isIP(address) !== isIP(ip) || Number(bits) > maxBits) return false;
  const list = new BlockList();
  list.addSubnet(address, Number(bits), family);
  return list.check(ip, family);
}
