/** The files that `move` hands from one agent to the other, and how it takes them back. */

import { createHash } from 'node:crypto';
import {
  existsSync,
  lchownSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { messageOf } from '../../../shared/errors.ts';
import { makeFolder } from '../../agent/data-dir.ts';
import type { CheckRecord, ServiceRecord } from '../../agent/local/local-state.ts';
import { endOf } from '../../agent/local/local-state.ts';
import {
  decodeCheck,
  decodeService,
  encodeCheck,
  encodeService,
  encodeTtlState,
  type TtlState,
} from '../../agent/local/persisted-form.ts';
import { MANIFEST_FILE } from '../../agent/manifest/format.ts';
import { requirePermitted } from '../../definitions/prepare.ts';
import { fileNameOf } from '../../definitions/registration.ts';
import { forRelease } from './consul-release.ts';
import { isRoot, withStandardUmask } from './machine-account.ts';
import { GENERATED_FILE, type NextConfig } from './machine-config.ts';

export interface Handover extends Pick<NextConfig, 'config' | 'fromData' | 'toData' | 'generated'> {
  /** The next agent's user. */
  readonly account: Owner;
  /** Only on the way to Consul: its release. */
  readonly release?: string | undefined;
}

/** Entries of a folder that `handOver` replaces. It is plain data, so that a later run can undo the replacement. */
export interface Replacement {
  readonly folder: string;
  readonly names: readonly string[];
  /** Those of `names` that existed before. */
  readonly existing: readonly string[];
}

interface Owner {
  readonly uid: number;
  readonly gid: number;
}

const BACKUP_FOLDER = 'before-move';
const TOKEN_FILE = 'acl-tokens.json';
const WHOLE_FILES = ['node-id', TOKEN_FILE];

/** The services and checks that were registered through the agent's API. @throws Error for a damaged file */
export function readRegistrations(dataDir: string): {
  readonly services: readonly ServiceRecord[];
  readonly checks: readonly CheckRecord[];
} {
  const read = <T>(folder: string, decode: (content: string) => T) =>
    (existsSync(folder) ? readdirSync(folder, { withFileTypes: true }) : [])
      .filter((entry) => entry.isFile() && !/\.tmp$|-[\da-f-]{36}$/.test(entry.name))
      .map(({ name }) => {
        try {
          return decode(readFileSync(join(folder, name), 'utf8'));
        } catch (error) {
          throw new Error(`${join(folder, name)}: ${messageOf(error)}`);
        }
      });
  return {
    services: read(join(dataDir, 'services'), decodeService),
    checks: read(join(dataDir, 'checks'), decodeCheck),
  };
}

/**
 * The files for the next agent's data directory. Registrations are encoded anew, because Consul rejects those of
 * releases up to 0.4.0.
 *
 * @returns the content by relative path, and a line for each part that the next agent would not load
 */
export function dataFiles({ config, fromData, release }: Handover): {
  files: Map<string, string>;
  problems: string[];
} {
  const files = new Map<string, string>();
  const problems: string[] = [];
  const add = (what: string, path: string, own: string) => {
    const { content, losses } =
      release === undefined ? { content: own, losses: [] } : forRelease(release, own);
    files.set(path, content);
    problems.push(...losses.map((loss) => `${what}: ${loss}`));
  };
  const nameOf = release === undefined ? fileNameOf : consulFileName;
  for (const name of WHOLE_FILES.filter((each) => existsSync(join(fromData, each)))) {
    const content = readFileSync(join(fromData, name), 'utf8');
    if (name === TOKEN_FILE) add("the agent's tokens", name, content);
    else files.set(name, content);
  }
  const { checks, services } = readRegistrations(fromData);
  for (const record of services)
    add(`the service ${record.service.ID}`, `services/${nameOf(record.service.ID)}`, encodeService(record));
  for (const record of checks) {
    const what = `the check ${record.check.CheckID}`;
    add(what, `checks/${nameOf(record.check.CheckID)}`, encodeCheck(record));
    const end = endOf(record);
    if (release !== undefined && end !== undefined)
      problems.push(
        `${what}: Consul would not end the maintenance at ${end}. Wait, disable it, or enable it without -for`,
      );
    try {
      requirePermitted(record.definition ?? {}, record.source, config);
    } catch (error) {
      problems.push(`${what}: ${messageOf(error)}`);
    }
  }
  return { files, problems };
}

/** Removes earlier backups, which `undo` would otherwise restore. */
export function planReplacements({ generated, toData }: Handover): Replacement[] {
  const replacement = (folder: string, names: readonly string[]) => ({
    folder,
    names,
    existing: names.filter((name) => existsSync(join(folder, name))),
  });
  const data = [...WHOLE_FILES, 'services', 'checks'];
  // Consul keeps its `serf` folder, which has the gossip keys that were installed since it was configured.
  const replacements =
    generated === undefined
      ? [replacement(toData, data)]
      : [
          replacement(toData, [...data, 'serf', MANIFEST_FILE]),
          replacement(generated.folder, [GENERATED_FILE]),
        ];
  commit(replacements);
  return replacements;
}

/** Sets the replaced entries aside and writes the next agent's files. Call it after the old agent has stopped. */
export function handOver(
  handover: Handover,
  replacements: readonly Replacement[],
  ttlStates: readonly TtlState[],
): void {
  const { account, generated, release, toData } = handover;
  const { files, problems } = dataFiles(handover);
  if (problems.length > 0) throw new Error(problems.join('; '));
  withStandardUmask(() => {
    if (!existsSync(toData)) {
      makeFolder(dirname(toData), 0o755);
      mkdirSync(toData, 0o750);
      own(toData, account);
    }
    for (const { existing, folder } of replacements) {
      makeFolder(folder, 0o755);
      mkdirSync(join(folder, BACKUP_FOLDER), 0o700);
      for (const name of existing) renameSync(join(folder, name), join(folder, BACKUP_FOLDER, name));
    }
  });
  writeFiles(toData, files, 0o600, account);
  writeTtlStates(toData, release !== undefined, ttlStates, account);
  if (generated === undefined) return;
  const owner = { uid: statSync(generated.folder).uid, gid: account.gid };
  writeFiles(generated.folder, [[GENERATED_FILE, generated.content]], 0o640, owner);
}

/** An agent restores a TTL check's status only from a heartbeat, which a check that began as passing may lack. */
export function writeTtlStates(
  dataDir: string,
  isConsul: boolean,
  states: readonly TtlState[],
  owner: Owner = statSync(dataDir),
): void {
  const pathOf = (name: string) => `checks/state/${name}`;
  // Later releases of Consul prefer a file of this name.
  for (const { checkId } of states) rmSync(join(dataDir, pathOf(fileNameOf(checkId))), { force: true });
  const nameOf = isConsul ? consulFileName : fileNameOf;
  const files = states.map((state) => [pathOf(nameOf(state.checkId)), encodeTtlState(state)] as const);
  writeFiles(dataDir, files, 0o600, owner);
}

/** Puts the original entries back, however far `handOver` or an earlier `undo` got. */
export function undo(replacements: readonly Replacement[]): void {
  for (const { existing, folder, names } of replacements)
    for (const name of names) {
      const backup = join(folder, BACKUP_FOLDER, name);
      if (existing.includes(name) && !existsSync(backup)) continue;
      rmSync(join(folder, name), { recursive: true, force: true });
      if (existing.includes(name)) renameSync(backup, join(folder, name));
    }
  commit(replacements);
}

/** Discards the original entries. */
export function commit(replacements: readonly Replacement[]): void {
  for (const { folder } of replacements)
    rmSync(join(folder, BACKUP_FOLDER), { recursive: true, force: true });
}

/** Every release of Consul finds its files under the MD5 of their ID. */
const consulFileName = (id: string) => createHash('md5').update(id).digest('hex');

function writeFiles(
  folder: string,
  files: Iterable<readonly [name: string, content: string]>,
  mode: number,
  owner: Owner,
): void {
  withStandardUmask(() => {
    for (const [name, content] of files) {
      makeFolder(dirname(join(folder, name)), 0o700);
      rmSync(join(folder, name), { force: true });
      writeFileSync(join(folder, name), content, { mode, flag: 'wx', flush: true });
      for (let path = name; path !== '.'; path = dirname(path)) own(join(folder, path), owner);
    }
  });
}

function own(path: string, { gid, uid }: Owner): void {
  if (isRoot()) lchownSync(path, uid, gid);
}
