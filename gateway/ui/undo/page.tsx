/** Shows the values before and after the changes that the URL selects, and undoes them. */

import { useCallback, useEffect, useState } from 'preact/hooks';
import type { Send } from '../../../shared/apply/registry.ts';
import { absenceOf } from '../../../shared/model/api/support.ts';
import {
  labelOf,
  planOf,
  readUndoPlan,
  type UndoCandidate,
  type UndoPlan,
  type UndoSelectors,
  undoSummary,
} from '../../../shared/undo/plan.ts';
import { restoreAll } from '../../../shared/undo/restore.ts';
import { ApiError } from '../api.ts';
import { useLocalDatacenter } from '../catalog/local-datacenter.ts';
import { Messages } from '../components/messages.tsx';
import { EmptyState, Loaded, PageHead, Unavailable } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { withLocalTimes } from '../format.ts';
import { useSend } from '../instance-editing/registry.ts';
import { useWriter } from '../instance-editing/writer.tsx';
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
  const { dc, query } = useScope();
  const sendLocally = useSend();
  const send = useCallback<Send>(
    (request) => sendLocally(isLocal ? request : { ...request, query: { ...request.query, dc } }),
    [sendLocally, isLocal, dc],
  );
  const writer = useWriter();
  const [plan, setPlan] = useState<UndoPlan | Error>();
  useEffect(() => {
    let isCurrent = !writer.isRunning;
    const show = (result: UndoPlan | Error) => isCurrent && setPlan(result);
    setPlan(undefined);
    if (isCurrent) void readPlan(send, query, isLocal).then(show, show);
    return () => {
      isCurrent = false;
    };
  }, [send, writer.isRunning]);
  const undo = ({ steps }: UndoPlan) =>
    writer.execute(steps.length, async (options) =>
      (await restoreAll(send, steps, options)).map(({ item, reason }) => `${labelOf(item)}: ${reason}`),
    );
  return (
    <>
      {writer.status}
      {plan instanceof Error ? (
        <Messages title={failureTitle(plan)} lines={[plan.message]} />
      ) : (
        plan && <Preview plan={plan} undo={() => void undo(plan)} />
      )}
      {plan === undefined && !writer.isRunning && (
        <p class="quiet loading" role="status">
          Loading…
        </p>
      )}
    </>
  );
}

function failureTitle(error: Error): string {
  if (absenceOf(error) !== undefined) return 'Not available';
  return error instanceof ApiError ? 'The previous values could not be read' : 'No previous values';
}

/** `id` and `prefix` narrow the servers' selection to exact names, and `action` to one kind of change. */
async function readPlan(send: Send, query: URLSearchParams, isLocal: boolean): Promise<UndoPlan> {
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
  const { candidates, warnings } = await readUndoPlan(send, selectors);
  const [ids, prefix] = [query.getAll('id'), query.get('prefix') ?? ''];
  const named = candidates.filter(
    ({ Action, Name }) =>
      Action === (query.get('action') ?? Action) &&
      Name.startsWith(prefix) &&
      (ids.length === 0 || ids.includes(Name)),
  );
  const plan = planOf(named, selectors);
  const remote = plan.steps.filter(({ Before }) => Before.Instance && !isLocal);
  const reason = 'Register it through an agent or gateway of its own datacenter.';
  return {
    ...plan,
    warnings,
    steps: plan.steps.filter((step) => !remote.includes(step)),
    skipped: [...plan.skipped, ...remote.map((step) => ({ label: labelOf(step), reason }))],
  };
}

function Preview({ plan, undo }: { plan: UndoPlan; undo: () => void }) {
  const { clock } = useScope();
  const warnings = plan.warnings.map((line) => withLocalTimes(line, clock.nowMs()));
  const reasons = new Map(plan.skipped.map(({ label, reason }) => [label, reason]));
  return (
    <section class="plan" aria-label="Plan">
      <Messages title="The plan may be incomplete" status="warning" lines={warnings} />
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
          <Rows items={plan.candidates} step={50}>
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
