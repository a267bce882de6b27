/** The HTTP server's options: listen addresses, dependencies and configuration. */

import type { TlsOptions } from 'node:tls';
import type { CallerTable } from '../../shared/callers/caller-table.ts';
import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import type { Env } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import type { AgentTokens } from '../acl/agent-tokens.ts';
import type { CallerResolver } from '../acl/caller-resolver.ts';
import type { Config } from '../config/config.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { Backend } from '../rpc/backend.ts';
import type { AgentApi } from './agent-api.ts';
import type { SocketPermissions } from './unix-socket.ts';

/** A TCP address (port 0: the system chooses) or the path of a unix socket. */
export type ListenAddress = (
  | { readonly host: string; readonly port: number }
  | { readonly path: string; readonly rights?: SocketPermissions }
) & {
  /** Serve HTTPS on this address. */
  readonly isSecure?: boolean;
};

export interface HttpDependencies {
  readonly backend: Backend;
  readonly agent: AgentApi;
  /** Resolves a token secret to its caller. */
  readonly callers: CallerResolver;
  /** The agent's own tokens. */
  readonly tokens: AgentTokens;
  readonly env: Env;
  /** Records request latencies. */
  readonly metrics?: Metrics;
  /** Undefined if lookups are not counted. */
  readonly lookups?: LookupCounter | undefined;
  /** Without it, requests are neither counted by caller nor queued. */
  readonly callerTable?: CallerTable;
  /** Receives audit log lines. Must not throw or block. */
  readonly audit?: ((line: string) => void) | undefined;
  /** The `agent.http` logger. */
  readonly log: Logger;
}

export interface UiAsset {
  readonly body: Uint8Array;
  readonly contentType: string;
  /** A quoted ETag. Without one, the asset is not cached. */
  readonly etag?: string;
  /** Alternating names and values that replace the built-in UI's security headers. */
  readonly headers?: readonly string[];
}

/** The agent's configuration plus runtime options that affect responses. */
export interface HttpConfig extends Config {
  /** One server span per request. */
  readonly isTracing: boolean;
  /** A file of the UI bundle by its path below the content path, such as `index.html`. */
  readonly uiAssets?: ((path: string) => UiAsset | undefined) | undefined;
}

export interface HttpServerOptions {
  readonly listen: readonly ListenAddress[];
  readonly dependencies: HttpDependencies;
  readonly config: HttpConfig;
  /** The TLS options for new HTTPS connections. */
  readonly tls?: () => TlsOptions | undefined;
}

/** A bound address: `host:port`, or the socket's path. */
export interface BoundAddress {
  readonly host: string;
  /** 0 for a unix socket. */
  readonly port: number;
  /** `http://host:port`, `https://host:port`, or `unix://path`. */
  readonly url: string;
}

export interface HttpServer {
  /** In the same order as `listen`. */
  readonly addresses: readonly BoundAddress[];
  /** Replaces the configuration. In-flight requests keep the old one. */
  configure(config: HttpConfig): void;
  /** Does not affect open connections. */
  setMaxConnectionsPerClient(limit: number): void;
  /**
   * Stops accepting, aborts blocking queries, gives other requests `graceMs` (default 5000) to finish, then
   * closes the remaining connections. Idempotent.
   */
  close(graceMs?: number): Promise<void>;
}
