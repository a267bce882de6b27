/** Persists the agent's services, checks and TTL states under data_dir. */

import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { fileNameOf } from '../../definitions/registration.ts';
import type { Label } from '../manifest/format.ts';
import type { Manifest } from '../manifest/manifest.ts';
import type { DamagedCheck } from './damaged-checks.ts';
import { DefinitionFiles, readFolder, type StoredFile } from './definition-files.ts';
import type { CheckRecord, ServiceRecord } from './local-state.ts';
import {
  decodeCheck,
  decodeService,
  decodeTtlState,
  encodeCheck,
  encodeService,
  encodeTtlState,
  type TtlState,
} from './persisted-form.ts';

export interface Persistence {
  /** Each resolves when it is on disk and rejects with the file system's error. */
  saveService(record: ServiceRecord): Promise<void>;
  removeService(serviceId: string): Promise<void>;
  saveCheck(record: CheckRecord): Promise<void>;
  /** Also removes the check's TTL state. */
  removeCheck(checkId: string): Promise<void>;
  removeTtlState(checkId: string): Promise<void>;
  /**
   * Writes in the background and logs failures. Skipped if the stored state is the same, has these callers and has
   * over half its TTL left.
   */
  saveTtlState(
    checkId: string,
    status: string,
    output: string,
    ttlMs: number,
    callers: readonly string[],
  ): void;
  load(): Promise<Persisted>;
  /** Resolves when everything is written. */
  close(): Promise<void>;
}

/** The readable items. Damaged files are logged and left in place. */
export interface Persisted {
  readonly services: readonly ServiceRecord[];
  readonly checks: readonly CheckRecord[];
  readonly damagedChecks: readonly DamagedCheck[];
  /** Unexpired states by check ID. */
  readonly ttlStates: ReadonlyMap<string, TtlState>;
  /** By check ID, also from expired states. See `RecentCallers`. */
  readonly callers: ReadonlyMap<string, readonly string[]>;
  /** A service was skipped, so seemingly orphaned checks may belong to it. */
  readonly hasDamagedServices: boolean;
}

/** For agents without a data_dir. */
export const NO_PERSISTENCE: Persistence = {
  saveService: () => Promise.resolve(),
  removeService: () => Promise.resolve(),
  saveCheck: () => Promise.resolve(),
  removeCheck: () => Promise.resolve(),
  removeTtlState: () => Promise.resolve(),
  saveTtlState: () => {},
  load: () =>
    Promise.resolve({
      services: [],
      checks: [],
      damagedChecks: [],
      ttlStates: new Map(),
      callers: new Map(),
      hasDamagedServices: false,
    }),
  close: () => Promise.resolve(),
};

export function createPersistence(
  dataDir: string,
  clock: Clock,
  log: Logger,
  manifest?: Manifest,
): Persistence {
  const files = new DefinitionFiles(manifest);
  const written = new Map<string, TtlState>();
  const serviceFolder = join(dataDir, 'services');
  const checkFolder = join(dataDir, 'checks');
  const stateFolder = join(checkFolder, 'state');
  const servicePath = (id: string) => join(serviceFolder, fileNameOf(id));
  const checkPath = (id: string) => join(checkFolder, fileNameOf(id));
  const statePath = (id: string) => join(stateFolder, fileNameOf(id));

  async function loadTtlStates(): Promise<Pick<Persisted, 'ttlStates' | 'callers'>> {
    const nowS = clock.nowMs() / 1000;
    const found = await loadFolder(stateFolder, decodeTtlState, ({ checkId }) => checkId, 'check state');
    const unexpired = found.items.filter(({ expiresAtS }) => expiresAtS > nowS);
    return {
      ttlStates: new Map(unexpired.map((state) => [state.checkId, state])),
      callers: new Map(found.items.map(({ checkId, callers = [] }) => [checkId, callers])),
    };
  }

  /** Renames files that use an older naming scheme. */
  async function loadFolder<T>(
    folder: string,
    decode: (text: string) => T,
    idOf: (item: T) => string,
    what: string,
  ): Promise<{ readonly items: T[]; readonly damagedPaths: string[] }> {
    const items: T[] = [];
    const damagedPaths: string[] = [];
    for (const file of await readFolder(folder)) {
      const item = decoded(file, decode, `Failed decoding ${what} file`, log);
      if (item === undefined) {
        damagedPaths.push(file.path);
        continue;
      }
      items.push(item);
      const path = join(folder, fileNameOf(idOf(item)));
      if (path !== file.path) await rename(file.path, path);
    }
    return { items, damagedPaths };
  }

  return {
    saveService: (record) =>
      files.writeListed(servicePath(record.service.ID), encodeService(record), [record.service.ID]),
    removeService: (id) => files.remove(servicePath(id)),
    saveCheck: (record) =>
      files.writeListed(checkPath(record.check.CheckID), encodeCheck(record), checkLabel(record)),
    async removeCheck(id) {
      written.delete(id);
      await Promise.all([files.remove(checkPath(id)), files.remove(statePath(id))]);
    },
    removeTtlState: (id) => files.remove(statePath(id)),
    saveTtlState(checkId, status, output, ttlMs, callers) {
      const nowMs = clock.nowMs();
      const before = written.get(checkId);
      const isSame =
        before?.status === status &&
        before.output === output &&
        callers.every((each) => before.callers?.includes(each));
      const leftMs = (before?.expiresAtS ?? 0) * 1000 - nowMs;
      // More than the TTL is left after the clock has been set back.
      if (isSame && leftMs > ttlMs / 2 && leftMs <= ttlMs) return;
      const expiresAtS = Math.floor((nowMs + ttlMs) / 1000);
      const state = { checkId, status, output, expiresAtS, callers };
      written.set(checkId, state);
      // No fsync: heartbeats are frequent, and the next one restores any state lost in a crash.
      const path = statePath(checkId);
      files.write(path, encodeTtlState(state), false).catch((error) => {
        written.delete(checkId);
        logWriteFailure(log, path, error);
      });
    },
    async load() {
      const states = await loadTtlStates();
      const services = await loadFolder(serviceFolder, decodeService, ({ service }) => service.ID, 'service');
      const checks = await loadFolder(checkFolder, decodeCheck, ({ check }) => check.CheckID, 'check');
      for (const { service } of services.items) manifest?.add(servicePath(service.ID), [service.ID]);
      for (const record of checks.items) manifest?.add(checkPath(record.check.CheckID), checkLabel(record));
      return {
        services: services.items,
        checks: checks.items,
        damagedChecks: [
          ...checks.damagedPaths.map((file) => ({ file, label: manifest?.labelOf(file) })),
          ...Array.from(manifest?.lostChecks ?? [], ([file, label]) => ({ file, label, isLost: true })),
        ],
        ...states,
        hasDamagedServices: services.damagedPaths.length > 0,
      };
    },
    close: () => files.idle(),
  };
}

function checkLabel({ check }: CheckRecord): Label {
  return [check.CheckID, check.ServiceID];
}

function decoded<T>(
  file: StoredFile,
  decode: (text: string) => T,
  failure: string,
  log: Logger,
): T | undefined {
  try {
    if (file.content instanceof Error) throw file.content;
    return decode(file.content);
  } catch (error) {
    log.error(failure, {
      file: file.path,
      error: messageOf(error),
      remedy:
        'repeat its registration or heartbeat, or delete the file and restart. A check of a service stays critical until it is deregistered',
    });
    return undefined;
  }
}

function logWriteFailure(log: Logger, path: string, error: unknown): void {
  log.error('failed to write file', { file: path, error: messageOf(error) });
}
