/**
 * Offline inspection of a server's `raft` directory: log, snapshots, their consistency and recovery files.
 */

import { messageOf } from '../../shared/errors.ts';
import { decodeText } from '../../shared/node/text-file.ts';
import type { Configuration } from './core/configuration.ts';
import { type CommandCheck, type EntryVisitor, inspectCommands } from './inspect-commands.ts';
import { type Defect, type FileReport, integrityOf } from './inspect-report.ts';
import { parsePeersFile } from './recovery.ts';
import { inspectSnapshots, type StateCheck } from './snapshots/inspect.ts';
import { SNAPSHOT_NAME, type StoredSnapshot } from './snapshots/snapshot-store.ts';
import type { LogIndex, Term } from './types.ts';
import type { Disk } from './wal/disk.ts';
import { findLostLogEnd, type LostLogEnd, readLogEnd } from './wal/log-end.ts';
import { EMPTY_LOG, type StoredLog } from './wal/log-storage.ts';
import type { WalItem } from './wal/record.ts';
import { Replay } from './wal/replay.ts';
import { LogGapError, restoreState } from './wal/restore.ts';
import { listSegments, parseSegment, type SegmentFile } from './wal/segments.ts';

/** The state that the server would start from. */
export interface RaftOutline {
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /** A lower bound on the commit index. */
  readonly commitIndex: LogIndex;
  readonly snapshot: StoredSnapshot | undefined;
  readonly configuration: Configuration;
}

export interface RaftInspection {
  readonly files: readonly FileReport[];
  readonly outline: RaftOutline;
}

export interface RaftInspectionOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly checkState: StateCheck;
  readonly checkCommand?: CommandCheck;
  /** Reports bytes read, for a progress display. */
  readonly onBytes?: (bytes: number) => void;
}

/** Read-only. Rejects only on I/O errors. */
export async function inspectRaft(options: RaftInspectionOptions): Promise<RaftInspection> {
  const { checkState, directory, disk, onBytes } = options;
  const marked = await readLogEnd(disk, directory);
  const commands = inspectCommands(directory, options.checkCommand);
  const log = await inspectLog(disk, directory, (report) => onBytes?.(report.bytes), commands.visit);
  const snapshots = await inspectSnapshots(disk, `${directory}/snapshots`, checkState, onBytes);
  const isLogIntact = log.segments.every(({ defects }) => integrityOf(defects) !== 'damaged');
  const { gap, outline } = outlineOf(log.stored, snapshots.valid[0]);
  const isReadable = isLogIntact && gap === undefined;
  const snapshotIndex = outline.snapshot?.meta.index ?? 0;
  const lost = isReadable && (await findLostLogEnd(disk, directory, log.stored, snapshotIndex, marked));
  const replayed = log.stored.entries.filter(
    ({ index }) => index > snapshotIndex && index <= outline.lastIndex,
  );
  const files = [
    ...commands.withFirstFailure(lost ? withLostEnd(log.segments, lost) : log.segments, replayed),
    ...snapshots.reports.map((report) => (isReadable && !lost ? withRemedyIfSpare(report, outline) : report)),
  ];
  if (gap !== undefined && isLogIntact) files.push(gapReport(directory, gap));
  const peersFile = await inspectPeersFile(disk, directory, outline);
  if (peersFile !== undefined) files.push(peersFile);
  return { files, outline };
}

/** Restores the state as startup would. If the log has a gap, uses the snapshot alone. */
function outlineOf(
  stored: StoredLog,
  snapshot: StoredSnapshot | undefined,
): { readonly outline: RaftOutline; readonly gap: LogGapError | undefined } {
  try {
    const { commitIndex, configurations, log } = restoreState(stored, snapshot?.meta);
    const { lastIndex, lastTerm } = log;
    const configuration = configurations.current;
    return { gap: undefined, outline: { lastIndex, lastTerm, commitIndex, snapshot, configuration } };
  } catch (error) {
    if (!(error instanceof LogGapError)) throw error;
    return { ...outlineOf(EMPTY_LOG, snapshot), gap: error };
  }
}

/** Replaces the newest segment's own defect, which would call the loss a harmless torn write. */
function withLostEnd(segments: readonly FileReport[], { path, what }: LostLogEnd): FileReport[] {
  const newest = segments.at(-1) ?? { path, kind: 'raft log segment', bytes: 0, detail: '' };
  return [
    ...segments.slice(0, -1),
    { ...newest, defects: [{ severity: 'damaged', offset: undefined, what }] },
  ];
}

