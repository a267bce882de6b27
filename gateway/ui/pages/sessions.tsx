/** The session list, with each session's locks, checks and TTL, and a button that destroys it. */

import { useState } from 'preact/hooks';
import { useIsAllowed, writing } from '../acl/permissions.tsx';
import { ApiError, type ApiResponse, parseJson } from '../api.ts';
import { readLocks, readSessions, type SessionRow } from '../catalog/sessions.ts';
import { Confirmation } from '../components/confirmation.tsx';
import { Copy } from '../components/copy.tsx';
import { FilteredList } from '../components/filtered-list.tsx';
import { Ago, EmptyState, Facts, Loaded, PageHead } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { type Column, Table } from '../components/table.tsx';
import { errorIfNoValue, Unread, unreadText } from '../components/unread.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { pluralize, seconds } from '../format.ts';
import { readChanges } from '../history/history.ts';
import { keyProblem, kvParts } from '../kv/kv-key.ts';
import { useLive, useScope } from '../scope.ts';

/** The maximum number of keys named in the confirmation dialog. */
const SHOWN_KEYS = 4;
const LOCKS_PATH = '/v1/internal/ui/locks';
const NO_LOCKS = { held: new Map<string, string[]>(), isPartial: false };

interface Row extends SessionRow {
  /** Empty unless `locks` is `complete` or `partial`. */
  readonly keys: readonly string[];
  /** `partial` if ACLs may have hidden keys, and an error if the locks are unknown or outdated. */
  readonly locks: 'complete' | 'partial' | ApiError;
  /** Creation time in Unix milliseconds, or undefined if it predates the retained history. */
  readonly beganMs: number | undefined;
}

export function Sessions() {
  const { dc, origin } = useScope();
  const query = { dc };
  const sessions = useLive({ path: '/v1/session/list', query }, (response) =>
    readSessions(parseJson(response)),
  );
  const locks = useLive({ path: LOCKS_PATH, query }, readHeld);
  const known = locks.error === undefined ? locks : { ...locks, value: NO_LOCKS, error: undefined };
  const changes = useLive({ path: '/v1/history', query: { dc, kind: 'session', limit: 1000 } }, readChanges);
  const begun = new Map(
    changes.value?.map(({ Action, Session = '', Time }) => [`${Action} ${Session}`, Date.parse(Time)]),
  );
  const [failure, setFailure] = useState<unknown>();
  const [releasingId, askToRelease] = useState<string>();
  const rowOf = (session: SessionRow): Row => ({
    ...session,
    ...locksOf(session, locks.error ?? locks.value ?? NO_LOCKS),
    beganMs: begun.get(`created ${session.id}`),
  });
  const releasing = sessions.value?.find(({ id }) => id === releasingId);
  return (
    <>
      <PageHead title="Sessions" />
      <WriteFailure error={failure} />
      {releasing && (
        <ReleaseDialog
          key={releasing.id}
          session={rowOf(releasing)}
          close={() => askToRelease(undefined)}
          setFailure={setFailure}
        />
      )}
      <Loaded live={sessions}>
        {(found) =>
          found.length === 0 ? (
            <EmptyState title="No sessions" command={`proconsul lock -http-addr=${origin} my/lock sleep 60`}>
              No sessions exist, or the token cannot read them. Clients use sessions to lock keys, for
              example:
            </EmptyState>
          ) : (
            // Wait for the locks, or the confirmation dialog would omit affected keys.
            <Loaded live={known}>
              {() => (
                <FilteredList
                  items={found
                    .map(rowOf)
                    .sort((a, b) => Number(b.keys.length > 0) - Number(a.keys.length > 0))}
                  search={({ name, id, keys, node }) => ({ name: [name], id: [id], key: keys, node: [node] })}
                  noun={['session', 'sessions']}
                >
                  {(shown) => (
                    <>
                      <Table
                        caption="Sessions"
                        columns={columns(askToRelease)}
                        items={shown}
                        keyOf={({ id }) => id}
                      />
                      <Unread of={{ locks: locks.error, ages: errorIfNoValue(changes) }} />
                      {shown.length === 1 && shown.map((row) => <Details key={row.id} session={row} />)}
                    </>
                  )}
                </FilteredList>
              )}
            </Loaded>
          )
        }
      </Loaded>
    </>
  );
}

function readHeld(response: ApiResponse): typeof NO_LOCKS {
  return { held: readLocks(parseJson(response)), isPartial: response.isPartial };
}

function locksOf({ id }: SessionRow, found: typeof NO_LOCKS | ApiError): Pick<Row, 'keys' | 'locks'> {
  if (found instanceof ApiError) return { keys: [], locks: found };
  return { keys: found.held.get(id) ?? [], locks: found.isPartial ? 'partial' : 'complete' };
}

function columns(askToRelease: (id: string) => void): readonly Column<Row>[] {
  return [
    {
      title: 'Session',
      width: '20%',
      cell: (row) => <SessionLink {...row} />,
    },
    { title: 'Locks', class: 'below', cell: (row) => <Keys {...row} /> },
    { title: 'Node', width: '14%', class: 'aside', cell: ({ node }) => <NodeLink node={node} /> },
    {
      title: 'Checks',
      width: '14%',
      class: 'aside',
      cell: ({ checks }) => <span class="quiet">{checks.join(', ')}</span>,
    },
    { title: 'TTL', width: '80px', class: 'number aside', cell: ({ ttl }) => ttl },
    {
      title: 'Age',
      width: '70px',
      class: 'number aside',
      cell: ({ beganMs }) => <Ago timeMs={beganMs} />,
    },
    {
      title: 'Behavior',
      width: '130px',
      class: 'aside',
      cell: ({ deletes }) => (deletes ? 'deletes keys' : 'releases keys'),
    },
    {
      title: 'Action',
      width: '90px',
      class: 'number',
      cell: (row) => <Release session={row} ask={() => askToRelease(row.id)} />,
    },
  ];
}

