/** The timeline of recent changes and their authors. The query is stored in the URL. */

import { useEffect, useState } from 'preact/hooks';
import { isMoveEntry, isRestoreEntry } from '../../../shared/health/history-description.ts';
import { historyFilter } from '../../../shared/health/history-filter.ts';
import type { HistoryEntry, HistoryKind, HistoryPage } from '../../../shared/model/history.ts';
import { useIsAllowed } from '../acl/permissions.tsx';
import { AbsenceError, parseJson } from '../api.ts';
import { FilterField } from '../components/filtered-list.tsx';
import { EmptyState, Loaded, PageHead } from '../components/parts.tsx';
import { useUndoStatus } from '../components/undo-offer.ts';
import { withLocalTimes } from '../format.ts';
import { Changes } from '../history/changes.tsx';
import { type ChangeRow, groupBulkWrites, HISTORY_LIMIT } from '../history/history.ts';
import { type PageProps, useLive, useScope } from '../scope.ts';
import { BulkDeletions, UndoLink } from '../undo/link.tsx';
import { UndoPage } from '../undo/page.tsx';

/** The filters that links set. */
const SERVER_FILTERS = ['q', 'service', 'node', 'key', 'since', 'until'] as const;
/** A cursor is valid only with the filters that gave it. */
const FIRST_PAGE = { cursor: '', newer: '' } as const;
const FILTERS = [...SERVER_FILTERS, 'kind', 'cursor'];
const TYPING_PAUSE_MS = 250;

const UNDO_COLUMN = {
  title: 'Values',
  width: '130px',
  class: 'below',
  cell: (entry: ChangeRow) => <UndoLink {...entry} />,
};

export function Timeline({ parts }: PageProps) {
  return parts[0] === 'undo' ? <UndoPage /> : <History />;
}

function History() {
  const { clock, dc, narrow, query } = useScope();
  const text = useAfterTyping((query.get('filter') ?? '').trim());
  // Servers of 0.11.0 refuse `text`, and its agents ignore it. Either way, each page is then filtered here.
  const [isRefused, setRefused] = useState(false);
  const filters = Object.fromEntries(FILTERS.map((name) => [name, query.get(name) || undefined]));
  const page = useLive(
    {
      path: '/v1/history/search',
      query: { dc, limit: HISTORY_LIMIT, ...filters, text: (!isRefused && text) || undefined },
    },
    (response) => parseJson(response) as HistoryPage,
  );
  const isAbsent = page.error instanceof AbsenceError;
  if (isAbsent && text !== '' && !isRefused) setRefused(true);
  return (
    <>
      <PageHead title="Timeline" />
      {!isAbsent && (
        <search class="controls">
          <Kinds kind={filters.kind} />
          <FilterField
            noun="changes"
            fields={['ID', 'address', 'key', 'action', 'author']}
            resets={FIRST_PAGE}
          />
          {SERVER_FILTERS.map((name) => {
            const value = query.get(name);
            return (
              value && (
                <button
                  key={name}
                  class="filter"
                  type="button"
                  onClick={() => narrow({ ...FIRST_PAGE, [name]: '' })}
                >
                  {name === 'q' ? 'instance' : name}{' '}
                  {name === 'since' || name === 'until' ? withLocalTimes(value, clock.nowMs()) : value}{' '}
                  <span aria-hidden="true">✕</span>
                  <span class="unseen">, remove filter</span>
                </button>
              )
            );
          })}
        </search>
      )}
      <Loaded live={page}>{(found) => <Results page={found} text={text} />}</Loaded>
    </>
  );
}

/** Each search reads the whole history, so none starts in the middle of a word. */
function useAfterTyping(text: string): string {
  const { clock } = useScope();
  const [settled, settle] = useState(text);
  useEffect(() => {
    const timer = clock.setTimer(TYPING_PAUSE_MS, () => settle(text));
    return () => timer.cancel();
  }, [clock, text]);
  return settled;
}

