/** The agent's `docker` block: registers labelled containers. */

import type { Env } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import type { Logger } from '../../../../shared/log.ts';
import { TRUSTED } from '../../../acl/caller.ts';
import type { Config } from '../../../config/config.ts';
import { defineMetric } from '../../../lib/metric-definitions.ts';
import type { Metrics } from '../../../lib/metrics.ts';
import { tcpCheck } from '../../checks/tcp-check.ts';
import type { LocalAgent } from '../../registrar/types.ts';
import { Reconciler } from '../reconciler.ts';
import { AgentServices, type AgentServicesOptions, ownDefinition } from './agent-services.ts';
import { containerInstances, type DockerHost, mirrorCheckId } from './container-instances.ts';
import { ContainerWatch, type ContainerWatchOptions } from './container-watch.ts';
import { connectDocker } from './docker-api.ts';
import { PortProbes, type PortProbesOptions } from './port-probes.ts';

const UNREACHABLE = defineMetric(
  'gauge',
  'docker.unreachable',
  'boolean',
  '1 while the agent cannot read from Docker.',
);
const PROBLEMS = defineMetric(
  'gauge',
  'docker.problems',
  'problems',
  'Reasons why containers are not registered as labelled, or not resolvable.',
);

const PROBE_TIMEOUT_MS = 3000;

export interface DockerOptions extends Omit<AgentServicesOptions, 'clock' | 'exists'> {
  readonly config: DockerHost &
    Pick<Config, 'checkDeniedNetworks'> & { readonly docker: { readonly host: string } };
  readonly env: Env;
  readonly log: Logger;
  readonly metrics: Metrics;
  /** These two replace the daemon and the network in tests. */
  readonly connect?: ContainerWatchOptions['connect'];
  readonly probe?: PortProbesOptions['probe'];
}

/** @returns a function that stops it and leaves the services registered */
export function startDockerRegistration(options: DockerOptions): () => void {
  const { config, env, log, metrics } = options;
  const { connect = (signal) => connectDocker(config.docker.host, env.clock, signal) } = options;
  const watch: ContainerWatch = new ContainerWatch({
    connect,
    env,
    log,
    onChange: () => reconciler.wake(),
    tracked: () => target.containersInMaintenance(),
  });
  const target = new AgentServices({ ...options, clock: env.clock, exists: (id) => watch.exists(id) });
  const dialing = { clock: env.clock, denied: config.checkDeniedNetworks, timeoutMs: PROBE_TIMEOUT_MS };
  const probes = new PortProbes({
    local: options.local,
    clock: env.clock,
    probe: options.probe ?? ((address, signal) => tcpCheck({ ...dialing, address, tls: undefined })(signal)),
    isUnreachable: () => watch.isUnreachable,
    onResults: async (results) =>
      watch.running() === undefined ? target.reportProbed(results) : reconciler.wake(),
  });
  const reconciler = new Reconciler({
    env,
    log,
    target,
    desired() {
      const containers = watch.running();
      if (containers === undefined) return undefined;
      const desired = containerInstances(containers, config, watch.isUnreachable);
      target.retain(desired.instances, watch.isComplete());
      const instances = desired.instances.map((each) => ({
        ...each,
        health: probes.healthOf(each.id, each.health),
      }));
      return { ...desired, instances };
    },
    onPass: ({ problems }) => metrics.gauge(PROBLEMS).set(problems),
  });
  metrics.onCollect(() => metrics.gauge(UNREACHABLE).set(Number(watch.isUnreachable)));
  const stopped = new AbortController();
  void watch.run(stopped.signal);
  void reconciler.run(stopped.signal);
  const probing = probes.start(stopped.signal);
  return () => {
    probing.cancel();
    stopped.abort();
  };
}

/** For an agent that starts without Docker registration, where nothing would update its instances' health. Never rejects. */
export async function removeLeftovers(local: LocalAgent, token: string, log: Logger): Promise<void> {
  const ids = [...local.services().keys()].filter(
    (id) => ownDefinition(local, id) !== undefined && local.checks().has(mirrorCheckId(id)),
  );
  await Promise.all(
    ids.map((id) =>
      local.deregisterService({ ...TRUSTED, token }, id).then(
        () => log.warn('deregistered a container, because Docker registration is off', { service: id }),
        (error: unknown) =>
          log.error('failed to deregister a container', { service: id, error: messageOf(error) }),
      ),
    ),
  );
}
