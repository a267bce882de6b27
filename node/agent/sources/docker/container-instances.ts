/** Derives service instances from containers, with Registrator's names and IDs. */

import { DOCKER_OWNER, withOwner } from '../../../../shared/instances/canonical-definition.ts';
import type { CheckDefinition, ServiceDefinition } from '../../../../shared/model/definitions.ts';
import { isAnyAddress } from '../../../config/addresses.ts';
import type { Config } from '../../../config/config.ts';
import type { CheckResult } from '../../checks/types.ts';
import { type DesiredSet, dnsProblem, type Instance, nameProblem, parseTags } from '../reconciler.ts';
import type { Binding, Container } from './container.ts';
import type { RunningContainer } from './container-watch.ts';
import {
  checkOf,
  isOn,
  LabelError,
  labelledPorts,
  metaOf,
  nameLabels,
  ownSettings,
  settingsOf,
} from './labels.ts';

/**
 * The check that mirrors Docker is a TTL check, because its status then survives a restart of the agent. It expires
 * only if the agent can neither list the containers nor probe the port for this long after its start.
 */
const MIRROR_TTL_NS = 24 * 3600e9;

export const mirrorCheckId = (serviceId: string): string => `docker:${serviceId}`;
export const labelCheckId = (serviceId: string): string => `service:${serviceId}`;

export interface ContainerInstance extends Instance {
  readonly definition: ServiceDefinition;
  readonly health: CheckResult;
  /** Stays the same when the container is restarted or renamed. */
  readonly identity: Identity;
  /** Changes when the container is restarted or replaced. */
  readonly run: string;
}

export interface Identity {
  readonly containerId: string;
  /** Such as `80/tcp`. */
  readonly port: string;
}

export type DockerHost = Pick<Config, 'nodeName' | 'advertiseAddress'> & {
  readonly docker: Pick<Config['docker'], 'address' | 'network'>;
};

/** @param isStale whether the daemon is unreachable */
export function containerInstances(
  containers: readonly RunningContainer[],
  host: DockerHost,
  isStale: boolean,
): DesiredSet<ContainerInstance> {
  const sets = containers.map((container) => instancesOf(container, containers, host, isStale));
  return {
    instances: sets.flatMap(({ instances }) => instances),
    problems: sets.flatMap(({ problems }) => problems),
  };
}

function instancesOf(
  container: RunningContainer,
  all: readonly Container[],
  host: DockerHost,
  isStale: boolean,
): DesiredSet<ContainerInstance> {
  const named = nameLabels(container);
  if (named.size === 0) return { instances: [], problems: [] };
  const origin = `container ${container.name}`;
  const ports = reachablePorts(container, [...named.keys()], all, host);
  if (typeof ports === 'string') return { instances: [], problems: [{ origin, error: ports }] };
  const errors = unusedLabels(container, named, [...ports.keys()], host);
  const { status, output } = healthOf(container);
  const health = { status, output: isStale ? `${output} (last known state: Docker is unreachable)` : output };
  const run = `${container.id} ${container.startedAtMs}`;
  const instances: ContainerInstance[] = [];
  for (const [port, binding] of ports)
    try {
      const definition = definitionOf(container, port, binding, ports.size > 1, host);
      if (definition === undefined) continue;
      const identity = { containerId: container.id, port };
      instances.push({ id: definition.ID, origin, definition, health, identity, run });
      const unresolvable = dnsProblem(definition.Name);
      if (unresolvable !== undefined) errors.push(unresolvable);
    } catch (error) {
      if (!(error instanceof LabelError)) throw error;
      errors.push(error.message);
    }
  if (instances.length === 0 && errors.length === 0)
    errors.push('every port is ignored or has an empty name');
  return { instances, problems: errors.map((error) => ({ origin, error })) };
}

/** Finds names without a reachable port, and settings for a port that does not exist, such as the host's port. */
function unusedLabels(
  container: Container,
  named: ReadonlyMap<string, string>,
  reachable: readonly string[],
  host: DockerHost,
): string[] {
  const missing = isPublishingNeeded(container, host) ? 'published' : 'exposed';
  const names = [...named].flatMap(([port, label]) => {
    if (port === '') return reachable.length > 0 ? [] : `${label}: no port is ${missing}`;
    return hasPort(reachable, port) ? [] : `${label}: port ${port} is not ${missing}`;
  });
  const others = [...labelledPorts(container)]
    .filter((port) => !named.has(port) && !hasPort([...container.ports.keys(), ...reachable], port))
    .filter((port) => !isOn(settingsOf(container, port).get('ignore')))
    .flatMap((port) =>
      ownSettings(container, port).map(({ label }) => `${label}: the container has no port ${port}`),
    );
  return [...names, ...others];
}

