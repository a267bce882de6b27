/** The configuration and state that `move` hands from one agent to the other. The old agent's files are only read. */

import { createHash } from 'node:crypto';
import {
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { messageOf } from '../../../../shared/errors.ts';
import { mergeTrees, type Tree } from '../../../../shared/model/read-tree.ts';
import { makeFolder } from '../../../agent/data-dir.ts';
import type { CheckRecord, ServiceRecord } from '../../../agent/local/local-state.ts';
import {
  decodeCheck,
  decodeService,
  encodeTtlState,
  type TtlState,
} from '../../../agent/local/persisted-form.ts';
import { fileNameOf } from '../../../agent/local/registration.ts';
import { buildConfig, type Config, realHostFacts } from '../../../config/config.ts';
import { type ParsedSource, readConfigPath } from '../../../config/load.ts';

export interface Paths {
  readonly consulConfig: readonly string[];
  /** '' for the `data_dir` of Consul's configuration. */
  readonly consulData: string;
  readonly configDir: string;
  readonly dataDir: string;
  readonly join: string;
}

export interface Handover {
  /** The configuration that the next agent will have. */
  readonly config: Config;
  readonly fromData: string;
  readonly toData: string;
  /** Only on the way to Proconsul: the file to write into its configuration directory. */
  readonly generated?: { readonly folder: string; readonly content: string };
}

/** Settings of the running agent that may come from its command line. */
export interface Running {
  readonly name: string;
  readonly datacenter: string;
  readonly bindAddress: string;
  readonly clientAddresses: readonly string[];
}

const GENERATED_FILE = 'from-consul.json';
const BACKUP_FOLDER = 'before-move';
/** These name the old cluster or the old agent's files. */
const NOT_INHERITED = ['retry_join', 'start_join', 'encrypt', 'pid_file', 'log_file'];

/** @throws Error if a configuration is invalid */
export function planHandover(paths: Paths, running: Running, isBack: boolean): Handover {
  const sources = paths.consulConfig.flatMap((path) => readConfigPath(path, undefined, []));
  const consul = mergeTrees(implied(running), treeOf(sources));
  const consulData = paths.consulData || consul.data_dir;
  if (typeof consulData !== 'string')
    throw new Error("Consul's configuration has no data_dir: pass -consul-data-dir");
  const [theirs, ours] = [resolve(consulData), resolve(paths.dataDir)];
  if (theirs === ours || paths.consulConfig.some((path) => resolve(path) === resolve(paths.configDir)))
    throw new Error('Consul and Proconsul need separate directories, so that there is a way back');
  if (isBack)
    return { config: configOf({ ...consul, data_dir: theirs }, sources), fromData: ours, toData: theirs };

  const inherited = Object.fromEntries(
    Object.entries(consul).filter(([key]) => !NOT_INHERITED.includes(key)),
  );
  const generated: Tree = {
    ...inherited,
    data_dir: ours,
    ...treeOf(readConfigPath(paths.join, undefined, [])),
  };
  if (generated.encrypt !== undefined && generated.encrypt === consul.encrypt)
    throw new Error("The new cluster has Consul's gossip key, so the two gossip pools would merge");
  const path = join(paths.configDir, GENERATED_FILE);
  const others = existsSync(paths.configDir) ? readConfigPath(paths.configDir, undefined, []) : [];
  const trees = [
    ...others.filter(({ name }) => name < path),
    { tree: generated },
    ...others.filter(({ name }) => name > path),
  ];
  const config = configOf(treeOf(trees), [...sources, ...others]);
  if (resolve(config.dataDir ?? '') !== ours)
    throw new Error(`data_dir is ${config.dataDir}: pass it as -data-dir`);
  const content = `${JSON.stringify(generated, null, 2)}\n`;
  return { config, fromData: theirs, toData: ours, generated: { folder: paths.configDir, content } };
}

function implied({ bindAddress, clientAddresses, datacenter, name }: Running): Tree {
  const client = clientAddresses.join(' ');
  return {
    node_name: name,
    datacenter,
    ...(bindAddress !== '0.0.0.0' && { bind_addr: bindAddress }),
    ...(client !== '' && client !== '127.0.0.1' && { client_addr: client }),
  };
}

const treeOf = (sources: readonly Pick<ParsedSource, 'tree'>[]) =>
  sources.map(({ tree }) => tree).reduce(mergeTrees, {});

const configOf = (tree: Tree, sources: readonly ParsedSource[]) =>
  buildConfig({ tree, isDev: false, sources, warnings: [] }, realHostFacts());

interface Stored<T> {
  readonly record: T;
  readonly content: string;
}

/** The services and checks that were registered through the agent's API. @throws Error for a damaged file */
export function readRegistrations(dataDir: string): {
  readonly services: readonly Stored<ServiceRecord>[];
  readonly checks: readonly Stored<CheckRecord>[];
} {
  const read = <T>(folder: string, decode: (content: string) => T) =>
    (existsSync(folder) ? readdirSync(folder, { withFileTypes: true }) : [])
      .filter((entry) => entry.isFile() && !/\.tmp$|-[\da-f-]{36}$/.test(entry.name))
      .map(({ name }) => {
        try {
          const content = readFileSync(join(folder, name), 'utf8');
          return { record: decode(content), content };
        } catch (error) {
          throw new Error(`${join(folder, name)}: ${messageOf(error)}`);
        }
      });
  return {
    services: read(join(dataDir, 'services'), decodeService),
    checks: read(join(dataDir, 'checks'), decodeCheck),
  };
}

/** Files that were replaced, and whose originals can still be put back. */
export interface Replacement {
  undo(): void;
  commit(): void;
}

/** Writes the next agent's files. Call it after the old agent has stopped. @throws Error, after undoing its writes */
export function handOver(
  { fromData, generated, toData }: Handover,
  ttlStates: readonly TtlState[],
): Replacement {
  // Every release of Consul finds its files under the MD5 of their ID.
  const nameOf =
    generated === undefined ? (id: string) => createHash('md5').update(id).digest('hex') : fileNameOf;
  const { checks, services } = readRegistrations(fromData);
  const whole = ['node-id', 'acl-tokens.json'].filter((name) => existsSync(join(fromData, name)));
  const files = new Map<string, string>([
    ...whole.map((name) => [name, readFileSync(join(fromData, name), 'utf8')] as const),
    ...services.map(({ content, record }) => [`services/${nameOf(record.service.ID)}`, content] as const),
    ...checks.map(({ content, record }) => [`checks/${nameOf(record.check.CheckID)}`, content] as const),
    ...ttlStates.map((state) => [`checks/state/${nameOf(state.checkId)}`, encodeTtlState(state)] as const),
  ]);
  // Consul keeps its `serf` folder, which has the gossip keys that were installed since it was configured.
  const data = replace(
    toData,
    [...whole, 'services', 'checks', ...(generated ? ['serf'] : [])],
    files,
    0o600,
  );
  if (generated === undefined) return data;
  try {
    const config = replace(
      generated.folder,
      [GENERATED_FILE],
      new Map([[GENERATED_FILE, generated.content]]),
      0o640,
    );
    const both = (step: keyof Replacement) => () => {
      config[step]();
      data[step]();
    };
    return { undo: both('undo'), commit: both('commit') };
  } catch (error) {
    data.undo();
    throw error;
  }
}

/** Sets the entries `names` of `folder` aside and writes `files`, which get the folder's owner. */
function replace(
  folder: string,
  names: readonly string[],
  files: ReadonlyMap<string, string>,
  mode: number,
): Replacement {
  makeFolder(folder, 0o750);
  const { gid, uid } = statSync(folder);
  const own = (path: string) => process.getuid?.() === 0 && chownSync(path, uid, gid);
  const backup = join(folder, BACKUP_FOLDER);
  const commit = () => rmSync(backup, { recursive: true, force: true });
  const cleared: string[] = [];
  const undo = () => {
    for (const name of cleared) {
      rmSync(join(folder, name), { recursive: true, force: true });
      if (existsSync(join(backup, name))) renameSync(join(backup, name), join(folder, name));
    }
    commit();
  };
  try {
    // A killed run may have left a backup. The agent that was running since has the newer state.
    commit();
    mkdirSync(backup, 0o700);
    for (const name of names) {
      if (existsSync(join(folder, name))) renameSync(join(folder, name), join(backup, name));
      cleared.push(name);
    }
    for (const [name, content] of files) {
      makeFolder(dirname(join(folder, name)), 0o700);
      writeFileSync(join(folder, name), content, { mode, flush: true });
      for (let path = name; path !== '.'; path = dirname(path)) own(join(folder, path));
    }
  } catch (error) {
    undo();
    throw error;
  }
  return { undo, commit };
}
