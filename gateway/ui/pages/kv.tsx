/** The KV browser: a folder listing next to the key or creation form selected by the URL. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { IfAllowed, writingAny, writingTree } from '../acl/permissions.tsx';
import { type ApiResponse, parseJson } from '../api.ts';
import { readLocks } from '../catalog/sessions.ts';
import { Confirmation } from '../components/confirmation.tsx';
import { FilteredList } from '../components/filtered-list.tsx';
import { EmptyState, Loaded, PageHead } from '../components/parts.tsx';
import { useWindow } from '../components/table.tsx';
import { useUndoOffer, useUndoStatus } from '../components/undo-offer.ts';
import { isLoading, unreadText } from '../components/unread.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { byteSize, pluralize, shellQuote } from '../format.ts';
import { LastChanges } from '../history/changes.tsx';
import { Crumbs } from '../kv/crumbs.tsx';
import { keyDraft } from '../kv/kv-editing.ts';
import {
  keyPath,
  keyProblem,
  kvParts,
  lastPart,
  parentFolder,
  parseKvLocation,
  splitListing,
} from '../kv/kv-key.ts';
import { DeletedKeys, recoveryText, useVersions } from '../kv/kv-versions.tsx';
import { KvExport } from '../kv-transfer/export.tsx';
import { KvImport } from '../kv-transfer/import.tsx';
import type { Live } from '../live/live.ts';
import { stringList } from '../model.ts';
import { draftId, type PageProps, useDraft, useLive, useScope } from '../scope.ts';
import { Key, readStored } from './key.tsx';
import { NewKey } from './new-key.tsx';

export function KeyValue({ parts }: PageProps) {
  const place = parseKvLocation(parts);
  const folder = place.kind === 'key' ? parentFolder(place.key) : place.folder;
  const query = { dc: useScope().dc, keys: true, separator: '/' };
  const listing = useLive({ path: `/v1/kv/${keyPath(folder)}`, query, isMain: true }, (response) =>
    readListing(response, folder),
  );
  return (
    <>
      <Crumbs
        folder={place.kind === 'folder' ? parentFolder(folder) : folder}
        isRoot={parts.join('') === ''}
      />
      <div class={`panes ${place.kind}`}>
        <div class="pane">
          {place.kind === 'folder' && <Folder folder={folder} index={listing.value?.index} />}
          {place.kind === 'key' && <Key key={place.key} name={place.key} />}
          {place.kind === 'new' && <NewKey folder={folder} />}
        </div>
        <section class="side" aria-label={`Keys in ${folder}`}>
          <Listing
            key={folder}
            folder={folder}
            listing={listing}
            open={place.kind === 'key' ? place.key : ''}
            isAlone={place.kind === 'folder'}
          />
        </section>
      </div>
    </>
  );
}

/** A query parameter selects the export, the import and the folder's own value, because any path could be a key. */
function Folder({ folder, index }: { folder: string; index: number | undefined }) {
  const { href, query } = useScope();
  const url = href('kv', ...kvParts({ kind: 'folder', folder }));
  if (query.has('export')) return <KvExport folder={folder} back={url} />;
  if (query.has('value') && folder !== '') return <Key key={folder} name={folder} />;
  if (query.has('import')) return <KvImport back={url} />;
  return (
    <>
      <FolderHead folder={folder} url={url} />
      <DeletedKeys folder={folder} />
      <div class="aside">
        <LastChanges of={folder === '' ? { kind: 'key' } : { key: folder }} index={index} />
      </div>
    </>
  );
}

function FolderHead({ folder, url }: { folder: string; url: string }) {
  const { dc, call, visit } = useScope();
  const withUndo = useUndoOffer();
  const [failure, setFailure] = useState<unknown>();
  const [isAsking, setAsking] = useState(false);
  const inside = [...visit.drafts].filter(([id]) => id.startsWith(draftId(dc, keyDraft(folder))));
  const removeAll = () => {
    setFailure(undefined);
    const path = `/v1/kv/${keyPath(folder)}`;
    withUndo({ kind: 'key', key: folder }, async () => {
      await call({ method: 'DELETE', path, query: { dc, recurse: true } });
      for (const draft of inside) visit.endDraft(...draft);
      return `Deleted everything in ${folder}`;
    }).catch(setFailure);
  };
  return (
    <>
      <PageHead title={folder === '' ? 'Key/Value' : lastPart(folder)}>
        <div class="actions">
          <a class="button" href={`${url}?export`}>
            Export
          </a>
          <IfAllowed to={writingAny('key')}>
            <a class="button" href={`${url}?import`}>
              Import
            </a>
          </IfAllowed>
          {folder !== '' && (
            <IfAllowed to={writingTree(folder)}>
              <button class="danger" type="button" onClick={() => setAsking(true)}>
                Delete folder
              </button>
            </IfAllowed>
          )}
        </div>
      </PageHead>
      {isAsking && (
        <FolderDeletion
          folder={folder}
          hasDrafts={inside.length > 0}
          act={removeAll}
          close={() => setAsking(false)}
        />
      )}
      <WriteFailure error={failure} />
    </>
  );
}

interface FolderDeletionProps {
  readonly folder: string;
  readonly hasDrafts: boolean;
  readonly act: () => void;
  readonly close: () => void;
}

