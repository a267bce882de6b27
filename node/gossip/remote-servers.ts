/**
 * Keeps the other datacenters' servers in a file. Gossip tells a restarted server only of live members, so it would take
 * a failed datacenter for one that does not exist.
 */

import { readFile, rename, writeFile } from 'node:fs/promises';
import type { Clock } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import {
  int,
  listOf,
  mapOf,
  optional,
  type Static,
  struct,
  text,
  validationError,
} from '../../shared/model/schema.ts';
import { type BackgroundSave, backgroundSave } from './background-save.ts';
import type { RememberedMember } from './serf/context.ts';
import type { GossipMember } from './types.ts';

const SavedServers = listOf(
  struct('', {
    name: text(),
    address: text(),
    port: int(),
    tags: mapOf(text()),
    failedAtMs: optional(int('Unix milliseconds.')),
  }),
);
type SavedServers = Static<typeof SavedServers>;

/** No method rejects, because a server works without the file. */
export class RemoteServers {
  readonly #save: BackgroundSave;
  readonly #path: string;
  readonly #clock: Clock;
  readonly #log: Logger;
  #servers: SavedServers = [];

  constructor(path: string, clock: Clock, log: Logger) {
    this.#path = path;
    this.#clock = clock;
    this.#log = log;
    this.#save = backgroundSave(
      clock,
      () => this.#write(),
      (error) =>
        log.error('serf: Failed to save the servers of other datacenters', { error: messageOf(error) }),
    );
  }

  async load(): Promise<RememberedMember[]> {
    try {
      const saved: unknown = JSON.parse(await readFile(this.#path, 'utf8'));
      const problem = validationError(SavedServers, saved);
      if (problem !== undefined) throw new Error(problem);
      this.#servers = saved as SavedServers;
    } catch (error) {
      if (Object(error).code !== 'ENOENT')
        this.#log.warn('serf: Failed to read the servers of other datacenters', {
          file: this.#path,
          error: messageOf(error),
        });
    }
    const nowMs = this.#clock.nowMs();
    return this.#servers.map(({ failedAtMs = nowMs, ...server }) => ({
      ...server,
      failedForMs: Math.max(0, nowMs - failedAtMs),
    }));
  }

  save(members: readonly GossipMember[], ownDatacenter: string | undefined): void {
    const failures = new Map(this.#servers.map(({ name, failedAtMs }) => [name, failedAtMs]));
    const servers = members
      .filter(({ status, tags }) => status !== 'left' && tags.dc !== ownDatacenter)
      .map(({ name, address, port, tags, status }) => ({
        name,
        address,
        port,
        tags,
        ...(status === 'failed' && { failedAtMs: failures.get(name) ?? Math.floor(this.#clock.nowMs()) }),
      }));
    if (JSON.stringify(servers) === JSON.stringify(this.#servers)) return;
    this.#servers = servers;
    this.#save.request();
  }

  close(): Promise<void> {
    return this.#save.close();
  }

  async #write(): Promise<void> {
    await writeFile(`${this.#path}.tmp`, JSON.stringify(this.#servers), { mode: 0o600, flush: true });
    await rename(`${this.#path}.tmp`, this.#path);
  }
}
