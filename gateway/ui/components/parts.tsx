/** Components shared by several pages: health indicators, tags, errors and empty states. */

import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import type { InstanceState } from '../../../shared/model/instance-state.ts';
import { AbsenceError, explain } from '../api.ts';
import { numbers, type Status, seconds, span, timeOf } from '../format.ts';
import type { Live } from '../live/live.ts';
import type { Onset, ServiceRow } from '../model.ts';
import { useNow, useScope } from '../scope.ts';
import { DenialReason } from './denial-reason.tsx';
import { Scroll } from './scroll.tsx';
import { capitalized } from './unread.tsx';

const GLYPHS: Readonly<Partial<Record<Status, string>>> = {
  critical: '✕',
  warning: '!',
  maintenance: 'M',
  pending: '…',
};

/** The word for a state in running text. */
export function stateName(status: Status): string {
  return status === 'unchecked' ? 'no check' : status;
}

/** Each state that needs attention has its own glyph, so that it does not rely on colour alone. */
export function StatusIcon({ status, name }: { status: Status; name?: string | undefined }) {
  return (
    <>
      <span class={`icon ${status}`} aria-hidden="true">
        {GLYPHS[status]}
      </span>
      <span class="unseen">{name ?? stateName(status)}</span>
    </>
  );
}

export function StatusBadge({ status, children }: { status: Status; children: ComponentChildren }) {
  return <span class={`badge ${status}`}>{children}</span>;
}

/** Parses a check status from the history. An unknown status counts as critical. */
export function checkStatus(status: string): InstanceState {
  return status === 'passing' || status === 'warning' || status === 'pending' ? status : 'critical';
}

/** A list of tags. Clicking one filters the enclosing list by it. */
export function Tags({ tags }: { tags: readonly string[] }) {
  const { narrow } = useScope();
  if (tags.length === 0) return null;
  return (
    <ul class="tags" aria-label="Tags">
      {tags.map((tag) => (
        <li key={tag}>
          <button
            class="plain"
            type="button"
            onClick={() => narrow({ filter: `tag:${JSON.stringify(tag)}` })}
          >
            {tag}
          </button>
        </li>
      ))}
    </ul>
  );
}

/** The number of healthy instances as a fraction (`1/4`) and a bar. Without any check, health is unknown. */
export function HealthBar({ part, all, status }: { part: number; all: number; status: Status }) {
  if (status === 'unchecked') return <span class="quiet">{numbers.format(all)}, no check</span>;
  return (
    <span class={`share ${status}`}>
      <span class="bar" aria-hidden="true">
        <i style={{ width: `${all === 0 ? 0 : (100 * part) / all}%` }} />
      </span>
      {part}/{all}
    </span>
  );
}

/** Counts the instances that are neither healthy nor failing, and the unchecked ones among checked ones. */
export function OtherStates({
  inMaintenance,
  state,
  states,
}: Pick<ServiceRow, 'inMaintenance' | 'state' | 'states'>) {
  const counts = [
    ['maintenance', inMaintenance, 'in maintenance'],
    ['pending', states.pending, 'pending'],
    ['unchecked', state === 'unchecked' ? 0 : states.unchecked, 'without a check'],
  ] as const;
  return counts.map(
    ([status, count, words]) =>
      count > 0 && (
        <span key={status} class={`tally ${status}`}>
          {numbers.format(count)} {words}
        </span>
      ),
  );
}

/** The time elapsed since `timeMs`, such as `18 min`. Renders nothing for undefined. */
export function Ago({ timeMs }: { timeMs: number | undefined }) {
  const nowMs = useNow();
  if (timeMs === undefined) return null;
  const time = new Date(timeMs);
  return (
    <time dateTime={time.toISOString()} title={time.toLocaleString()}>
      {span(Math.max(0, nowMs - timeMs))}
    </time>
  );
}

/** `since 02:14 (18 min)`, or `since before 02:14`. For maintenance, it also names who started it. */
export function Since({ onset }: { onset: Onset | undefined }) {
  const { clock } = useScope();
  if (onset === undefined) return null;
  const { timeMs, isBefore, by } = onset;
  return (
    <>
      {by !== undefined && `started by ${by}, `}
      since {isBefore && 'before '}
      {timeOf(timeMs, clock.nowMs())}
      {!isBefore && (
        <>
          {' '}
          (<Ago timeMs={timeMs} />)
        </>
      )}
    </>
  );
}

export type Fact = readonly [name: string, value: ComponentChildren];

