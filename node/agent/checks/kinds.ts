/** How each kind of check is probed, and definition validation. */

import type { BlockList } from 'node:net';
import type { Clock } from '../../../shared/env.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import { type CheckKind, checkKind, isScript } from '../../../shared/instances/check-kinds.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import type { TlsSettings } from './dial.ts';
import { dockerCheck } from './docker-check.ts';
import { grpcCheck, grpcConnection } from './grpc-check.ts';
import { h2pingCheck } from './h2ping-check.ts';
import { httpCheck } from './http-check.ts';
import { exchangeAndHold } from './http-exchange.ts';
import { firstRequest } from './http-request.ts';
import { scriptCheck } from './script-check.ts';
import { tcpCheck } from './tcp-check.ts';
import type { CheckConnection, CheckProbe } from './types.ts';
import { udpCheck } from './udp-check.ts';

export const MIN_INTERVAL_MS = 1_000;
const DEFAULT_TIMEOUT_MS = 10_000;
const DEFAULT_SCRIPT_TIMEOUT_MS = 30_000;

interface Kind {
  /** Set for kinds that the agent runs at an interval. */
  readonly probe?: (definition: CheckDefinition, settings: RunSettings) => CheckProbe;
  /** Set for kinds whose connection can stay open after a request. */
  readonly connection?: (definition: CheckDefinition, settings: RunSettings) => CheckConnection;
}

const KINDS: Readonly<Record<CheckKind, Kind>> = {
  grpc: {
    probe: ({ GRPC: target = '', GRPCUseTLS }, { tls, ...settings }) =>
      grpcCheck({ ...settings, target, tls: GRPCUseTLS ? tls : undefined }),
    connection: ({ GRPC: target = '', GRPCUseTLS }, { tls, ...settings }) =>
      grpcConnection({ ...settings, target, tls: GRPCUseTLS ? tls : undefined }),
  },
  http: {
    probe: (
      { HTTP: url = '', Method = '', Header = {}, Body = '', DisableRedirects = false, PassingStatusCodes },
      settings,
    ) =>
      httpCheck({
        ...settings,
        url,
        method: Method,
        header: Header,
        body: Body,
        followsRedirects: !DisableRedirects,
        passingCodes: PassingStatusCodes,
      }),
    connection:
      ({ HTTP: url = '', Method: method = '', Header: header = {}, Body: body = '' }, settings) =>
      async (signal, responded) =>
        exchangeAndHold(firstRequest({ url, method, header, body }), settings, signal, responded),
  },
  ttl: {},
  tcp: {
    probe: ({ TCP: address = '', TCPUseTLS }, { tls, ...settings }) =>
      tcpCheck({ ...settings, address, tls: TCPUseTLS ? tls : undefined }),
  },
  udp: {
    probe: ({ UDP: address = '' }, settings) => udpCheck({ ...settings, address }),
  },
  h2ping: {
    probe: ({ H2PING: address = '', H2PingUseTLS = true }, { tls, ...settings }) =>
      h2pingCheck({ ...settings, address, tls: H2PingUseTLS ? tls : undefined }),
  },
  alias: {},
  docker: {
    probe: ({ DockerContainerID: container = '', ScriptArgs: args = [] }, settings) =>
      dockerCheck(container, { ...settings, args }),
  },
  script: {
    probe: ({ ScriptArgs: args = [] }, settings) => scriptCheck({ ...settings, args }),
  },
  os_service: {
    // systemctl prints the state and exits with 0 if the unit is active, and above 1 if not.
    probe: ({ OSService: unit = '' }, settings) =>
      scriptCheck({ ...settings, args: ['systemctl', 'is-active', '--', unit] }),
  },
};

export interface ProbeSettings {
  readonly clock: Clock;
  /** The agent's limit, bytes; a definition can only lower it. */
  readonly outputMaxSize: number;
  /** The agent's current TLS material and default server name, if checks are configured to use them. */
  readonly tls: () => Partial<TlsSettings>;
  /** Addresses that checks must not connect to. */
  readonly denied?: BlockList | undefined;
}

interface RunSettings extends Omit<ProbeSettings, 'tls'> {
  readonly timeoutMs: number;
  readonly tls: TlsSettings;
}

/** Whether the agent runs the check at an interval. */
export function isProbed(definition: CheckDefinition): boolean {
  const kind = checkKind(definition);
  return kind !== undefined && 'probe' in KINDS[kind];
}

/** Requires a definition for which `isProbed` is true. */
export function createProbe(definition: CheckDefinition, settings: ProbeSettings): CheckProbe {
  const { probe } = KINDS[checkKind(definition) ?? 'ttl'];
  if (probe === undefined) throw new Error('this check does not run at an interval');
  const prepared = (own: Partial<TlsSettings>) => probe(definition, runSettings(definition, settings, own));
  let own = settings.tls();
  let run = prepared(own);
  return (signal) => {
    const now = settings.tls();
    if (now !== own) {
      own = now;
      run = prepared(now);
    }
    return run(signal);
  };
}

/** Returns undefined unless the check's kind can keep its connection open. */
export function createConnection(
  definition: CheckDefinition,
  settings: ProbeSettings,
): CheckConnection | undefined {
  const { connection } = KINDS[checkKind(definition) ?? 'ttl'];
  if (connection === undefined) return undefined;
  return (signal, responded) =>
    connection(definition, runSettings(definition, settings, settings.tls()))(signal, responded);
}

function runSettings(
  definition: CheckDefinition,
  settings: ProbeSettings,
  own: Partial<TlsSettings>,
): RunSettings {
  const { TLSSkipVerify = false, TLSServerName = '' } = definition;
  return {
    clock: settings.clock,
    denied: settings.denied,
    timeoutMs: timeoutMsOf(definition),
    outputMaxSize: outputLimit(definition, settings.outputMaxSize),
    tls: { ...own, rejectUnauthorized: !TLSSkipVerify, serverName: TLSServerName || (own.serverName ?? '') },
  };
}

/** How long one probe may take. */
export function timeoutMsOf(definition: CheckDefinition): number {
  const { Timeout = 0 } = definition;
  if (Timeout > 0) return Timeout / NS_PER_MS;
  return isScript(definition) ? DEFAULT_SCRIPT_TIMEOUT_MS : DEFAULT_TIMEOUT_MS;
}

/** The `host:port` that the check connects to over TCP, or undefined. */
export function tcpTargetOf({ GRPC, H2PING, HTTP, TCP }: CheckDefinition): string | undefined {
  if (GRPC || !HTTP) return (GRPC || TCP || H2PING)?.split('/')[0];
  const url = URL.parse(HTTP);
  return url ? `${url.hostname}:${url.port || (url.protocol === 'https:' ? 443 : 80)}` : undefined;
}

/** The check's effective output limit in bytes. */
export function outputLimit({ OutputMaxSize = 0 }: CheckDefinition, agentLimit: number): number {
  return OutputMaxSize > 0 ? Math.min(OutputMaxSize, agentLimit) : agentLimit;
}
