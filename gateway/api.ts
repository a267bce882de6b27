/** The public types of `proconsul/gateway`. */

import type { Hono } from 'hono';

/**
 * The options of `createGateway`.
 *
 * @example
 * createGateway({ nodes: ['https://10.0.0.1:8501'], token, ui: false, settings: { GATEWAY_DRAIN: '5s' } });
 */
export interface GatewayOptions {
  /** Base URLs of agents, such as `http://127.0.0.1:8500`; at least one. */
  readonly nodes: readonly string[];
  /** ACL token for the gateway's own requests, such as pool discovery. Never used on behalf of a client. */
  readonly token?: string | undefined;
  /**
   * Carries every request to an agent, such as `(url, init) => env.AGENTS.fetch(url, init)` for a Worker's VPC binding. It
   * must honour `init`, which forbids following redirects. Default: the runtime's own connections.
   */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
  /** Whether to serve the web UI at `/ui/`. Default: true. */
  readonly ui?: boolean | undefined;
  /** Threshold of the log, which goes to the console. Default: `info`. */
  readonly logLevel?: 'trace' | 'debug' | 'info' | 'warn' | 'err' | undefined;
  /**
   * Any other settings, by the names of their environment variables: `{ GATEWAY_RATE_LIMIT_TOKEN: '100/200' }`. The
   * process's environment is not read.
   */
  readonly settings?: Readonly<Record<string, string | number | boolean | undefined>> | undefined;
}

/**
 * A running gateway.
 *
 * @example
 * const response = await gateway.app.request('/v1/status/leader');
 * await gateway.close();
 */
export interface Gateway {
  /** Serve it, or mount it with `route`. Middleware added with `use` runs before the gateway's own. */
  readonly app: Hono;
  /** Completes blocking queries, ends watches, waits up to `GATEWAY_DRAIN` for other requests and disconnects. Idempotent. */
  close(): Promise<void>;
}