/** A definition list with names above values. With `class="meta"`, each pair is on one line. */
export function Facts({ facts, class: kind = 'facts' }: { facts: readonly Fact[]; class?: string }) {
  if (facts.length === 0) return null;
  return (
    <dl class={kind}>
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value || '–'}</dd>
        </div>
      ))}
    </dl>
  );
}

/** The page heading. Also sets the document title. */
export function PageHead({ title, children }: { title: string; children?: ComponentChildren }) {
  const { setTitle } = useScope();
  useEffect(() => setTitle(title), [setTitle, title]);
  return (
    <div class="head">
      <h1 tabIndex={-1}>{title}</h1>
      {children}
    </div>
  );
}

/**
 * Renders a watched value with its loading and error states. Connection and leader errors are left to the
 * banner in `connection.tsx`, unless there is no value to show.
 */
export function Loaded<T>({
  live,
  children,
}: {
  live: Omit<Live<T>, 'close'>;
  children: (value: T) => ComponentChildren;
}) {
  const { value, error } = live;
  if (error instanceof AbsenceError) return <Unavailable error={error} />;
  const explanation = error && explain(error);
  const isHidden = explanation?.isAboutToken === true;
  return (
    <>
      {(value === undefined || explanation?.isOutage === false) && <Failure live={live} />}
      {value === undefined && error === undefined && (
        <p class="quiet loading" role="status">
          Loading…
        </p>
      )}
      {value !== undefined && !isHidden && children(value)}
    </>
  );
}

/** Replaces the content of a page that needs an operation which the cluster lacks. */
export function Unavailable({ error, children }: { error: AbsenceError; children?: ComponentChildren }) {
  const isConsul = useScope().backend.product === 'consul';
  return (
    <EmptyState title={isConsul ? capitalized(error.absence) : 'Not available in this cluster'}>
      {isConsul
        ? 'This page needs a Proconsul cluster behind the gateway.'
        : `${capitalized(error.absence)}.`}{' '}
      {children}
    </EmptyState>
  );
}

/** Shows a watch's error and the time until its next retry. */
function Failure({ live }: { live: Omit<Live<unknown>, 'close'> }) {
  const { clock, openTokenDialog } = useScope();
  const { error, retryAtMs } = live;
  if (error === undefined) return null;
  const { title, advice, isAboutToken } = explain(error);
  const wait =
    retryAtMs === undefined ? '' : ` Retrying in about ${seconds(retryAtMs - clock.monotonicMs())}.`;
  return (
    <div class="note critical" role="alert">
      <div>
        <strong>{title}</strong>
        <p>
          {live.value === undefined && 'The data could not be read. '}
          {advice + wait}
        </p>
        <ServerText text={error.message} />
        <DenialReason error={error} />
      </div>
      <div class="actions">
        {isAboutToken && (
          <button type="button" onClick={openTokenDialog}>
            Sign in
          </button>
        )}
        <button type="button" onClick={() => live.refresh()}>
          Retry now
        </button>
      </div>
    </div>
  );
}

export interface NoteProps {
  readonly status: Status;
  readonly title: string;
  readonly children?: ComponentChildren;
}

export function Note({ status, title, children }: NoteProps) {
  return (
    <div class={`note ${status}`} role={status === 'critical' ? 'alert' : 'status'}>
      <div>
        <strong>{title}</strong>
        <p>{children}</p>
      </div>
    </div>
  );
}

/** The server's error text, truncated because a proxy's error page can be long. */
export function ServerText({ text }: { text: string }) {
  return (
    <p>
      <code>{text.slice(0, 500)}</code>
    </p>
  );
}

export interface EmptyStateProps {
  readonly title: string;
  readonly children: ComponentChildren;
  /** A command that creates the missing content. */
  readonly command?: string;
}

/** A placeholder for a page without content. */
export function EmptyState({ title, children, command }: EmptyStateProps) {
  return (
    <div class="empty">
      <h2>{title}</h2>
      <p>{children}</p>
      {command !== undefined && (
        <Scroll label="Command">
          <pre>{command}</pre>
        </Scroll>
      )}
    </div>
  );
}

/** `(until 14:30)` for maintenance that ends by itself. @param end RFC 3339 */
export function Until({ end }: { end: string | undefined }) {
  const { clock } = useScope();
  if (end === undefined) return null;
  return (
    <>
      {' '}
      (until <time dateTime={end}>{timeOf(end, clock.nowMs())}</time>)
    </>
  );
}
