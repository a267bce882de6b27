/** Starts an agent's HTTP listeners from its configuration. */

import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import type { Env } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { limitRequestMemory, reportMemoryRefusals } from '../../shared/node/request-admission.ts';
import { stallPolicy } from '../../shared/node/stalls.ts';
import { otlpEndpoint } from '../../shared/telemetry/otlp-endpoint.ts';
import type { AgentTokens } from '../acl/agent-tokens.ts';
import type { Config } from '../config/config.ts';
import { type HttpServer, startHttpServer } from '../http/http-server.ts';
import type { BoundAddress, ListenAddress } from '../http/options.ts';
import { defineMetric } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { AgentTls } from '../tls/agent-tls.ts';
import type { createAgentApi } from './agent-api.ts';
import type { Core } from './core.ts';
import type { AuditLog } from './logging/audit-log.ts';
import { loadUiAssets, uiFolder } from './ui-assets.ts';

const MEMORY_REFUSALS = defineMetric(
  'counter',
  'api.memory_limit.refused',
  'requests',
  'HTTP requests, RPCs and connections refused at the memory limit.',
);

export async function startHttp(
  { config, env, log }: { readonly config: Config; readonly env: Env; readonly log: Logger },
  { backend, callers, callerTable }: Core,
  tokens: AgentTokens,
  api: ReturnType<typeof createAgentApi>,
  metrics: Metrics,
  tls: AgentTls,
  audit: AuditLog | undefined,
  lookups: LookupCounter | undefined,
): Promise<HttpServer | undefined> {
  // The RPC listener shares this limit.
  limitRequestMemory(config.memoryMaxBytes);
  stallPolicy.endsAlways = false;
  const refusals = metrics.counter(MEMORY_REFUSALS);
  reportMemoryRefusals(log, () => refusals.add(1));
  const listen = listenAddresses(config);
  if (listen.length === 0) return undefined;
  const builtIn = () => loadUiAssets(config.uiContentPath, log);
  const uiAssets = config.uiDir === '' ? builtIn : () => uiFolder(config.uiDir);
  const server = await startHttpServer({
    listen,
    tls: () => tls.https,
    dependencies: {
      backend,
      callers,
      callerTable,
      tokens,
      agent: api,
      env,
      metrics,
      lookups,
      audit: audit?.write,
      log: log.named('http'),
    },
    config: {
      ...config,
      isTracing: isTracing(),
      uiAssets: config.uiEnabled ? uiAssets() : undefined,
    },
  });
  for (const address of server.addresses) {
    const { protocol, ...where } = listenerFields(address);
    log.info(`Started ${protocol} server`, where);
  }
  return server;
}

function isTracing(): boolean {
  return otlpEndpoint(process.env, 'TRACES') !== '';
}

export function listenerFields({ host, port, url }: BoundAddress) {
  const isPath = url.startsWith('unix:');
  return {
    protocol: url.startsWith('https:') ? 'HTTPS' : 'HTTP',
    address: isPath ? host : `${host}:${port}`,
    network: isPath ? 'unix' : 'tcp',
  };
}

function listenAddresses({ httpAddresses, httpsAddresses, ports, unixSockets }: Config): ListenAddress[] {
  const at = (addresses: readonly string[], port: number, isSecure: boolean) =>
    port <= 0
      ? []
      : addresses.map((address) =>
          address.startsWith('unix://')
            ? { path: address.slice('unix://'.length), rights: unixSockets, isSecure }
            : { host: address.replace(/^\[|\]$/g, ''), port, isSecure },
        );
  return [...at(httpAddresses, ports.http, false), ...at(httpsAddresses, ports.https, true)];
}
