/** Follows the running containers of a Docker daemon. */

import { createBackoff } from '../../../../shared/client/pacing.ts';
import { type Env, pause } from '../../../../shared/env.ts';
import { messageOf, systemCodeOf } from '../../../../shared/errors.ts';
import type { Logger } from '../../../../shared/log.ts';
import { at, textAt } from '../../cloud-join/cloud-api.ts';
import { failureLog, RESYNC_INTERVAL_MS, RETRY_BACKOFF } from '../reconciler.ts';
import { type Container, parseContainer, SIGKILL } from './container.ts';
import type { DockerApi } from './docker-api.ts';

/** The events after which a container is inspected. Podman sends `remove` instead of `destroy`. */
const CHANGES = /^(?:start|die|destroy|remove|pause|unpause|rename|health_status|connect|disconnect)\b/;
const DIED = 'died';
const FAILED = 'failed';

export interface RunningContainer extends Container {
  readonly isStopping: boolean;
}

export interface ContainerWatchOptions {
  readonly connect: (signal: AbortSignal) => Promise<DockerApi>;
  readonly env: Env;
  readonly log: Logger;
  readonly onChange: () => void;
  /** The IDs of containers to inspect even if they are not running. */
  readonly tracked: () => Iterable<string>;
}

/** Invariant: `#containers` is a complete listing plus later inspections. A failed request removes nothing from it. */
export class ContainerWatch {
  isUnreachable = false;
  readonly #options: ContainerWatchOptions;
  #containers: Map<string, Container> | undefined;
  /** When each container last got each signal, or died. Inspection does not show that a container is stopping. */
  readonly #stops = new Map<string, Map<number | typeof DIED, number>>();
  /** Containers of the first listing that have never been inspected. An earlier agent may have registered them. */
  #unknown: Set<string> | undefined;
  readonly #outdated = new Set<string>();
  #woken = Promise.withResolvers<void>();
  /** Starts early, so that the daemon replays a stop that began before the agent started. */
  #lastEventMs = 1000;

  constructor(options: ContainerWatchOptions) {
    this.#options = options;
  }

