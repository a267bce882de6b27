/** Reads the previous values of the selected writes, and decides which can be restored. For the CLI and the web UI. */

import type { Send } from '../apply/registry.ts';
import { parseUint64Json } from '../formats/uint64-json.ts';
import { idOf } from '../instances/canonical-definition.ts';
import { unmanagedReason } from '../instances/unmanaged.ts';
import { namingAbsence } from '../model/api/support.ts';
import type { NodeWithServiceList, Service } from '../model/catalog.ts';
import type { HistoryEntry } from '../model/history.ts';
import type { UndoItem, UndoStatus, UndoValue } from '../model/undo.ts';
import { type Neighbors, withNeighbors } from './neighbors.ts';
import { historyKey, type ObjectName, parseKinds } from './selection.ts';
import { definitionOf } from './values.ts';

/** The parameters of `GET /v1/undo`. */
export interface UndoSelectors {
  readonly since?: string;
  readonly until?: string;
  readonly 'min-index'?: number;
  readonly 'max-index'?: number;
  readonly service?: string;
  readonly node?: string;
  readonly key?: string;
  readonly kind?: readonly string[];
  readonly author?: string;
}

/** One from a snapshot has no time or author. */
export type UndoCandidate = Omit<UndoItem, 'Count' | 'Index' | 'Time'> & Partial<UndoItem> & Neighbors;

/** `After` is the current value, which the write must still find. */
export type UndoStep = UndoCandidate & { readonly Before: UndoValue };

export interface SkippedObject {
  /** Such as `key app/db`. */
  readonly label: string;
  readonly reason: string;
}

export interface UndoPlan {
  /** Everything that the selectors matched, with the values before and after. */
  readonly candidates: readonly UndoCandidate[];
  readonly steps: readonly UndoStep[];
  readonly skipped: readonly SkippedObject[];
  /** The number of objects that have their previous value again. */
  readonly unchanged: number;
  /** Side effects, and why the plan may be incomplete. */
  readonly warnings: readonly string[];
}

export const UNDO_IS_OFF =
  'Undo is off, so the servers keep no previous values. Set undo_window = "24h" on every server. To restore from a backup, run proconsul undo -snapshot FILE.';
const UNKNOWN_AUTHORS =
  'Some objects changed too often to tell whether this author wrote them. They are listed without -author.';
const HISTORY_LIMIT = 1000;

/** @throws Error if undo is off or unsupported, or a request fails */
export async function readUndoPlan(send: Send, selectors: UndoSelectors): Promise<UndoPlan> {
  const items = await readJson<UndoItem[]>(send, '/v1/undo', selectors).catch((error: unknown) => {
    throw namingAbsence('Undo', error);
  });
  const candidates = items.filter(({ IsAuthorUnknown }) => !IsAuthorUnknown);
  const since = selectors.since || (items[0]?.Time ?? '');
  // Read second, so that it covers whatever was evicted before the list.
  const status = await readJson<UndoStatus>(send, '/v1/undo/status', { since });
  if (status.WindowMs === 0) throw new Error(UNDO_IS_OFF);
  const plan = planOf(await withNeighbors(candidates, (node) => readServicesOn(send, node)), selectors);
  const history = await readOtherChanges(send, selectors);
  return {
    ...plan,
    skipped: [...plan.skipped, ...irreversibleChanges(history, selectors)],
    warnings: [
      ...plan.warnings,
      ...statusWarnings(status, selectors),
      ...(candidates.length < items.length ? [UNKNOWN_AUTHORS] : []),
      ...(history.length < HISTORY_LIMIT
        ? []
        : ['More tokens or settings may have changed than are listed.']),
    ],
  };
}

export function planOf(candidates: readonly UndoCandidate[], selectors: UndoSelectors): UndoPlan {
  const steps: UndoStep[] = [];
  const skipped: SkippedObject[] = [];
  for (const candidate of candidates) {
    const { Before, State } = candidate;
    if (State === 'unchanged') continue;
    const reason = obstacleOf(candidate, selectors);
    if (reason === undefined && Before !== undefined) steps.push({ ...candidate, Before });
    else skipped.push({ label: labelOf(candidate), reason: reason ?? UNREADABLE });
  }
  return {
    candidates,
    steps,
    skipped,
    unchanged: candidates.length - steps.length - skipped.length,
    warnings: [...new Set(steps.flatMap(({ neighborWarning }) => neighborWarning ?? []))],
  };
}

/** `key app/db`, or `service web-1 on node db7` */
export function labelOf({ Kind, Name, Node }: ObjectName): string {
  return `${Kind} ${Name || '""'}${Node === undefined ? '' : ` on node ${Node}`}`;
}

/** `3 to restore, 1 left alone, 2 unchanged` */
export function undoSummary({ steps, skipped, unchanged }: UndoPlan): string {
  return `${steps.length} to restore, ${skipped.length} left alone, ${unchanged} unchanged`;
}

export async function readJson<T>(send: Send, path: string, parameters: object = {}): Promise<T> {
  const query = Object.fromEntries(Object.entries(parameters).filter(([, value]) => value));
  return parseUint64Json(await send({ method: 'GET', path, query })) as T;
}

