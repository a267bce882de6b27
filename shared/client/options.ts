/** The options of `createClient`. */

import type { Env } from '../env.ts';
import type { BackoffOptions } from './pacing.ts';
import type { ServiceOptions } from './service.ts';

/**
 * The options of `createClient`.
 *
 * @example
 * createClient({ address: ['10.0.0.1:8500', '10.0.0.2:8500'], token: () => secrets.get('registry') });
 */
export interface ClientOptions {
  /**
   * Base URL or `host:port` of an agent or gateway, or several of the same cluster, which are used in order when one fails.
   * Default: `http://127.0.0.1:8500`.
   */
  readonly address?: string | readonly string[];
  /** The ACL token, or a function that is called for each request. */
  readonly token?: string | (() => string | undefined | Promise<string | undefined>);
  /** Default: the agent's datacenter. */
  readonly datacenter?: string;
  /** Request timeout per address, excluding the wait time of a blocking query. Default: 30 s. */
  readonly timeoutMs?: number;
  /**
   * A custom `fetch` for requests to the registry, for example to configure connections, certificates or a proxy.
   * Default: the global `fetch`.
   */
  readonly fetch?: typeof fetch;
  /** The clock and random source. Default: the system's. */
  readonly env?: Env;
  readonly backoff?: BackoffOptions;
  /** Receives the errors of background work that has no handler of its own. Default: `console.warn`. */
  readonly onError?: (error: unknown) => void;
  /** Default options by service name, for `client.service` and `client.fetch`. */
  readonly services?: Readonly<Record<string, ServiceOptions>>;
  /**
   * The default `fetch` for requests to instances, such as that of a Worker's VPC binding. Requests to the registry, other
   * URLs and redirects that leave the services never use it. Default: the global `fetch`.
   */
  readonly instanceFetch?: typeof fetch;
  /** The domain of the host names that `client.fetch` balances. Default: `consul`. */
  readonly domain?: string;
}

/** @throws TypeError unless there is an address and each is an HTTP URL or `host:port` */
export function baseUrlsOf(address: ClientOptions['address'] = 'http://127.0.0.1:8500'): string[] {
  const addresses = [address].flat();
  if (addresses.length === 0) throw new TypeError('at least one address is required');
  return addresses.map((each) => {
    const url = /^[^/]+:\d+(?:\/|$)/.test(each) ? `http://${each}` : each;
    if (!URL.canParse(url) || !/^https?:$/.test(new URL(url).protocol))
      throw new TypeError(`the address must be host:port or begin with http:// or https://, not ${each}`);
    return new URL(url).href.replace(/\/+$/, '');
  });
}
