/**
 * The page for one key. Updates and deletions use check-and-set, so concurrent changes are never silently
 * overwritten.
 */

import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { IfAllowed, useDenial, writing } from '../acl/permissions.tsx';
import { ApiError, type ApiResponse, parseJson } from '../api.ts';
import { readSessions } from '../catalog/sessions.ts';
import { ConfirmButton } from '../components/confirmation.tsx';
import { Conflict } from '../components/conflict.tsx';
import { Copy } from '../components/copy.tsx';
import { Ago, EmptyState, type Fact, Facts, Loaded, Note, PageHead } from '../components/parts.tsx';
import { useUndoOffer, useUndoStatus } from '../components/undo-offer.ts';
import { errorIfNoValue, isLoading, Unread } from '../components/unread.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { byteSize, shellQuote } from '../format.ts';
import { readChanges } from '../history/history.ts';
import { comparedFields, KeyDifference } from '../kv/comparison.tsx';
import {
  checkDraft,
  type Draft,
  type Editing,
  follow,
  isChanged,
  keyDraft,
  MISSING_KEY,
  mergedDraft,
  type Stored,
  storedOf,
} from '../kv/kv-editing.ts';
import { KvForm } from '../kv/kv-form.tsx';
import { keyPath, kvParts, lastPart, parentFolder } from '../kv/kv-key.ts';
import { bytesFromBase64, exactFlags, jsonProblem } from '../kv/kv-value.ts';
import { EnableVersioning, recoveryText, useVersions, Versions } from '../kv/kv-versions.tsx';
import { readKvEntry } from '../model.ts';
import { useDraft, useLive, useRefreshOnChange, useScope } from '../scope.ts';

/** Larger values are not loaded into the editor. */
const MAX_BYTES = 2 * 1024 * 1024;

export function Key({ name }: { name: string }) {
  const { announce, call, dc, go, href, origin } = useScope();
  const [unsaved, , endDraft] = useDraft<Editing>(keyDraft(name));
  const [failure, setFailure] = useState<unknown>();
  const path = `/v1/kv/${keyPath(name)}`;
  const live = useLive({ path, query: { dc } }, readStored);
  const previous = useVersions(name);
  const { value: versions, refresh: refreshVersions } = previous;
  const undo = useUndoStatus();
  const stored = live.value === MISSING_KEY ? undefined : live.value;
  const isLocked = Boolean(stored?.entry.session);
  const consequences = [
    `“${name}” and its value will be deleted.`,
    isLocked && 'A session holds its lock, and loses it.',
    recoveryText(name, undo, previous, isLocked),
  ];
  useRefreshOnChange(live.value?.entry.modifyIndex, refreshVersions);
  const url = shellQuote(`${origin}${path}`);
  const withUndo = useUndoOffer();
  const remove = async ({ entry }: Stored) => {
    setFailure(undefined);
    const response = await call({ method: 'DELETE', path, query: { dc, cas: entry.modifyIndex } });
    if (response.text.trim() !== 'true') {
      announce(`Not deleted: ${name} was modified concurrently`);
      return undefined;
    }
    if (endDraft()) go(href('kv', ...kvParts({ kind: 'folder', folder: parentFolder(name) })));
    return `Deleted ${name}`;
  };
  return (
    <>
      <PageHead title={lastPart(name)}>
        {stored && (
          <div class="actions">
            <Copy text={`curl ${shellQuote(`${origin}${path}?raw&dc=${dc}`)}`}>curl</Copy>
            <IfAllowed to={writing('key', name)}>
              <ConfirmButton
                title="Delete this key?"
                text={consequences.filter(Boolean).join(' ')}
                isLoading={isLoading(undo, previous)}
                verb="Delete key"
                version={stored.entry.modifyIndex}
                act={() =>
                  void withUndo({ kind: 'key', key: name, id: name }, () => remove(stored)).catch(setFailure)
                }
              />
            </IfAllowed>
          </div>
        )}
      </PageHead>
      <WriteFailure error={failure} />
      <Loaded live={live}>
        {(latest) =>
          latest === MISSING_KEY && unsaved === undefined ? (
            <EmptyState title="No such key" command={`curl -X PUT --data 'hello' ${url}`}>
              It was deleted, never existed, or the token cannot read it. Store a value:
            </EmptyState>
          ) : latest.bytes.length > MAX_BYTES ? (
            <EmptyState
              title={`${byteSize(latest.bytes.length)} is too large to edit here`}
              command={`curl -o value ${shellQuote(`${origin}${path}?raw`)}`}
            >
              Download the value to a file:
            </EmptyState>
          ) : (
            <Editor name={name} latest={latest} refresh={live.refresh} setFailure={setFailure} />
          )
        }
      </Loaded>
      {stored && versions?.Enabled === false && <EnableVersioning name={name} onEnabled={refreshVersions} />}
      {live.value !== undefined && <Unread of={{ 'previous versions': errorIfNoValue(previous) }} />}
      {live.value !== undefined && versions?.Enabled && (
        <Versions name={name} current={live.value} versions={versions.Versions} />
      )}
    </>
  );
}

interface EditorProps {
  readonly name: string;
  readonly latest: Stored;
  readonly refresh: () => void;
  readonly setFailure: (error: unknown) => void;
}