  /** Oldest first. Undefined until the first listing is complete. */
  running(): RunningContainer[] | undefined {
    if (this.#containers === undefined) return undefined;
    return [...this.#containers.values()]
      .flatMap((container) => {
        const got = (stop: number | typeof DIED) =>
          (this.#stops.get(container.id)?.get(stop) ?? 0) >= container.startedAtMs;
        return got(DIED) || !container.isRunning
          ? []
          : { ...container, isStopping: got(container.stopSignal) || got(SIGKILL) };
      })
      .sort((a, b) => a.startedAtMs - b.startedAtMs);
  }

  /** Whether a running or tracked container has not been removed. */
  exists(id: string): boolean {
    return this.#containers?.has(id) === true;
  }

  /** Whether every container that ran at the agent's start has been inspected or has exited. */
  isComplete(): boolean {
    return this.#unknown?.size === 0;
  }

  /** Resolves when the signal aborts. Never rejects. */
  async run(stopped: AbortSignal): Promise<void> {
    const { env, log, onChange } = this.#options;
    const failures = failureLog(log, 'reading from Docker');
    const backoff = createBackoff(env, RETRY_BACKOFF);
    const onListed = () => {
      this.isUnreachable = false;
      failures.succeeded();
    };
    while (!stopped.aborted) {
      try {
        await this.#follow(stopped, onListed);
      } catch (error) {
        if (stopped.aborted) return;
        if (!this.isUnreachable) backoff.reset();
        this.isUnreachable = true;
        failures.failed(error);
        onChange();
        await pause(env.clock, backoff.nextDelayMs(), stopped);
      }
    }
  }

  /** Subscribes, lists, and follows events for one interval. Starting over also replaces a dead connection. */
  async #follow(stopped: AbortSignal, onListed: () => void): Promise<void> {
    const { connect, env, onChange } = this.#options;
    const ended = new AbortController();
    const signal = AbortSignal.any([stopped, ended.signal]);
    let timer = env.clock.setTimer(RESYNC_INTERVAL_MS, () =>
      ended.abort(new Error('Docker did not respond')),
    );
    try {
      const docker = await connect(signal);
      const events = await docker.events(this.#lastEventMs);
      timer.cancel();
      this.#receive(events).catch((error: unknown) => ended.abort(error));
      await this.#list(docker, signal);
      onListed();
      onChange();
      let isDue = false;
      signal.addEventListener('abort', () => this.#woken.resolve(), { once: true });
      timer = env.clock.setTimer(RESYNC_INTERVAL_MS, () => {
        isDue = true;
        this.#woken.resolve();
      });
      while (!isDue && !signal.aborted) {
        this.#woken = Promise.withResolvers();
        await this.#inspectOutdated(docker, signal);
        await this.#woken.promise;
      }
      signal.throwIfAborted();
    } catch (error) {
      throw signal.aborted ? signal.reason : error;
    } finally {
      timer.cancel();
      ended.abort();
    }
  }

  /** Never waits for an inspection, so that a stop takes effect at once. */
  async #receive(events: AsyncIterable<unknown>): Promise<never> {
    for await (const event of events) {
      const action = textAt(event, 'Action');
      const attribute = (name: string) => textAt(event, 'Actor', 'Attributes', name);
      const id = at(event, 'Type') === 'network' ? attribute('container') : textAt(event, 'Actor', 'ID');
      const timeMs = Math.floor(Number(at(event, 'timeNano')) / 1e6);
      if (timeMs > 0) this.#lastEventMs = timeMs;
      if (id === '') continue;
      if (['start', 'destroy', 'remove'].includes(action)) this.#stops.delete(id);
      if (action === 'kill' || action === 'die') {
        const stop = action === 'die' ? DIED : Number(attribute('signal'));
        this.#stops.set(id, (this.#stops.get(id) ?? new Map()).set(stop, timeMs));
        this.#options.onChange();
      }
      if (!CHANGES.test(action)) continue;
      this.#outdated.add(id);
      this.#woken.resolve();
    }
    throw new Error('Docker closed the event stream');
  }

  async #list(docker: DockerApi, signal: AbortSignal): Promise<void> {
    const stopped = [...this.#stops.keys()];
    this.#outdated.clear();
    const listed = new Map<string, Container>();
    const failed = new Set<string>();
    for (const id of new Set([...(await docker.list()), ...this.#options.tracked()])) {
      const container = await this.#inspect(docker, id, signal);
      if (container === FAILED) failed.add(id);
      const latest = container === FAILED ? this.#containers?.get(id) : container;
      if (latest !== undefined) listed.set(id, latest);
    }
    this.#unknown = this.#unknown?.intersection(failed) ?? failed;
    this.#containers = listed;
    for (const id of stopped) if (!listed.has(id) && !this.#outdated.has(id)) this.#stops.delete(id);
  }

  async #inspectOutdated(docker: DockerApi, signal: AbortSignal): Promise<void> {
    for (const id of this.#outdated) {
      this.#outdated.delete(id);
      const container = await this.#inspect(docker, id, signal);
      if (container === FAILED) continue;
      this.#unknown?.delete(id);
      if (container === undefined) this.#containers?.delete(id);
      else this.#containers?.set(id, container);
      this.#options.onChange();
    }
  }

  /** @returns undefined if it has been removed. Docker can hang on one container, which must not hold up the others. */
  async #inspect(
    docker: DockerApi,
    id: string,
    signal: AbortSignal,
  ): Promise<Container | undefined | typeof FAILED> {
    try {
      const inspected = await docker.inspect(id);
      return inspected === undefined ? undefined : parseContainer(inspected);
    } catch (error) {
      // Of the system errors, only a reset can be specific to the container.
      const code = systemCodeOf(error);
      if (signal.aborted || (code !== undefined && code !== 'ECONNRESET')) throw error;
      this.#options.log.warn('cannot inspect a container', { container: id, error: messageOf(error) });
      return FAILED;
    }
  }
}
