/** The agent's `docker` block: registers labelled containers. */

import type { Env } from '../../../../shared/env.ts';
import type { Logger } from '../../../../shared/log.ts';
import { defineMetric } from '../../../lib/metric-definitions.ts';
import type { Metrics } from '../../../lib/metrics.ts';
import { Reconciler } from '../reconciler.ts';
import { AgentServices, type AgentServicesOptions } from './agent-services.ts';
import { containerInstances, type DockerHost } from './container-instances.ts';
import { ContainerWatch, type ContainerWatchOptions } from './container-watch.ts';
import { connectDocker } from './docker-api.ts';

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

export interface DockerOptions extends Omit<AgentServicesOptions, 'clock' | 'exists'> {
  readonly config: DockerHost & { readonly docker: { readonly host: string } };
  readonly env: Env;
  readonly log: Logger;
  readonly metrics: Metrics;
  /** Replaces the daemon in tests. */
  readonly connect?: ContainerWatchOptions['connect'];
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
  const reconciler = new Reconciler({
    env,
    log,
    target,
    desired() {
      const containers = watch.running();
      if (containers === undefined) return undefined;
      const desired = containerInstances(containers, config, watch.isUnreachable);
      target.retain(desired.instances, watch.isComplete());
      return desired;
    },
    onPass: ({ problems }) => metrics.gauge(PROBLEMS).set(problems),
  });
  metrics.onCollect(() => metrics.gauge(UNREACHABLE).set(Number(watch.isUnreachable)));
  const stopped = new AbortController();
  void watch.run(stopped.signal);
  void reconciler.run(stopped.signal);
  return () => stopped.abort();
}
