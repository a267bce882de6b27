/** The timeline of recent changes and their authors. The query is stored in the URL. */

import { hostIn, isMoveEntry, isRestoreEntry } from '../../../shared/health/history-description.ts';
import type { HistoryEntry, HistoryKind, HistoryPage } from '../../../shared/model/history.ts';
import { AbsenceError, parseJson } from '../api.ts';
import { FilteredList } from '../components/filtered-list.tsx';
import { EmptyState, Loaded, PageHead } from '../components/parts.tsx';
import { withLocalTimes } from '../format.ts';
import { Changes } from '../history/changes.tsx';
import { type ChangeRow, groupBulkWrites, HISTORY_LIMIT } from '../history/history.ts';
import { type PageProps, useLive, useScope } from '../scope.ts';
import { BulkDeletions, UndoLink } from '../undo/link.tsx';
import { UndoPage } from '../undo/page.tsx';

/** Filters that the servers apply to the whole history. */
const SERVER_FILTERS = ['q', 'service', 'node', 'key', 'since', 'until'] as const;
/** A cursor is valid only with the filters that gave it. */
const FIRST_PAGE = { cursor: '', newer: '' };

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
  const filters = [...SERVER_FILTERS, 'kind', 'cursor'].flatMap((name) => {
    const value = query.get(name);
    return value ? [[name, value] as const] : [];
  });
  const search = { dc, limit: HISTORY_LIMIT, ...Object.fromEntries(filters) };
  const page = useLive(
    { path: '/v1/history/search', query: search },
    (response) => parseJson(response) as HistoryPage,
  );
  const kind = query.get('kind') || undefined;
  return (
    <>
      <PageHead title="Timeline" />
      {!(page.error instanceof AbsenceError) && (
        <search class="controls">
          <Kinds kind={kind} />
          {SERVER_FILTERS.map((name) => {
            const value = query.get(name);
            return (
              value && (
                <button key={name} type="button" onClick={() => narrow({ ...FIRST_PAGE, [name]: '' })}>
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
      <Loaded live={page}>
        {({ Entries: entries, Next }) =>
          entries.length === 0 && Next === undefined && !query.get('cursor') ? (
            <EmptyState title="No changes">
              The retained history has no matching changes that the token can read.
            </EmptyState>
          ) : (
            <>
              <More next={Next} />
              {/* An undo cannot select by ID or address. */}
              {!query.get('q') && !query.get('filter') && <BulkDeletions entries={entries} />}
              <FilteredList
                items={entries}
                search={(entry) => searched(entry, nameIn(query))}
                noun={['change', 'changes']}
                emptyTitle={
                  Next === undefined && !query.get('cursor')
                    ? undefined
                    : 'Only the loaded changes were searched, and none matches'
                }
              >
                {(found) => (
                  <Changes
                    caption="Changes"
                    moreColumns={[UNDO_COLUMN]}
                    // A combined row links to its kind, which lists each move.
                    items={
                      kind
                        ? withLaterRestores(found, entries)
                        : groupBulkWrites(
                            withLaterRestores(found, entries),
                            Next === undefined ? undefined : entries.at(-1),
                            isMoveEntry,
                          )
                    }
                  />
                )}
              </FilteredList>
            </>
          )
        }
      </Loaded>
    </>
  );
}

/** Controls that query beyond the loaded changes, which are all that the text filter searches. */
function More({ next }: { next: string | undefined }) {
  const { href, narrow, query } = useScope();
  const name = nameIn(query);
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
  const subjects = [
    ['q', 'instance', name],
    ['service', 'service', name],
    ['node', 'node', name],
    ['key', 'key', name],
    ['key', 'folder', `${name}/`],
  ] as const;
  return (
    <div class="controls">
      {next !== undefined && <span class="quiet">The list is cut off.</span>}
      {newer.length > 0 && link('Newer changes', newer)}
      {next && link('Older changes', [next, query.get('cursor') ?? '', ...newer])}
      {name !== '' &&
        subjects.slice(0, name.endsWith('/') ? -1 : undefined).map(([parameter, noun, value]) => (
          <button
            key={noun}
            type="button"
            onClick={() => narrow({ ...FIRST_PAGE, [parameter]: value, filter: '' })}
          >
            All changes to {noun} {value}
          </button>
        ))}
    </div>
  );
}

/** A restore may have undone any change before it. */
function withLaterRestores(found: readonly HistoryEntry[], all: readonly HistoryEntry[]): HistoryEntry[] {
  const matches = new Set(found);
  const oldest = found.at(-1)?.Index ?? Number.POSITIVE_INFINITY;
  return all.filter((entry) => matches.has(entry) || (isRestoreEntry(entry) && entry.Index > oldest));
}

function nameIn(query: URLSearchParams): string {
  return (query.get('filter') ?? '').trim().replace(/^(?:service|address|node|key|by|detail):/i, '');
}

/** @param wanted a recursive deletion also matches the name of a key that it covers */
function searched(
  { By = '', Detail = '', Key = '', Node = '', Service = '', ...entry }: HistoryEntry,
  wanted: string,
) {
  const {
    Action,
    Address = '',
    Caller = '',
    FormerAddress = '',
    FromAddress = '',
    Kind,
    ServiceID = '',
    To = '',
  } = entry;
  const isCovered = Kind === 'key' && Action === 'deleted' && Detail !== '' && wanted.startsWith(Key);
  return {
    service: [Service, ServiceID, entry.FormerService ?? ''],
    address: [Address, FormerAddress, FromAddress].map((each) =>
      each !== '' && each === hostIn(wanted) ? wanted : each,
    ),
    node: [Node],
    key: [isCovered ? wanted : Key],
    by: [By, Caller],
    detail: [Detail, To],
  };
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
