/** Derives service instances from containers, with Registrator's names and IDs. */

import { DOCKER_OWNER, withOwner } from '../../../../shared/apply/definition.ts';
import type { CheckDefinition, ServiceDefinition } from '../../../../shared/model/definitions.ts';
import { isAnyAddress } from '../../../config/addresses.ts';
import type { Config } from '../../../config/config.ts';
import type { CheckResult } from '../../checks/types.ts';
import { type DesiredSet, type Instance, nameProblem, type Problem, parseTags } from '../reconciler.ts';
import type { Binding, Container } from './container.ts';
import type { RunningContainer } from './container-watch.ts';
import { checkOf, isOn, LabelError, metaOf, nameLabels, settingsOf } from './labels.ts';

/**
 * The check that mirrors Docker is a TTL check, because its status then survives a restart of the agent. It expires
 * only if the agent cannot list the containers for this long after its start.
 */
const MIRROR_TTL_NS = 24 * 3600e9;

export const mirrorCheckId = (serviceId: string): string => `docker:${serviceId}`;

export interface ContainerInstance extends Instance {
  readonly definition: ServiceDefinition;
  readonly health: CheckResult;
  /** Changes when the container is restarted or replaced. */
  readonly run: string;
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
  const instances: ContainerInstance[] = [];
  const problems: Problem[] = [];
  for (const container of containers) {
    const named = nameLabels(container);
    if (named.size === 0 || isOn(settingsOf(container, '').get('ignore'))) continue;
    const origin = `container ${container.name}`;
    const ports = reachablePorts(container, [...named.keys()], containers, host);
    if (typeof ports === 'string') {
      problems.push({ origin, error: ports });
      continue;
    }
    const missing = isPublishingNeeded(container, host) ? 'published' : 'exposed';
    for (const [port, label] of named)
      if (![...ports.keys()].some((key) => port === '' || key.startsWith(`${port}/`)))
        problems.push({
          origin,
          error: `${label}: ${port === '' ? 'no port is' : `port ${port} is not`} ${missing}`,
        });
    const { status, output } = healthOf(container);
    const health = {
      status,
      output: isStale ? `${output} (last known state: Docker is unreachable)` : output,
    };
    for (const [key, binding] of ports)
      try {
        const definition = definitionOf(container, key, binding, ports.size > 1, host);
        const run = `${container.id} ${container.startedAtMs}`;
        if (definition !== undefined) instances.push({ id: definition.ID, origin, definition, health, run });
      } catch (error) {
        if (!(error instanceof LabelError)) throw error;
        problems.push({ origin, error: error.message });
      }
  }
  return { instances, problems };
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
  const unexposed = named.filter(
    (port) => isPort(port) && !exposed.some((key) => key.startsWith(`${port}/`)),
  );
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
    ...(declared === undefined ? [] : [{ ...declared, CheckID: `service:${ID}` }]),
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
