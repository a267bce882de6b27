/**
 * What `move` remembers between runs: how Consul ran, and how far an unfinished move got. It is kept below the
 * configuration directory, which the agent's user cannot write.
 */

import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, realEnv } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { makeFolder } from '../../agent/data-dir.ts';
import { DataDirInUseError, type DataDirLock, lockDataDir } from '../../agent/data-dir-lock.ts';
import { DefinitionFiles } from '../../agent/local/definition-files.ts';
import type { TtlState } from '../../agent/local/persisted-form.ts';
import type { Fields } from '../sources/contents.ts';
import { withStandardUmask } from './machine-account.ts';
import type { Origin } from './machine-config.ts';
import type { Replacement } from './machine-files.ts';

/** Everything that finishing or undoing a move needs. */
export interface Progress {
  /** A later run undoes a move that is `replacing`, and tries to finish one that is `starting`. */
  readonly stage: 'replacing' | 'starting' | 'moved' | 'undone';
  readonly to: 'Consul' | 'Proconsul';
  readonly name: string;
  /** `host:port`. */
  readonly gossipAddress: string;
  /** The node with the services and checks that move. */
  readonly node: Fields;
  readonly ttlStates: readonly TtlState[];
  /** When the stand-in, and with it the statuses in `node`, expires. */
  readonly expiresAtMs: number;
  readonly fromData: string;
  readonly replacements: readonly Replacement[];
  /** The systemd units that ran and depend on the agent. */
  readonly dependents: readonly string[];
  /** Whether the next agent's unit was a placeholder. */
  readonly wasPlaceholder: boolean;
}

export class Journal {
  readonly progressFile: string;
  readonly #files = new DefinitionFiles();
  readonly #configDir: string;
  readonly #folder: string;
  readonly #originFile: string;

  constructor(configDir: string) {
    this.#configDir = configDir;
    this.#folder = join(configDir, 'move');
    this.progressFile = join(this.#folder, 'progress.json');
    this.#originFile = join(this.#folder, 'origin.json');
  }

  /** Required for writing. @throws Error if another `move` runs on this machine */
  async lock(clock: Clock): Promise<DataDirLock> {
    withStandardUmask(() => {
      makeFolder(this.#configDir, 0o755);
      makeFolder(this.#folder, 0o700);
    });
    try {
      return await lockDataDir(this.#folder, { clock, random: realEnv.random });
    } catch (error) {
      throw error instanceof DataDirInUseError ? new Error('Another move is running on this machine') : error;
    }
  }

  origin(): Origin | undefined {
    return read(this.#originFile);
  }

  progress(): Progress | undefined {
    return read(this.progressFile);
  }

  saveOrigin(origin: Origin): Promise<void> {
    return this.#files.write(this.#originFile, JSON.stringify(origin));
  }

  async save(progress: Progress): Promise<Progress> {
    await this.#files.write(this.progressFile, JSON.stringify(progress));
    return progress;
  }

  clear(): void {
    rmSync(this.progressFile, { force: true });
  }
}

function read<T>(path: string): T | undefined {
  try {
    return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as T) : undefined;
  } catch (error) {
    throw new Error(`${path}: ${messageOf(error)}`);
  }
}