function Results({ page: { Entries: all, Next }, text }: { page: HistoryPage; text: string }) {
  const { query } = useScope();
  const hasUndo = useUndoStatus().value?.WindowMs !== 0;
  const hidesAuthors = useIsAllowed({ Resource: 'acl', Access: 'read', Segment: '' }) === false;
  const entries = text === '' ? all : withLaterRestores(all.filter(historyFilter(text)), all);
  return (
    <>
      <Pages next={Next} />
      {/* An undo cannot select by ID, address or text. */}
      {hasUndo && !query.get('q') && text === '' && <BulkDeletions entries={entries} />}
      {hidesAuthors && <p class="quiet">Authors may be hidden, because the token lacks acl:read.</p>}
      {entries.length === 0 ? (
        <NoChanges isWholeHistory={Next === undefined && !query.get('cursor')} />
      ) : (
        <Changes
          caption="Changes"
          moreColumns={hasUndo ? [UNDO_COLUMN] : []}
          // A combined row links to its kind, which lists each move.
          items={
            query.get('kind')
              ? entries
              : groupBulkWrites(entries, Next === undefined ? undefined : all.at(-1), isMoveEntry)
          }
        />
      )}
    </>
  );
}

function NoChanges({ isWholeHistory }: { isWholeHistory: boolean }) {
  const { narrow, query } = useScope();
  const names = [...FILTERS, 'filter', 'newer'];
  if (!names.some((name) => query.get(name)) && isWholeHistory)
    return <EmptyState title="No changes">The retained history has none that the token can read.</EmptyState>;
  return (
    <EmptyState
      title={isWholeHistory ? 'Nothing matches' : 'Only this page was searched, and nothing matches'}
    >
      {isWholeHistory && 'Among the retained changes that the token can read, none passes all filters. '}
      <button type="button" onClick={() => narrow(Object.fromEntries(names.map((name) => [name, ''])))}>
        Clear the filters
      </button>
    </EmptyState>
  );
}

function Pages({ next }: { next: string | undefined }) {
  const { href, query } = useScope();
  // `newer` holds the cursor of each page before this one.
  const newer = query.get('cursor') ? query.getAll('newer') : [];
  if (next === undefined && newer.length === 0) return null;
  const link = (label: string, [cursor, ...others]: readonly string[]) => {
    const target = new URLSearchParams([...query].filter(([each]) => !Object.hasOwn(FIRST_PAGE, each)));
    if (cursor) target.set('cursor', cursor);
    for (const each of others) target.append('newer', each);
    return (
      <a class="button" href={`${href('timeline')}?${target}`}>
        {label}
      </a>
    );
  };
  return (
    <div class="controls">
      {next !== undefined && <span class="quiet">The list is cut off.</span>}
      {newer.length > 0 && link('Newer changes', newer)}
      {next && link('Older changes', [next, query.get('cursor') ?? '', ...newer])}
    </div>
  );
}

/** A restore may have undone any change before it. */
function withLaterRestores(found: readonly HistoryEntry[], all: readonly HistoryEntry[]): HistoryEntry[] {
  const matches = new Set(found);
  const oldest = found.at(-1)?.Index ?? Number.POSITIVE_INFINITY;
  return all.filter((entry) => matches.has(entry) || (isRestoreEntry(entry) && entry.Index > oldest));
}

const LABELS: Readonly<Record<HistoryKind, string>> = {
  health: 'Health',
  service: 'Services',
  node: 'Nodes',
  key: 'Keys',
  session: 'Sessions',
  leader: 'Leader',
  config: 'Configuration',
  acl: 'Access',
};

function Kinds({ kind }: { kind: string | undefined }) {
  const { narrow } = useScope();
  return (
    <fieldset class="chips" aria-label="Kind">
      {[[undefined, 'All'] as const, ...Object.entries(LABELS)].map(([each, label]) => (
        <button
          key={each}
          type="button"
          aria-pressed={kind === each}
          onClick={() => narrow({ ...FIRST_PAGE, kind: each ?? '' })}
        >
          {label}
        </button>
      ))}
    </fieldset>
  );
}
