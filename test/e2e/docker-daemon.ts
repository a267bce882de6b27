/** A private Docker daemon with its own socket, data and network namespace. It never touches the host's daemon. */

import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type LocalProcess, startProcess } from '../../launch/process.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';

/** `.ci/run` installs Compose here. Without Buildx it builds with the daemon's classic builder, not with Bake. */
export const DOCKER_PLUGINS = join(import.meta.dirname, '../../.cache/conda/docker-compose/bin');

export class DockerDaemon {
  readonly socket: string;
  /** Points the Docker client at this daemon. */
  readonly env: NodeJS.ProcessEnv;
  readonly #folder: string;
  #process: LocalProcess | undefined;

  constructor(folder: string, moreEnv: NodeJS.ProcessEnv = {}) {
    this.#folder = folder;
    this.socket = join(folder, 'docker.sock');
    const config = join(folder, 'client');
    this.env = {
      ...process.env,
      ...moreEnv,
      // Debian's client, which matches its daemon.
      PATH: `/usr/bin:${process.env.PATH}`,
      DOCKER_CONFIG: config,
      DOCKER_HOST: `unix://${this.socket}`,
    };
    mkdirSync(config);
    writeFileSync(join(config, 'config.json'), JSON.stringify({ cliPluginsExtraDirs: [DOCKER_PLUGINS] }));
  }

  /** Runs the Docker client. */
  readonly docker = (...args: string[]) => promisify(execFile)('docker', args, { env: this.env });

  /** @param namespace the name of a network namespace, such as `Network.hub` */
  async start(namespace: string, ...flags: string[]): Promise<void> {
    const daemon = startProcess({
      name: 'dockerd',
      program: 'nsenter',
      args: [
        `--net=/run/netns/${namespace}`,
        'dockerd',
        `--host=${this.env.DOCKER_HOST}`,
        `--data-root=${this.#folder}/data`,
        `--exec-root=${this.#folder}/exec`,
        `--pidfile=${this.#folder}/pid`,
        ...flags,
      ],
    });
    this.#process = daemon;
    await eventually(async () => {
      if (!daemon.isRunning()) throw new AbortPolling(daemon.output());
      return (await this.docker('version')).stdout;
    }, 'the daemon');
  }

  async stop(): Promise<void> {
    await this.#process?.stop('SIGTERM', 120_000);
  }
}