/** A damaged snapshot loses nothing if the server reaches its index without it. */
function withRemedyIfSpare(report: FileReport, { lastIndex }: RaftOutline): FileReport {
  const index = Number(SNAPSHOT_NAME.exec(report.path.split('/').at(-2) ?? '')?.[2]);
  if (!(index <= lastIndex)) return report;
  const defects = report.defects.map(
    (defect): Defect => ({
      ...defect,
      what: `${defect.what}; nothing is lost: the server starts without this snapshot, so delete its directory`,
    }),
  );
  return { ...report, defects };
}

function gapReport(directory: string, gap: LogGapError): FileReport {
  const defect: Defect = { severity: 'damaged', offset: undefined, what: gap.message };
  return { path: directory, kind: 'raft log and snapshots', bytes: 0, detail: '', defects: [defect] };
}

/** Keeps a file of garbage from flooding the report. */
const MAX_DEFECTS_PER_FILE = 16;

export interface LogInspection {
  readonly segments: readonly FileReport[];
  /** The replayed log without command payloads, up to the first defect. */
  readonly stored: StoredLog;
}

/** One segment is in memory at a time. Paths in the reports begin with `directory` as given. */
export async function inspectLog(
  disk: Disk,
  directory: string,
  onFile: (report: FileReport) => void = () => {},
  onEntry: EntryVisitor = () => {},
): Promise<LogInspection> {
  const replay = new Replay();
  const segments: FileReport[] = [];
  const files = await listSegments(disk, directory);
  let isIntact = true;
  for (const file of files) {
    const bytes = (await disk.read(file.path)) ?? new Uint8Array(0);
    // Replay is meaningless after a defect, so later segments get only a checksum check.
    const report = inspectSegment(file, bytes, file === files.at(-1), isIntact ? replay : undefined, onEntry);
    isIntact &&= report.defects.length === 0;
    segments.push(report);
    onFile(report);
  }
  return { segments, stored: replay.finish() };
}

function inspectSegment(
  { gap, path, sequence }: SegmentFile,
  bytes: Uint8Array,
  isNewest: boolean,
  replay: Replay | undefined,
  onEntry: EntryVisitor,
): FileReport {
  const defects: Defect[] = gap === undefined ? [] : [{ severity: 'damaged', offset: 0, what: gap }];
  let batches = 0;
  let lowest = Number.POSITIVE_INFINITY;
  let highest = 0;
  for (const piece of parseSegment(bytes, sequence, isNewest)) {
    if (defects.length >= MAX_DEFECTS_PER_FILE) break;
    const { kind, offset } = piece;
    if (kind === 'batch') {
      batches++;
      for (const item of piece.items) {
        if (item.kind !== 'entries') continue;
        for (const entry of item.entries) onEntry(entry, path, offset);
        lowest = Math.min(lowest, item.entries[0]?.index ?? lowest);
        highest = Math.max(highest, item.entries.at(-1)?.index ?? 0);
      }
    }
    const what =
      kind === 'batch' ? problemOf(piece.items, defects.length === 0 ? replay : undefined) : piece.what;
    if (what !== undefined)
      defects.push({ severity: kind === 'torn' ? 'repairable' : 'damaged', offset, what });
  }
  const detail = `${batches} batches${highest === 0 ? '' : `, entries ${lowest} to ${highest}`}`;
  return { path, kind: 'raft log segment', bytes: bytes.length, detail, defects };
}

/** @returns the error from replaying the batch, if any */
function problemOf(items: readonly WalItem[], replay: Replay | undefined): string | undefined {
  try {
    for (const item of items) replay?.add(withoutCommands(item));
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}

/** Commands are most of a log, and nothing here depends on them. */
function withoutCommands(item: WalItem): WalItem {
  if (item.kind !== 'entries') return item;
  const entries = item.entries.map((entry) =>
    entry.kind === 'command' ? { ...entry, data: NOTHING } : entry,
  );
  return { kind: 'entries', entries };
}

const NOTHING = new Uint8Array(0);

async function inspectPeersFile(
  disk: Disk,
  directory: string,
  outline: RaftOutline,
): Promise<FileReport | undefined> {
  const bytes = await disk.read(`${directory}/peers.json`);
  if (bytes === undefined) return undefined;
  const report = { path: `${directory}/peers.json`, kind: 'raft recovery file', bytes: bytes.length };
  try {
    const peers = parsePeersFile(decodeText(bytes, report.path), outline.configuration.peers);
    return { ...report, detail: `${peers.length} servers, applied at the next start`, defects: [] };
  } catch (error) {
    return {
      ...report,
      detail: '',
      defects: [{ severity: 'damaged', offset: undefined, what: messageOf(error) }],
    };
  }
}