/** Filters the list to this session, which reveals its details. */
function SessionLink({ id, name }: Row) {
  const { href } = useScope();
  return <a href={`${href('sessions')}?filter=id:${id}`}>{name || id}</a>;
}

function Details({ session: { checks, id, keys, lockDelayMs, locks } }: { session: Row }) {
  return (
    <>
      {typeof locks === 'string' && <h2>{keys.length === 0 ? 'No keys' : pluralize(keys.length, 'key')}</h2>}
      <Rows items={keys}>
        {(key) => (
          <li class="row" key={key}>
            <KeyLink name={key} />
          </li>
        )}
      </Rows>
      <h2>Details</h2>
      <Facts
        facts={[
          ['ID', <Copy key="id" text={id} />],
          ['Health checks', checks.join(', ')],
          ['Lock delay', seconds(lockDelayMs)],
        ]}
      />
    </>
  );
}

function KeyLink({ name }: { name: string }) {
  const { href } = useScope();
  if (keyProblem(name) !== undefined) return <>{name}</>;
  return <a href={href('kv', ...kvParts({ kind: 'key', key: name }))}>{name}</a>;
}

function Keys({ keys, locks }: Row) {
  if (typeof locks !== 'string') return <span class="quiet">unknown</span>;
  const [first] = keys;
  if (first === undefined) return <span class="quiet">–</span>;
  return (
    <>
      <KeyLink name={first} />
      {keys.length > 1 && ` and ${keys.length - 1} more`}
    </>
  );
}

function NodeLink({ node }: { node: string }) {
  const { href } = useScope();
  return node === '' ? <span class="quiet">the cluster</span> : <a href={href('nodes', node)}>{node}</a>;
}

function Release({ session: { id, name, node }, ask }: { session: Row; ask: () => void }) {
  if (!useIsAllowed(writing('session', node))) return null;
  return (
    <button class="plain" type="button" aria-label={`Release ${name || id}`} onClick={ask}>
      Release
    </button>
  );
}

interface ReleaseDialogProps {
  readonly session: Row;
  readonly close: () => void;
  readonly setFailure: (error: unknown) => void;
}

/** The page's list of locks can lag, so it is read again on confirmation. If it has grown, the dialog asks once more. */
function ReleaseDialog({ session, close, setFailure }: ReleaseDialogProps) {
  const { announce, call, dc } = useScope();
  const [reread, setReread] = useState<Pick<Row, 'keys' | 'locks'>>();
  const { id, name } = session;
  const shown = {
    ...session,
    ...reread,
    ...(reread && { keys: [...new Set([...reread.keys, ...session.keys])] }),
  };
  const release = async (): Promise<void> => {
    setFailure(undefined);
    if (reread === undefined && typeof shown.locks === 'string') {
      const found = await call({ path: LOCKS_PATH, query: { dc } }).then(
        readHeld,
        (error: ApiError) => error,
      );
      const now = locksOf(session, found);
      const named = new Set(shown.keys);
      if (typeof now.locks !== 'string' || now.keys.some((key) => !named.has(key))) return setReread(now);
    }
    close();
    await call({ method: 'PUT', path: `/v1/session/destroy/${encodeURIComponent(id)}`, query: { dc } });
    announce(`Destroyed ${name || id}`);
  };
  return (
    <Confirmation
      key={reread}
      title={`Destroy ${name || 'this session'}?`}
      text={consequences(shown)}
      verb={
        shown.deletes && (shown.keys.length > 0 || shown.locks !== 'complete')
          ? 'Release and delete'
          : 'Release'
      }
      warnings={reread && ['Nothing was released yet, because its locks may have changed.']}
      close={(decision) => decision === 'confirmed' || close()}
      act={() => void release().catch(setFailure)}
    />
  );
}

/** Describes the effect of destroying the session. */
function consequences({ deletes, keys, lockDelayMs, locks }: Row): string {
  const effect = deletes ? 'deletes them, with the stored values' : 'releases them';
  if (typeof locks !== 'string') return `${unreadText('its locks', locks)} It may hold keys. This ${effect}.`;
  const hidden = locks === 'partial' ? ` If it holds keys that your token cannot read, this ${effect}.` : '';
  if (keys.length === 0)
    return hidden ? `It holds no key that your token can read.${hidden}` : 'It holds no key.';
  const more = keys.length > SHOWN_KEYS ? ` and ${keys.length - SHOWN_KEYS} more` : '';
  const them = keys.length === 1 ? 'it' : 'them';
  const consequence = deletes ? `This deletes ${them}, with the stored values.` : `This releases ${them}.`;
  const delay = lockDelayMs > 0 ? ` No session can lock ${them} again for ${seconds(lockDelayMs)}.` : '';
  return `It holds ${keys.slice(0, SHOWN_KEYS).join(', ')}${more}. ${consequence}${delay}${hidden}`;
}
