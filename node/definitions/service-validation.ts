/** Validates service definitions in Consul's order and with its messages. */

import { isIPv4, isIPv6 } from 'node:net';
import { type AdmitsKey, extendedKeys, keyRefusalIn, NO_KEY } from '../../shared/catalog/meta-keys.ts';
import { instanceMetaProblem } from '../../shared/catalog/metadata.ts';
import { portsProblem } from '../../shared/catalog/service-ports.ts';
import { weightsProblem } from '../../shared/catalog/weights.ts';
import { badRequest, ConsulError, refused } from '../../shared/errors.ts';
import { fieldsProblem, serviceMetaProblem } from '../../shared/instances/service-fields.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../../shared/model/definitions.ts';
import { assertValidCheck } from './check-validation.ts';

const STATUSES: ReadonlySet<string> = new Set(['passing', 'warning', 'critical']);
const GATEWAY_KINDS: ReadonlySet<string> = new Set([
  'mesh-gateway',
  'terminating-gateway',
  'ingress-gateway',
]);

/** Validates a service registered through the API. @throws ConsulError 400 with Consul's message */
export function validateApiService(definition: ServiceDefinition, admits: AdmitsKey): void {
  if (definition.Name === '') throw badRequest('Missing service name');
  const problem = fieldsProblem(definition, admits);
  if (problem !== undefined) throw badRequest(problem);
  validateParts(definition, assertValidChecks);
  // Consul acknowledges such a sidecar, which then never reaches the catalog. The servers replace invalid weights.
  const { Weights: _, ...sidecar } = definition.Connect?.SidecarService ?? {};
  const ofSidecar = fieldsProblem(sidecar, admits);
  if (ofSidecar !== undefined) throw badRequest(ofSidecar);
}

/** Validates a service from a config file. @throws ConsulError, which the caller prefixes */
export function validateFileService(definition: ServiceDefinition, admits: AdmitsKey): void {
  const { Name, Weights, Meta = {} } = definition;
  if (Name === '') throw refused('Service name missing');
  const ports = portsProblem(definition);
  if (ports !== undefined) throw refused(`invalid ports for service ${Name}: ${ports}`);
  const weights = weightsProblem(Weights);
  if (weights !== undefined) throw refused(`Invalid weight definition for service ${Name}: ${weights}`);
  // Without the setting, a sidecar's Meta must not stop an agent that earlier releases started. The servers refuse it.
  const meta =
    serviceMetaProblem(Meta, admits) ??
    (admits === NO_KEY ? undefined : sidecarKeysProblem(definition, admits));
  // Only a reload gets here with such a key, from files that have the setting.
  const hint = keyRefusalIn(meta ?? '') ? ' (extended_meta_keys takes effect only after a restart)' : '';
  if (meta !== undefined) throw refused(`invalid meta for service ${Name}: ${meta}${hint}`);
  // Like Consul, files may give any initial status.
  validateParts(definition, (checks) => checks.forEach(assertValidCheck));
}

/** Anti-entropy vouches for extended keys. The other keys of a file's sidecar are left to the servers. */
function sidecarKeysProblem({ Connect }: ServiceDefinition, admits: AdmitsKey): string | undefined {
  const meta = Connect?.SidecarService?.Meta ?? {};
  return extendedKeys(meta).length === 0 ? undefined : instanceMetaProblem(meta, admits);
}

type ChecksValidator = (checks: readonly CheckDefinition[]) => void;

function validateParts(definition: ServiceDefinition, validateChecks: ChecksValidator): void {
  assertValidProxy(definition);
  validateChecks(checksOf(definition));
  const sidecar = definition.Connect?.SidecarService;
  if (sidecar !== undefined) assertValidSidecarChecks(checksOf(sidecar), validateChecks);
}

/** The last validation step for both sources. @throws ConsulError 500 `Service tagged address …` */
export function validateTaggedAddresses({ TaggedAddresses }: ServiceDefinition): void {
  const wanted = { lan_ipv4: 4, wan_ipv4: 4, lan_ipv6: 6, wan_ipv6: 6 } as const;
  for (const [name, version] of Object.entries(wanted)) {
    const tagged = TaggedAddresses?.[name];
    if (tagged === undefined) continue;
    const isValid = version === 4 ? isIPv4(tagged.Address) : isIPv6(tagged.Address);
    if (!isValid) throw refused(`Service tagged address "${name}" must be a valid ipv${version} address`);
  }
}

/** Validates a standalone check registered through the API. @throws ConsulError 400 */
export function validateApiCheck(definition: CheckDefinition): void {
  if (!definition.Name) throw badRequest('Missing check name');
  if (!hasKnownStatus(definition)) throw badRequest('Bad check status');
  assertValidCheck(definition);
}

/** @throws ConsulError 400 `1 error occurred:…` for proxies and gateways that cannot work */
export function assertValidProxy(definition: ServiceDefinition): void {
  const problems = proxyProblems(definition);
  if (problems.length === 0) return;
  const heading = problems.length === 1 ? '1 error occurred:' : `${problems.length} errors occurred:`;
  throw badRequest(`${heading}\n\t* ${problems.join('\n\t* ')}\n\n`);
}

function assertValidChecks(checks: readonly CheckDefinition[]): void {
  for (const check of checks) assertValidCheck(check);
  for (const check of checks)
    if (!hasKnownStatus(check)) throw badRequest("Status for checks must 'passing', 'warning', 'critical'");
}

function hasKnownStatus({ Status }: CheckDefinition): boolean {
  return Status === undefined || STATUSES.has(Status);
}

function assertValidSidecarChecks(checks: readonly CheckDefinition[], validateChecks: ChecksValidator): void {
  try {
    validateChecks(checks);
  } catch (error) {
    if (!(error instanceof ConsulError)) throw error;
    const text = error.message.replace(/^Invalid check:/, 'Invalid check in sidecar_service:');
    throw badRequest(`Bad request: ${text}`);
  }
}

function proxyProblems(definition: ServiceDefinition): string[] {
  const { Kind = '', Port = 0, Connect } = definition;
  const problems: string[] = [];
  if (Kind === 'connect-proxy') problems.push(...connectProxyProblems(definition));
  const sidecar = Connect?.SidecarService;
  if (GATEWAY_KINDS.has(Kind)) {
    if (Port === 0 && Kind !== 'ingress-gateway') problems.push(`Port must be non-zero for a ${Kind}`);
    if (sidecar !== undefined) problems.push(`A ${Kind} cannot have a sidecar service defined`);
  }
  if (sidecar?.ID !== undefined)
    problems.push('A SidecarService cannot specify an ID as this is managed by the agent');
  if (sidecar?.Connect?.SidecarService !== undefined)
    problems.push('A SidecarService cannot have a nested SidecarService');
  return problems;
}

function connectProxyProblems(definition: ServiceDefinition): string[] {
  const { Proxy: proxy, Port, Connect } = definition;
  const problems: string[] = [];
  if ((proxy?.DestinationServiceName ?? '').trim() === '')
    problems.push('Proxy.DestinationServiceName must be non-empty for Connect proxy services');
  if (Port === undefined) problems.push('Port must be set for a Connect proxy');
  if (Connect?.Native === true) problems.push('A Proxy cannot also be Connect Native, only typical services');
  for (const { DestinationName, LocalBindPort } of proxy?.Upstreams ?? []) {
    if (DestinationName === '') problems.push('upstream destination name cannot be empty');
    else if (LocalBindPort === 0) problems.push('upstream local bind port cannot be zero');
  }
  return problems;
}