function Editor({ name, latest, refresh, setFailure }: EditorProps) {
  const { announce, call, dc } = useScope();
  const [unsaved, setUnsaved] = useDraft<Editing>(keyDraft(name));
  const editingRef = useRef(unsaved);
  const [, redraw] = useState<Editing>();
  const [isRefused, setRefused] = useState(false);
  const [isBusy, setBusy] = useState(false);
  const path = `/v1/kv/${keyPath(name)}`;
  const denial = useDenial(writing('key', name));
  const editing = follow(editingRef.current, latest);
  editingRef.current = editing;
  const { base, draft } = editing;
  const isTouched = isChanged(editing);
  const isOutdated = isTouched && !isBusy && latest.entry.modifyIndex !== base.entry.modifyIndex;

  const set = (next: Editing) => {
    editingRef.current = next;
    setUnsaved(isChanged(next) ? next : undefined);
    redraw(next);
  };
  // A read can show that a save was applied, although its response was lost.
  useLayoutEffect(() => {
    set(editing);
    setFailure(undefined);
  }, [base.entry.modifyIndex]);
  /** Continues editing with the latest stored version as the base. */
  const rebase = (next: Draft) => {
    setRefused(false);
    setFailure(undefined);
    set({ base: latest, draft: next, saved: undefined });
  };
  /** @param seen the version that the user intends to overwrite */
  const save = async (seen: Stored) => {
    const checked = checkDraft(draft);
    if (isBusy || !isTouched || 'problem' in checked) return;
    setBusy(true);
    setFailure(undefined);
    setRefused(false);
    set({ ...editing, saved: draft });
    try {
      const query = { dc, cas: seen.entry.modifyIndex, flags: checked.flags };
      const response = await call({ method: 'PUT', path, query, body: checked.bytes });
      if (response.text.trim() === 'true') {
        setUnsaved((now) => (now?.draft === draft ? undefined : now));
        announce(`Saved ${name}`);
      } else setRefused(true);
    } catch (error) {
      setFailure(error);
    } finally {
      setBusy(false);
      refresh();
    }
  };

  const merged = isOutdated ? mergedDraft(editing, latest) : undefined;
  return (
    <>
      <About name={name} stored={latest} />
      <KvForm
        draft={draft}
        change={(next) => set({ ...editing, draft: next })}
        save={() => void save(base)}
        isReadOnly={denial !== undefined}
        actions={
          <>
            {denial === undefined ? (
              <button class="primary" type="submit" disabled={isBusy || isOutdated || !isTouched}>
                Save
              </button>
            ) : (
              <span class="quiet">Read-only. {denial}</span>
            )}
            {isTouched && !isOutdated && (
              <button type="button" onClick={() => rebase(latest.draft)}>
                Discard changes
              </button>
            )}
          </>
        }
        isJson={/^\s*[[{]/.test(base.draft.text) && jsonProblem(base.draft.text) === undefined}
      >
        {isOutdated ? (
          <Conflict
            event={`the key was ${latest === MISSING_KEY ? 'deleted' : 'changed'}`}
            fields={comparedFields(base.draft, latest.draft, draft)}
            choices={{
              'Merge changes': merged && (() => rebase(merged)),
              'Overwrite with mine': () => void save(latest),
              'Take theirs': () => rebase(latest.draft),
            }}
          />
        ) : (
          isTouched && (
            <>
              {isRefused && (
                <Note status="warning" title="Not saved: the key was changed while you were editing" />
              )}
              <KeyDifference label="Unsaved changes" before={base.draft} after={draft} />
            </>
          )
        )}
      </KvForm>
    </>
  );
}

export function readStored(response: ApiResponse): Stored {
  const entry = response.isFound ? readKvEntry(parseJson(response)) : undefined;
  if (entry === undefined) return MISSING_KEY;
  try {
    return storedOf(entry, bytesFromBase64(entry.value), exactFlags(response.text));
  } catch {
    throw new ApiError(502, 'The value in the response is not base64.');
  }
}

function About({ name, stored: { entry } }: { name: string; stored: Stored }) {
  const { dc, href } = useScope();
  const query = { dc, key: name, kind: 'key', limit: 1 };
  const changes = useLive({ path: '/v1/history', query }, readChanges);
  useRefreshOnChange(entry.modifyIndex, changes.refresh);
  const last = changes.value?.[0];
  // An older entry would name the author of the previous value.
  const changed = last !== undefined && last.Index >= entry.modifyIndex && (
    <a key="changed" href={`${href('timeline')}?key=${encodeURIComponent(name)}`}>
      <Ago timeMs={Date.parse(last.Time)} /> ago{last.By !== undefined && ` by ${last.By}`}
    </a>
  );
  const facts: readonly Fact[] = [
    ...(changed === false ? [] : [['Changed', changed] as const]),
    ['ModifyIndex', entry.modifyIndex],
    ...(entry.session === ''
      ? []
      : [['Locked by', <Holder key="holder" session={entry.session} />] as const]),
  ];
  return <Facts class="meta" facts={facts} />;
}

/** Shows the name and node of the session that holds the lock. */
function Holder({ session }: { session: string }) {
  const { dc, href } = useScope();
  const path = `/v1/session/info/${session}`;
  const found = useLive({ path, query: { dc } }, (response) => readSessions(parseJson(response))[0]);
  const { name = '', node = '' } = found.value ?? {};
  return (
    <>
      <a href={`${href('sessions')}?filter=id:${session}`}>{name || session}</a>
      {node !== '' && ` on ${node}`}
    </>
  );
}