function FolderDeletion({ folder, hasDrafts, ...dialog }: FolderDeletionProps) {
  const locks = useLive(
    { path: '/v1/internal/ui/locks', query: { dc: useScope().dc }, isMain: true },
    (response) => [...readLocks(parseJson(response)).values()].flat(),
  );
  const [undo, versions] = [useUndoStatus(), useVersions(folder)];
  const held = locks.value?.filter((key) => key.startsWith(folder)) ?? [];
  const warning = locks.error
    ? unreadText('locks', locks.error)
    : held.length > 0 &&
      `Sessions hold ${pluralize(held.length, 'lock')} here, such as ${held[0]}. Undo does not restore locked keys.`;
  const drafts = hasDrafts ? ', with your unsaved changes' : '';
  return (
    <Confirmation
      {...dialog}
      title="Delete this folder?"
      text={`Every key that begins with “${folder}” will be deleted${drafts}. ${recoveryText(folder, undo, versions)}`}
      warnings={warning ? [warning] : []}
      isLoading={isLoading(locks, undo, versions)}
      verb="Delete folder"
    />
  );
}

/** The key that has a folder's name can hold a value like any other. */
function OwnValue({ folder }: { folder: string }) {
  const { dc, href } = useScope();
  const size = useLive({ path: `/v1/kv/${keyPath(folder)}`, query: { dc } }, readStored).value?.bytes.length;
  if (!size) return null;
  return (
    <p class="note">
      <a href={`${href('kv', ...kvParts({ kind: 'folder', folder }))}?value`}>
        The key {folder} itself holds {byteSize(size)}
      </a>
    </p>
  );
}

interface ListingProps {
  readonly folder: string;
  readonly listing: Live<ReturnType<typeof readListing>>;
  /** The key open in the other pane, or ''. */
  readonly open: string;
  /** Whether the other pane shows neither a key nor the creation form. */
  readonly isAlone: boolean;
}

function Listing({ folder, listing, open, isAlone }: ListingProps) {
  const { href, origin } = useScope();
  const path = `/v1/kv/${keyPath(folder)}`;
  const newKey = (
    <IfAllowed to={writingAny('key')}>
      <a class="button" href={href('kv', ...kvParts({ kind: 'new', folder }))}>
        New key
      </a>
    </IfAllowed>
  );
  return (
    <Loaded live={listing}>
      {({ keys, hasOwnKey }) => (
        <>
          {hasOwnKey && <OwnValue folder={folder} />}
          {keys.length === 0 && !isAlone ? (
            <p class="quiet">This folder is empty.</p>
          ) : keys.length === 0 ? (
            <div class={hasOwnKey ? 'nothing' : 'nothing missing'}>
              <EmptyState
                title={folder === '' ? 'No keys' : 'This folder is empty'}
                command={`curl -X PUT --data 'hello' ${shellQuote(`${origin}${path}greeting`)}`}
              >
                It contains no key that the token can read. Store a value: {newKey}
              </EmptyState>
            </div>
          ) : (
            <FilteredList
              items={keys}
              search={(key) => ({ name: [lastPart(key)] })}
              noun={['entry', 'entries']}
              aside={newKey}
            >
              {(found) => <Entries keys={found} open={open} />}
            </FilteredList>
          )}
        </>
      )}
    </Loaded>
  );
}

function readListing(response: ApiResponse, folder: string) {
  const all = stringList(parseJson(response));
  const { folders, keys } = splitListing(all, folder);
  return { keys: [...folders, ...keys], hasOwnKey: all.includes(folder), index: response.index };
}

/** A virtualized key list: only rows near the viewport are rendered. */
function Entries({ keys, open }: { keys: readonly string[]; open: string }) {
  const place = useRef<HTMLDivElement>(null);
  const list = useRef<HTMLUListElement>(null);
  const [from, to, rowPx] = useWindow(list, keys.length);
  const at = keys.indexOf(open);
  useLayoutEffect(() => {
    const pane = place.current;
    const top = at * rowPx;
    if (
      pane === null ||
      at < 0 ||
      (top >= pane.scrollTop && top + rowPx <= pane.scrollTop + pane.clientHeight)
    )
      return;
    pane.scrollTop = top - pane.clientHeight / 2;
  }, [at, rowPx]);
  return (
    <div class="entries" ref={place}>
      <ul
        ref={list}
        style={{ paddingTop: `${from * rowPx}px`, paddingBottom: `${(keys.length - to) * rowPx}px` }}
      >
        {keys.slice(from, to).map((key, i) => (
          <Entry key={key} name={key} isOpen={key === open} place={from + i + 1} count={keys.length} />
        ))}
      </ul>
    </div>
  );
}

interface EntryProps {
  readonly name: string;
  readonly isOpen: boolean;
  readonly place: number;
  readonly count: number;
}

function Entry({ name, isOpen, place, count }: EntryProps) {
  const { href, query } = useScope();
  const [unsaved] = useDraft(keyDraft(name));
  const isFolder = name.endsWith('/');
  const problem = keyProblem(isFolder ? `${name}x` : name);
  const parts = kvParts(isFolder ? { kind: 'folder', folder: name } : { kind: 'key', key: name });
  const filter = query.get('filter') ?? '';
  // Preserve the filter when a key is opened.
  const filterQuery = isFolder || filter === '' ? '' : `?filter=${encodeURIComponent(filter)}`;
  return (
    <li class="row" aria-posinset={place} aria-setsize={count}>
      {problem === undefined ? (
        <a class="title" href={href('kv', ...parts) + filterQuery} aria-current={isOpen ? 'page' : undefined}>
          {lastPart(name)}
        </a>
      ) : (
        <span class="quiet" title={`Not reachable by URL. ${problem}`}>
          {lastPart(name)}
        </span>
      )}
      {unsaved && <span class="kind">not saved</span>}
    </li>
  );
}