/** @param keys such as `80/tcp` */
function hasPort(keys: readonly string[], port: string): boolean {
  return keys.some((key) => key.startsWith(`${port}/`));
}

function isPublishingNeeded({ networkMode }: Container, { docker }: DockerHost): boolean {
  return docker.address === 'host' && networkMode !== 'host';
}

/** @returns where clients reach each port, by `80/tcp`, or a problem */
function reachablePorts(
  container: Container,
  named: readonly string[],
  all: readonly Container[],
  host: DockerHost,
): Map<string, Binding> | string {
  // With `--network container:OTHER`, the addresses and published ports are the other container's.
  const shared = /^container:(.+)/.exec(container.networkMode)?.[1];
  const owner =
    shared === undefined ? container : all.find(({ id, name }) => id === shared || name === shared);
  if (owner === undefined) return 'the container whose network it shares is not running';
  const exposed = [...container.ports.keys()];
  const unexposed = named.filter((port) => isPort(port) && !hasPort(exposed, port));
  const keys = [...exposed, ...unexposed.map((port) => `${port}/tcp`)];
  if (isPublishingNeeded(owner, host))
    return new Map(
      keys.flatMap((key) => {
        const binding = publishedAt(owner.ports.get(key) ?? [], host);
        return binding === undefined ? [] : [[key, binding]];
      }),
    );
  const { network } = host.docker;
  const addresses = [...owner.addresses].filter(([name]) => network === '' || name === network);
  const address = owner.networkMode === 'host' ? host.advertiseAddress : addresses[0]?.[1];
  if (address === undefined) return `it has no address${network && ` on the network ${network}`}`;
  if (addresses.length > 1) return 'it is on several networks: set docker.network to choose one';
  return new Map(keys.map((key) => [key, { address, port: Number.parseInt(key, 10) }]));
}

function isPort(text: string): boolean {
  return Number(text) >= 1 && Number(text) <= 65_535;
}

/** One port is one instance. Its IPv4 and IPv6 bindings can have different host ports. */
function publishedAt(bindings: readonly Binding[], { advertiseAddress }: DockerHost): Binding | undefined {
  const isWildcard = ({ address }: Binding) => address === '' || isAnyAddress(address);
  const ofFamily = bindings.filter(({ address }) => address.includes(':') === advertiseAddress.includes(':'));
  const binding = ofFamily.find(isWildcard) ?? ofFamily[0] ?? bindings[0];
  return binding && isWildcard(binding) ? { address: advertiseAddress, port: binding.port } : binding;
}

/** @returns undefined if the port has no name or is ignored @throws LabelError */
function definitionOf(
  container: Container,
  key: string,
  { address, port }: Binding,
  hasSeveralPorts: boolean,
  { nodeName }: DockerHost,
): (ServiceDefinition & { ID: string }) | undefined {
  const [exposed = '', protocol = 'tcp'] = key.split('/');
  const settings = settingsOf(container, exposed);
  const name = settings.get('name');
  if (name === undefined || isOn(settings.get('ignore'))) return undefined;
  const Name = hasSeveralPorts && !name.isForPort ? `${name.value}-${exposed}` : name.value;
  const problem = nameProblem(Name);
  if (problem !== undefined) throw new LabelError(name, problem);
  const suffixes = protocol === 'tcp' ? [] : [protocol];
  const ID = settings.get('id')?.value ?? [nodeName, container.name, exposed, ...suffixes].join(':');
  const declared = checkOf(settings, address, port);
  const Checks: CheckDefinition[] = [
    { CheckID: mirrorCheckId(ID), Name: 'Docker container', TTL: MIRROR_TTL_NS },
    ...(declared === undefined ? [] : [{ ...declared, CheckID: labelCheckId(ID) }]),
  ];
  const definition = {
    Name,
    Tags: [...parseTags(settings.get('tags')?.value ?? ''), ...suffixes],
    Address: address,
    Port: port,
    Meta: metaOf(settings),
    Checks,
  };
  return { ...withOwner(definition, DOCKER_OWNER), ID };
}

function healthOf({ isStopping, isPaused, health }: RunningContainer): CheckResult {
  const state = isStopping ? 'stopping' : isPaused ? 'paused' : health || 'running';
  const isServing = !['stopping', 'paused', 'starting', 'unhealthy'].includes(state);
  return { status: isServing ? 'passing' : 'critical', output: `The container is ${state}` };
}
