/** Verifies the files common to all agents: node ID, gossip snapshots and keys, and registrations. */

import { lstatSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { describeCluster, parseClusterName } from '../../../shared/cluster-identity.ts';
import { messageOf } from '../../../shared/errors.ts';
import { decodeStateFile } from '../../../shared/node/state-file.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import { readKeyringFile } from '../../gossip/keyring.ts';
import { isSnapshotLine } from '../../gossip/serf/snapshot-lines.ts';
import type { Defect, FileReport } from '../../raft/inspect-report.ts';
import { parseLogEnd } from '../../raft/wal/log-end.ts';
import { decodeRecord } from '../../rpc/identity/identity-store.ts';
import { decodeOrphans } from '../floating/orphan-file.ts';
import { decodeCheck, decodeService, decodeTtlState } from '../local/persisted-form.ts';
import { missingFiles, readManifest } from '../manifest/format.ts';
import { isNodeId } from '../node-id.ts';
import { decodeTokens } from '../token-file.ts';
import { verifySnapshot } from './snapshot-source.ts';

/** Far above any valid file: a service or check takes a few hundred bytes. */
const MAX_FILE_BYTES = 64 * 1024 * 1024;
const KEY_BYTES = [16, 24, 32];

export interface DirectoryEntry {
  /** Relative to the data directory, `/`-separated. */
  readonly path: string;
  readonly bytes: number;
}

/** The deepest path that an agent creates is `raft/snapshots/<name>/state.bin`. */
const MAX_DEPTH = 6;

/** Sorted; links are not followed. */
export async function listFiles(root: string, below = '', depth = 0): Promise<readonly DirectoryEntry[]> {
  if (depth > MAX_DEPTH) return [];
  const found: DirectoryEntry[] = [];
  const names = (await readdir(join(root, below))).sort();
  for (const name of names) {
    const path = below === '' ? name : `${below}/${name}`;
    // A running gateway renames its temporary files.
    const entry = lstatSync(join(root, path), { throwIfNoEntry: false });
    if (entry === undefined) continue;
    if (entry.isDirectory()) found.push(...(await listFiles(root, path, depth + 1)));
    else found.push({ path, bytes: entry.size });
  }
  return found;
}

interface Kind {
  readonly kind: string;
  readonly matches: RegExp;
  /**
   * @returns a summary of the contents
   * @throws Error describing the defect
   */
  readonly inspect: (path: string) => Promise<string>;
  /** Set if defects are harmless; describes the automatic repair. */
  readonly repair?: string;
  /** Whether `inspect` streams the file, which may then have any size. */
  readonly isStreamed?: boolean;
}

/**
 * The first match wins. At startup, every file in the service and check directories is read as a definition.
 */
const KINDS: readonly Kind[] = [
  {
    kind: 'half-written file',
    matches:
      /^(?:(?:services|checks|checks\/state)\/.*\.tmp|serf\/.*\.(?:compact|new)|raft\/(?:peers\.json|log-end)\.tmp|(?:(?:raft|serf)\/cluster\.json|orphaned-services|manifest|move-to)\.tmp)$/,
    inspect: async () => {
      throw new Error('temporary file left by an interrupted write; the original file is intact');
    },
    repair: 'it is removed or ignored at the next start',
  },
  { kind: 'node id', matches: /^node-id$/, inspect: async (path) => inspectNodeId(await text(path)) },
  {
    kind: 'pending move',
    matches: /^move-to$/,
    async inspect(path) {
      const target = parseClusterName(readTextFile(path).trim());
      if (target === undefined) throw new Error('does not name a cluster');
      return `to ${describeCluster(target)}`;
    },
  },
  {
    kind: 'cluster identity',
    matches: /^(?:raft|serf)\/cluster\.json$/,
    inspect: async (path) => describeCluster(decodeRecord(readTextFile(path)).identity),
  },
  {
    kind: 'end of the raft log',
    matches: /^raft\/(?:end-\d+|log-end)$/,
    async inspect(path) {
      const index = parseLogEnd(await text(path));
      if (index === undefined) throw new Error('does not hold an index');
      return `index ${index}`;
    },
    repair: 'it is ignored, and later rewritten or removed',
  },
  {
    kind: 'list of files',
    matches: /^manifest$/,
    async inspect(path) {
      const { isIntact, labels } = await readManifest(dirname(path));
      if (!isIntact) throw new Error('has an unreadable line, so deleted files cannot be detected');
      return quantity(labels.size, 'file');
    },
    repair: 'the next start rewrites it',
  },
  {
    kind: 'gateway state',
    matches: /^gateway\/[0-9a-f]{64}$/,
    async inspect(path) {
      const entry = decodeStateFile(await readFile(path));
      if (entry === undefined) throw new Error('checksum does not match');
      return `valid until ${new Date(entry.expiresMs).toJSON()}`;
    },
    repair: 'the gateway ignores it, and reads the data from the agents again',
  },
  {
    kind: 'orphaned services',
    matches: /^orphaned-services(?:\.[0-9a-f]{16})?$/,
    inspect: async (path) => quantity(decodeOrphans(readTextFile(path)).orphans.length, 'service'),
  },
  {
    kind: 'gossip snapshot',
    matches: /^serf\/(?:local|remote)\.snapshot$/,
    inspect: async (path) => inspectGossipSnapshot(await text(path)),
    repair: 'lines that cannot be read are skipped at the next start',
  },
  { kind: 'gossip keys', matches: /^serf\/(?:local|remote)\.keyring$/, inspect: inspectKeyring },
  {
    kind: 'service',
    matches: /^services\/[^/]+$/,
    inspect: async (path) => `service ${decodeService(await text(path)).service.ID}`,
  },
  {
    kind: 'check',
    matches: /^checks\/[^/]+$/,
    inspect: async (path) => `check ${decodeCheck(await text(path)).check.CheckID}`,
  },
  {
    kind: 'check state',
    matches: /^checks\/state\/[^/]+$/,
    inspect: async (path) => `check ${decodeTtlState(await text(path)).checkId}`,
    repair: 'the next heartbeat of the check rewrites it',
  },
  {
    kind: 'backup',
    matches: /^backups\/[^/]+\.snap$/,
    inspect: async (path) => `index ${(await verifySnapshot(path)).Index}`,
    repair: 'it cannot be restored, and later backups replace it',
    isStreamed: true,
  },
  {
    kind: 'tokens of the agent',
    matches: /^acl-tokens\.json$/,
    async inspect(path) {
      const bytes = await readFile(path);
      decodeTokens(bytes);
      return `for ${Object.keys(JSON.parse(bytes.toString())).join(', ')}`;
    },
  },
  {
    kind: 'last run of the server',
    matches: /^server_metadata\.json$/,
    inspect: async (path) => new Date(JSON.parse(await text(path)).last_seen_unix * 1000).toISOString(),
    repair: 'the next start rewrites it',
  },
];

/** Reports on each file of a known kind, and on each missing one that the manifest lists. */
export async function checkAgentFiles(
  dataDir: string,
  present: readonly DirectoryEntry[],
  onBytes: (bytes: number) => void,
): Promise<readonly FileReport[]> {
  const reports: FileReport[] = [];
  for (const entry of present) {
    const kind = KINDS.find(({ matches }) => matches.test(entry.path));
    if (kind === undefined) continue;
    reports.push(await checkFile(dataDir, entry, kind));
    onBytes(entry.bytes);
  }
  for (const { contents, path, remedy } of missingFiles(dataDir, await readManifest(dataDir))) {
    const what = `is missing; ${remedy}. The next start logs this once, and continues`;
    const defects: Defect[] = [{ severity: 'damaged', offset: undefined, what }];
    reports.push({ path, kind: 'missing file', bytes: 0, detail: contents, defects });
  }
  return reports;
}

async function checkFile(dataDir: string, { path, bytes }: DirectoryEntry, kind: Kind): Promise<FileReport> {
  const report = { path, kind: kind.kind, bytes };
  try {
    if (bytes > MAX_FILE_BYTES && !kind.isStreamed) throw new Error(`is larger than ${MAX_FILE_BYTES} bytes`);
    return { ...report, detail: await kind.inspect(join(dataDir, path)), defects: [] };
  } catch (error) {
    return { ...report, detail: '', defects: [defectOf(error, kind.repair)] };
  }
}

function defectOf(error: unknown, repair: string | undefined): Defect {
  const what = messageOf(error);
  const offset = error instanceof LineError ? error.offset : undefined;
  if (repair === undefined) return { severity: 'damaged', offset, what };
  return { severity: 'repairable', offset, what: `${what}; ${repair}` };
}

class LineError extends Error {
  readonly offset: number;

  constructor(offset: number, what: string) {
    super(what);
    this.offset = offset;
  }
}

function text(path: string): Promise<string> {
  return readFile(path, 'utf8');
}

/** Not for the counts of keys and lines, whose output is released. */
function quantity(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

function inspectNodeId(content: string): string {
  if (!isNodeId(content)) throw new Error('does not hold a node ID');
  return content.trim().toLowerCase();
}

function inspectGossipSnapshot(content: string): string {
  let offset = 0;
  let lines = 0;
  for (const line of content.split('\n')) {
    if (line !== '' && !isSnapshotLine(line)) throw new LineError(offset, `line ${lines + 1} is malformed`);
    if (line !== '') lines++;
    offset += Buffer.byteLength(line) + 1;
  }
  return `${lines} lines`;
}

async function inspectKeyring(path: string): Promise<string> {
  const keys = await readKeyringFile(path);
  if (keys === undefined || keys.length === 0) throw new Error('holds no key');
  const wrong = keys.findIndex((key) => !KEY_BYTES.includes(key.length));
  if (wrong >= 0) throw new Error(`key ${wrong + 1} has ${keys[wrong]?.length} bytes, not 16, 24 or 32`);
  return `${keys.length} keys`;
}
