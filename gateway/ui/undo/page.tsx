/** Shows the values before and after the changes that the URL selects, and undoes them. */

import type { Send } from '../../../shared/apply/registry.ts';
import { describeCaller } from '../../../shared/health/history-description.ts';
import { absenceOf } from '../../../shared/model/api/support.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import {
  labelOf,
  planOf,
  readJson,
  readUndoPlan,
  type UndoCandidate,
  type UndoPlan,
  type UndoSelectors,
  undoSummary,
} from '../../../shared/undo/plan.ts';
import { restoreAll } from '../../../shared/undo/restore.ts';
import { ApiError, type CallApi } from '../api.ts';
import { useLocalDatacenter } from '../catalog/local-datacenter.ts';
import { Messages } from '../components/messages.tsx';
import { EmptyState, Loaded, PageHead, Unavailable } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { withLocalTimes } from '../format.ts';
import { authorOf } from '../history/history.ts';
import { sendWith } from '../instance-editing/registry.ts';
import { useWriter } from '../instance-editing/writer.tsx';
import { useRead } from '../live/use-read.ts';
import { useAbsence, useScope } from '../scope.ts';
import { Values } from './values.tsx';

export function UndoPage() {
  const { dc, query } = useScope();
  const absence = useAbsence('undoList');
  return (
    <>
      <PageHead title="Review or undo" />
      <Loaded live={useLocalDatacenter()}>
        {(local) =>
          absence ? <Unavailable error={absence} /> : <Plan key={`${query}`} isLocal={local === dc} />
        }
      </Loaded>
    </>
  );
}

function Plan({ isLocal }: { isLocal: boolean }) {
  const { call, dc, query } = useScope();
  const callThere: CallApi = (request) =>
    call(isLocal ? request : { ...request, query: { ...request.query, dc } });
  const writer = useWriter();
  const plan = useRead(
    async () => (writer.isRunning ? null : readPlan(callThere, query, isLocal).catch(unlessFailedRequest)),
    [writer.isRunning],
  );
  const undo = ({ steps }: UndoPlan) =>
    writer.execute(steps.length, async (options) =>
      (await restoreAll(sendWith(callThere), steps, options)).map(
        ({ item, reason }) => `${labelOf(item)}: ${reason}`,
      ),
    );
  return (
    <>
      {writer.status}
      <Loaded live={plan}>
        {(found) =>
          found instanceof Error ? (
            <Messages
              title={absenceOf(found) ? 'Not available' : 'No previous values'}
              lines={[found.message]}
            />
          ) : (
            found &&
            !writer.isRunning && (
              <>
                {query.has('merged') && <MergedChanges plan={found} />}
                <Preview plan={found} undo={() => void undo(found)} />
              </>
            )
          )
        }
      </Loaded>
    </>
  );
}

function unlessFailedRequest(error: Error): Error {
  if (error instanceof ApiError && absenceOf(error) === undefined) throw error;
  return error;
}

const ANY_AUTHOR = 'The token may not select by author, so this includes any change of others in between.';
const HIDDEN_BY_ACLS = 'Objects that the token cannot read are not listed, and will not be restored.';

/**
 * `id` and `prefix` narrow the servers' selection to exact names, and `action` to one kind of change. `merged`
 * without `min-index` selects only the last change up to `max-index`.
 */
async function readPlan(call: CallApi, query: URLSearchParams, isLocal: boolean): Promise<UndoPlan> {
  const selectors: UndoSelectors = {
    since: query.get('since') ?? '',
    key: query.get('key') ?? '',
    service: query.get('service') ?? '',
    node: query.get('node') ?? '',
    author: query.get('author') ?? '',
    kind: query.getAll('kind'),
    'min-index': Number(query.get('min-index')),
    'max-index': Number(query.get('max-index')),
  };
  if (!selectors['max-index']) throw new Error('Choose a change in the timeline.');
  let isPartial = false;
  const send = sendWith(async (request) => {
    const response = await call(request);
    isPartial ||= response.isPartial && request.path === '/v1/undo';
    return response;
  });
  const found = await readUndoPlan(send, selectors).catch((error: unknown) => {
    if (!selectors.author || !(error instanceof ApiError) || error.status !== 403) throw error;
    return undefined;
  });
  // A token may see who changed its own objects, but needs `acl:read` to select by another author.
  if (found === undefined) {
    const plan = await readPlan(
      call,
      new URLSearchParams([...query].filter(([name]) => name !== 'author')),
      isLocal,
    );
    return { ...plan, warnings: [ANY_AUTHOR, ...plan.warnings] };
  }
  const { candidates, warnings } = found;
  const [ids, prefix] = [query.getAll('id'), query.get('prefix') ?? ''];
  const named = candidates.filter(
    ({ Action, Name }) =>
      Action === (query.get('action') ?? Action) &&
      Name.startsWith(prefix) &&
      (ids.length === 0 || ids.includes(Name)),
  );
  if (query.has('merged') && !query.has('min-index') && named.length > 0)
    return readPlan(call, withRange(query, lastIndexOf(named), lastIndexOf(named)), isLocal);
  const plan = planOf(named, selectors);
  const others =
    query.has('merged') && selectors['min-index'] === 1 ? await readInterleaved(send, query) : [];
  const remote = plan.steps.filter(({ Before }) => Before.Instance && !isLocal);
  const reason = 'Register it through an agent or gateway of its own datacenter.';
  return {
    ...plan,
    warnings: [...(isPartial ? [HIDDEN_BY_ACLS] : []), ...others, ...warnings],
    steps: plan.steps.filter((step) => !remote.includes(step)),
    skipped: [...plan.skipped, ...remote.map((step) => ({ label: labelOf(step), reason }))],
  };
}