export async function readServicesOn(send: Send, node: string): Promise<readonly Service[]> {
  const path = `/v1/catalog/node-services/${encodeURIComponent(node)}`;
  return (await readJson<NodeWithServiceList>(send, path)).Services ?? [];
}

export function otherHostText(formerAddress = ''): string {
  return `It used its node's address, which is no longer ${formerAddress}. Restore that address first.`;
}

const UNREADABLE = 'The token cannot read both its previous and its current value.';

function obstacleOf(candidate: UndoCandidate, { key, kind = [] }: UndoSelectors): string | undefined {
  const { Action, After, Before, Kind, State, Time } = candidate;
  if (State === 'not-kept')
    return `Its value from the start of the period is not kept. A later start may find one; its last change was at ${Time}.`;
  if (State === 'superseded') return 'It was changed or created again afterwards.';
  if (State === 'name-taken') return `Another ${Kind} has its name now. Rename or delete that one first.`;
  if (Before === undefined || (Action === 'changed' && After === undefined)) return UNREADABLE;
  if (After?.Key?.Session) return 'A session holds its lock.';
  if (Before.Key?.Session) return 'A session held its lock, and the value would outlive that session.';
  if (sidecarIdOf(After) !== undefined && sidecarIdOf(After) !== sidecarIdOf(Before))
    return `Restoring it would remove its sidecar ${sidecarIdOf(After)}.`;
  if (Before.Query?.Token === '<hidden>') return 'It has a token, which only acl:write may read.';
  if ((Kind === 'policy' || Kind === 'role') && kind.length === 0 && key !== historyKey(candidate))
    return `It would grant permissions. To restore it, select it with -kind=acl or -key=${historyKey(candidate)}.`;
  if (candidate.laterNeighbor !== undefined)
    return `Restoring its node's address would move ${candidate.laterNeighbor}, which was registered afterwards. Give that one an address of its own first.`;
  const ofNode = State === 'node-changed' ? otherHostText(Before.Entry?.Node.Address) : undefined;
  return instanceObstacle(Before) ?? (After && instanceObstacle(After)) ?? ofNode;
}

function sidecarIdOf(value: UndoValue | undefined): string | undefined {
  const definition = value?.Instance?.Definition;
  const sidecar = definition?.Connect?.SidecarService;
  return definition && sidecar ? sidecar.ID || `${idOf(definition)}-sidecar-proxy` : undefined;
}

function instanceObstacle(value: UndoValue): string | undefined {
  const { Entry, Instance } = value;
  const Definition = definitionOf(value);
  if (Definition === undefined) return undefined;
  if (Definition.Meta?.['external-source'] === 'kubernetes')
    return 'It is managed by Kubernetes. Change its Service instead.';
  const managed = unmanagedReason({ Source: 'floating', Node: '', Definition });
  if (managed !== undefined) return managed;
  if (Entry?.Checks.some(({ CheckID }) => CheckID === 'serfHealth'))
    return `It was registered at agent ${Entry.Node.Node} or in its files, so the servers do not have its check definitions. Register it there again.`;
  return Instance?.Version === 0
    ? `The token lacks service:write on ${JSON.stringify(Definition.Name)}.`
    : undefined;
}

function statusWarnings(
  { Enabled, Excluded, IncompleteUntil }: UndoStatus,
  selectors: UndoSelectors,
): string[] {
  const { key = '', kind = [], node, service } = selectors;
  const hasKeys = !node && !service && (kind.length === 0 || parseKinds(kind).includes('key'));
  const excluded = Excluded.filter((prefix) => hasKeys && (key.startsWith(prefix) || prefix.startsWith(key)));
  return [
    !Enabled && 'The leader has no undo_window, so changes since its election are missing.',
    IncompleteUntil &&
      `Changes up to ${IncompleteUntil} may be missing: they have expired, exceeded undo_bytes, or preceded undo_window or a snapshot restore.`,
    ...excluded.map(
      (prefix) => `Keys under ${JSON.stringify(prefix)} are in undo_exclude, and are not listed.`,
    ),
  ].flatMap((warning) => warning || []);
}

/** The history names the objects of which no previous value is kept. */
async function readOtherChanges(send: Send, selectors: UndoSelectors): Promise<HistoryEntry[]> {
  const { key, kind: kinds = [], node, service, since, until } = selectors;
  const kind = ['acl', 'config'].filter((each) => kinds.length === 0 || kinds.includes(each));
  return kind.length === 0
    ? []
    : readJson(send, '/v1/history', { key, kind, node, service, since, until, limit: HISTORY_LIMIT });
}

function irreversibleChanges(
  newestFirst: readonly HistoryEntry[],
  { author }: UndoSelectors,
): SkippedObject[] {
  const reasons = new Map<string, string>();
  for (const { Accessor, Action, By, Key = '' } of newestFirst.toReversed()) {
    const [type = '', name] = Key.split(/\/(.*)/s);
    if (name === undefined || Action === 'created' || ['policy', 'role', 'prepared-query'].includes(type))
      continue;
    if (author && author !== Accessor && author !== By) continue;
    const isRevoked = type === 'token' && Action === 'deleted';
    reasons.set(
      `${type} ${name}`,
      isRevoked
        ? 'A deleted token never returns. Create a new one.'
        : 'No previous values of this kind are kept.',
    );
  }
  return [...reasons].map(([label, reason]) => ({ label, reason }));
}
