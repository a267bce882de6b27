/**
 * Service and check definitions. An agent uses the same form for configuration files, the API, its runtime
 * state and its data directory. Unset fields are absent.
 */

import { Locality, ServiceAddress, ServicePort, ServiceProxy, Weights } from './catalog.ts';
import {
  anything,
  bool,
  duration,
  int,
  listOf,
  mapOf,
  optional,
  required,
  type Schema,
  type Static,
  struct,
  text,
} from './schema.ts';

const status = text('', { known: ['passing', 'warning', 'critical'] });

const check = {
  Name: optional(text()),
  Notes: optional(text()),
  Token: optional(text("The ACL token for catalog updates. Default: the agent's token.")),
  Status: optional({ ...status, doc: 'Initial state; `critical` if not given.' }),
  TTL: optional(duration('The check becomes critical unless it is updated within this time.')),
  HTTP: optional(text('URL.')),
  Method: optional(text('GET if not given.')),
  Header: optional(mapOf(listOf(text()))),
  Body: optional(text()),
  DisableRedirects: optional(bool('Does not follow HTTP redirects.')),
  TLSSkipVerify: optional(bool('', { old: ['tls_skip_verify', 'tlsskipverify'] })),
  TLSServerName: optional(text()),
  TCP: optional(text('`host:port`.')),
  TCPUseTLS: optional(bool('', { file: 'tcp_use_tls' })),
  UDP: optional(text('`host:port`.')),
  GRPC: optional(text('`host:port` or `host:port/service`.')),
  GRPCUseTLS: optional(bool()),
  H2PING: optional(text('`host:port`.', { file: 'h2ping' })),
  H2PingUseTLS: optional(bool('', { file: 'h2ping_use_tls', default: true })),
  OSService: optional(text('Name of a systemd unit.', { file: 'os_service' })),
  ScriptArgs: optional(
    listOf(text(), 'The command and its arguments.', { old: ['Args', 'script_args', 'scriptargs'] }),
  ),
  DockerContainerID: optional(text('', { old: ['docker_container_id', 'dockercontainerid'] })),
  Shell: optional(text()),
  AliasNode: optional(text()),
  AliasService: optional(text()),
  Interval: optional(duration('The time between probes.')),
  Timeout: optional(duration()),
  SuccessBeforePassing: optional(int()),
  FailuresBeforeWarning: optional(int('`FailuresBeforeCritical` if not given.')),
  FailuresBeforeCritical: optional(int()),
  DeregisterCriticalServiceAfter: optional(
    duration(
      'Deregisters the service after the check has been critical for this long. Minimum: one minute.',
      {
        old: ['deregister_critical_service_after', 'deregistercriticalserviceafter'],
      },
    ),
  ),
  OutputMaxSize: optional(int("Maximum output size in bytes. Default: the agent's limit.")),
};
const serviceId = optional(
  text("Associates the check with one of the agent's services.", { old: ['service_id', 'serviceid'] }),
);

/**
 * The body of `PUT /v1/agent/check/register`, the only place where the ID field is `ID` instead of `CheckID`.
 */
export const CheckRegistration = struct(
  'A check for an agent: `TTL`, or one probe with an `Interval`.',
  { ID: optional(text('Defaults to the name.')), ServiceID: serviceId, ...check, Name: required(text()) },
  { name: 'CheckRegistration', isApart: true },
);

/** Durations are nanoseconds. */
export const CheckDefinition = struct(
  'A check inside a service registration.',
  { CheckID: optional(text('', { file: 'id' })), ServiceID: serviceId, ...check },
  { name: 'ServiceCheckRegistration', isApart: true },
);
export type CheckDefinition = Static<typeof CheckDefinition>;

/** `PUT /v1/agent/check/update/:id`. */
export const CheckUpdate = struct(
  'The state of a TTL check.',
  { Status: required(status), Output: text() },
  { name: 'CheckUpdate' },
);

const service = {
  Kind: optional(text()),
  ID: optional(text('Defaults to the name. Registering an existing ID replaces that service.')),
  Name: required(text()),
  Tags: optional(listOf(text())),
  Address: optional(text()),
  TaggedAddresses: optional(mapOf(ServiceAddress)),
  Meta: optional(mapOf(text())),
  Port: optional(int()),
  Ports: optional(
    listOf(ServicePort, 'Multiple named ports, as an alternative to `Port`.', { since: '1.22' }),
  ),
  SocketPath: optional(text('A unix socket instead of address and port.')),
  Check: optional(CheckDefinition),
  Checks: optional(listOf(CheckDefinition)),
  Weights: optional(Weights),
  Token: optional(text()),
  EnableTagOverride: optional(bool()),
  Locality: optional(Locality),
  Proxy: optional(ServiceProxy),
};
/** In Consul, these types have their own decoder, which also accepts snake-case names. */
const OWN_DECODER = { isApart: true, isSnakeToo: true } as const;

/** The `Connect` field. Sidecars cannot be nested, so deeper levels are not decoded. */
const connect = <T, I>(sidecar: Schema<T, I>) => ({
  Connect: optional(
    struct('Mesh settings.', { Native: optional(bool()), SidecarService: optional(sidecar) }, CONNECT),
  ),
});
const CONNECT = { ...OWN_DECODER, drops: 'all' } as const;

const SidecarDefinition = struct(
  '',
  { ...service, Name: optional(text()), ...connect(mapOf(anything())) },
  OWN_DECODER,
);

export const ServiceDefinition = struct(
  'A service for an agent.',
  { ...service, ...connect(SidecarDefinition) },
  { name: 'ServiceRegistration', ...OWN_DECODER },
);
export type ServiceDefinition = Static<typeof ServiceDefinition>;

/**
 * Returns `Check` followed by `Checks`. An empty `Check` is ignored; an empty element of `Checks` fails
 * validation later.
 */
export function checksOf({
  Check,
  Checks = [],
}: Pick<ServiceDefinition, 'Check' | 'Checks'>): CheckDefinition[] {
  return Check === undefined || Object.keys(Check).length === 0 ? Checks : [Check, ...Checks];
}

/** A definition's origin, which determines error messages, script permission and persistence. */
export type DefinitionSource = 'file' | 'api';