/**
 * Describes the changes of others between those of a merged row. The servers spare them only if they have another
 * token, and the row's token is known.
 */
async function readInterleaved(send: Send, query: URLSearchParams): Promise<string[]> {
  const [since, author, key] = [
    query.get('since'),
    query.get('author'),
    query.get('prefix') ?? query.get('key'),
  ];
  const range = { kind: 'key', key, since, until: query.get('until') };
  const rows = (await readJson<HistoryEntry[]>(send, '/v1/history', range)).filter(
    ({ Action, FirstTime, Key }) => Key === key && FirstTime !== since && Action !== 'created',
  );
  const sentences = rows.map((row) => {
    const who = authorOf(row) ? `by ${authorOf(row)}` : describeCaller(row) || 'by someone else';
    return author && row.Accessor !== author
      ? `A change in between, ${who}, is kept. So are this row's changes before it.`
      : `This also undoes a change in between, ${who}.`;
  });
  return [...new Set(sentences)];
}

function lastIndexOf(candidates: readonly UndoCandidate[]): number {
  return candidates.reduce((last, { Index = 0 }) => Math.max(last, Index), 0);
}

function withRange(query: URLSearchParams, minIndex: number | undefined, maxIndex: number): URLSearchParams {
  const changed = new URLSearchParams(query);
  changed.set('max-index', `${maxIndex}`);
  if (minIndex === undefined) changed.delete('min-index');
  else changed.set('min-index', `${minIndex}`);
  return changed;
}

/** Steps through the changes that one row of the timeline stands for. */
function MergedChanges({ plan: { candidates } }: { plan: UndoPlan }) {
  const { href, query } = useScope();
  const last = Number(query.get('merged'));
  const shown = query.get('min-index');
  const link = (label: string, minIndex: number | undefined, maxIndex: number) => (
    <a class="button" href={`${href('timeline', 'undo')}?${withRange(query, minIndex, maxIndex)}`}>
      {label}
    </a>
  );
  const place =
    shown === '1'
      ? 'all that can be undone together'
      : shown === `${last}`
        ? 'the last one'
        : 'an earlier one';
  return (
    <div class="note">
      <p>
        The timeline's row stands for several changes.{' '}
        {shown === null && candidates.length === 0 ? 'No earlier one is kept.' : `This is ${place}.`}
      </p>
      <div class="actions">
        {shown !== '1' &&
          candidates.length > 0 &&
          link('Earlier change', undefined, lastIndexOf(candidates) - 1)}
        {shown !== `${last}` && link('Last change', last, last)}
        {shown !== '1' && link('All together', 1, last)}
      </div>
    </div>
  );
}

function Preview({ plan, undo }: { plan: UndoPlan; undo: () => void }) {
  const { clock } = useScope();
  const warnings = plan.warnings.map((line) => withLocalTimes(line, clock.nowMs()));
  const reasons = new Map(plan.skipped.map(({ label, reason }) => [label, reason]));
  const isSkipped = (candidate: UndoCandidate) => Number(reasons.has(labelOf(candidate)));
  return (
    <section class="plan" aria-label="Plan">
      <Messages title="Warnings" status="warning" lines={warnings} />
      {plan.candidates.length === 0 ? (
        <EmptyState title="No previous value">
          The change belongs to a lock, or its value has expired, was purged, or cannot be read with this
          token.
        </EmptyState>
      ) : (
        <>
          <div class="actions">
            <button class="primary" type="button" disabled={plan.steps.length === 0} onClick={undo}>
              Undo
            </button>
            <p role="status">{undoSummary(plan)}</p>
          </div>
          <Rows items={plan.candidates.toSorted((a, b) => isSkipped(b) - isSkipped(a))} step={50}>
            {(candidate) => <Row candidate={candidate} reason={reasons.get(labelOf(candidate))} />}
          </Rows>
          <p class="quiet">
            To select changes by period, service or author, run <code>proconsul undo</code>.
          </p>
        </>
      )}
    </section>
  );
}

function Row({ candidate, reason }: { candidate: UndoCandidate; reason: string | undefined }) {
  const { Action, By, Count = 1, State, Time = '' } = candidate;
  const outcome = State === 'unchanged' ? 'It has its previous value again.' : reason;
  return (
    <li class="row">
      <span class="kind">{State === 'unchanged' ? 'done' : reason ? 'skip' : 'restore'}</span>
      <div class="main">
        <p>
          <strong>{labelOf(candidate)}</strong>{' '}
          <span class="quiet">
            {Action} {new Date(Time).toLocaleString()}
            {By && ` by ${By}`}
            {Count > 1 && `, in the last of ${Count} changes`}
          </span>
        </p>
        {outcome && <p>{outcome}</p>}
        <Values {...candidate} />
      </div>
    </li>
  );
}
