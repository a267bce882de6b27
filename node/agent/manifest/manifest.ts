/** Maintains the file `manifest`, a journal of the files whose deletion would leave a valid data directory. */

import { existsSync } from 'node:fs';
import { type FileHandle, open, rename, rm } from 'node:fs/promises';
import { join, relative, sep } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { isMaintenanceCheck } from '../../../shared/model/instance-state.ts';
import { syncDirectory } from '../../lib/sync-directory.ts';
import { encodeLine, FIXED_PATHS, type Label, MANIFEST_FILE, missingFiles, readManifest } from './format.ts';

/** The journal is compacted once it has this many more appended lines than entries. */
const SLACK_LINES = 1000;

/**
 * Invariant: a file is listed after it is written and unlisted before it is removed, so a crash never looks like a loss.
 * No method rejects, because the agent works without a manifest.
 */
export class Manifest {
  /** The files of instances' checks that were missing at the start. Each stays listed until its check is deregistered. */
  readonly lostChecks = new Map<string, Label>();
  readonly #dataDir: string;
  readonly #path: string;
  readonly #log: Logger;
  #labels = new Map<string, Label>();
  #isOpen = false;
  /** Undefined if the next write must replace the file. */
  #journal: FileHandle | undefined;
  #appendedLines = 0;
  /** The lines of the next write by path; undefined if none is scheduled. */
  #batch: Map<string, Label | undefined> | undefined;
  #written: Promise<void> = Promise.resolve();
  #hasFailed = false;

  constructor(dataDir: string, log: Logger) {
    this.#dataDir = dataDir;
    this.#path = join(dataDir, MANIFEST_FILE);
    this.#log = log;
  }

  /** Logs the missing files, and unlists all but `lostChecks`. Call it with the directory locked, before anything creates them again. */
  async open(): Promise<void> {
    const stored = await readManifest(this.#dataDir);
    this.#labels = new Map([...stored.labels].filter(([path]) => existsSync(join(this.#dataDir, path))));
    for (const { path, ...loss } of missingFiles(this.#dataDir, stored)) {
      const file = join(this.#dataDir, path);
      this.#log.error('a file of the data directory is missing', { file, ...loss });
      const label = stored.labels.get(path) ?? [];
      const [CheckID = '', serviceId] = label;
      if (!serviceId || isMaintenanceCheck({ CheckID })) continue;
      this.#labels.set(path, label);
      this.lostChecks.set(file, label);
    }
    this.#isOpen = true;
    this.#nextBatch();
    await this.#written;
  }

  /** Lists the existing files that have fixed names. */
  addFixedFiles(): void {
    for (const file of FIXED_PATHS.map((path) => join(this.#dataDir, path)))
      if (existsSync(file)) this.add(file, []);
  }

  labelOf(file: string): Label | undefined {
    return this.#labels.get(this.#keyOf(file));
  }

  /** Writes in the background. If a crash loses the line, the next start lists the file. */
  add(file: string, label: Label): void {
    const path = this.#keyOf(file);
    if (!this.#isOpen || isDeepStrictEqual(this.#labels.get(path), label)) return;
    this.#labels.set(path, label);
    this.#nextBatch().set(path, label);
  }

  /** Resolves when the file may be removed. */
  async remove(file: string): Promise<void> {
    const path = this.#keyOf(file);
    if (!this.#isOpen || !this.#labels.delete(path)) return;
    this.#nextBatch().set(path, undefined);
    await this.#written;
  }

  async close(): Promise<void> {
    this.#isOpen = false;
    await this.#written;
    await this.#closeJournal();
  }

  #keyOf(file: string): string {
    return relative(this.#dataDir, file).replaceAll(sep, '/');
  }

  #nextBatch(): Map<string, Label | undefined> {
    if (this.#batch !== undefined) return this.#batch;
    const batch = new Map<string, Label | undefined>();
    this.#batch = batch;
    this.#written = this.#written.then(() => {
      this.#batch = undefined;
      return this.#write(batch).catch((error: unknown) => this.#discard(error));
    });
    return batch;
  }

  async #write(batch: ReadonlyMap<string, Label | undefined>): Promise<void> {
    this.#appendedLines += batch.size;
    if (this.#journal === undefined || this.#appendedLines > this.#labels.size + SLACK_LINES)
      return this.#replace();
    await this.#journal.appendFile(linesOf(batch));
    if ([...batch.values()].includes(undefined)) await this.#journal.datasync();
  }

  async #replace(): Promise<void> {
    await this.#closeJournal();
    this.#journal = await open(`${this.#path}.tmp`, 'w', 0o600);
    await this.#journal.appendFile(linesOf(this.#labels));
    await this.#journal.datasync();
    await rename(`${this.#path}.tmp`, this.#path);
    await syncDirectory(this.#dataDir);
    this.#appendedLines = 0;
    this.#hasFailed = false;
  }

  /** An outdated manifest would report false losses, and a full disk must not prevent a deregistration. */
  async #discard(error: unknown): Promise<void> {
    if (!this.#hasFailed)
      this.#log.error('failed to write file', { file: this.#path, error: messageOf(error) });
    this.#hasFailed = true;
    await this.#closeJournal();
    await Promise.allSettled([rm(this.#path), rm(`${this.#path}.tmp`)]);
  }

  async #closeJournal(): Promise<void> {
    const journal = this.#journal;
    this.#journal = undefined;
    // Every line that must be durable has been synced.
    await journal?.close().catch(() => undefined);
  }
}

function linesOf(labels: ReadonlyMap<string, Label | undefined>): string {
  return Array.from(labels, ([path, label]) => encodeLine(path, label)).join('');
}
