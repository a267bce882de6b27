/** The previous values of a key with a diff and Restore, turning versioning on, and a folder's deleted keys. */

import { useMemo, useState } from 'preact/hooks';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import type { KvVersion, KvVersions } from '../../../shared/model/kv-versions.ts';
import type { UndoStatus } from '../../../shared/model/undo.ts';
import { IfAllowed, writing, writingTree } from '../acl/permissions.tsx';
import { parseJson } from '../api.ts';
import { ConfirmButton } from '../components/confirmation.tsx';
import { Dialog } from '../components/dialogs.tsx';
import { errorIfNoValue, errorUnlessUnsupported, Unread } from '../components/unread.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { pluralize, span } from '../format.ts';
import type { Live } from '../live/live.ts';
import { stringList } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { KeyDifference } from './comparison.tsx';
import { draftOf, MISSING_KEY, type Stored } from './kv-editing.ts';
import { keyPath, keyProblem, kvParts } from './kv-key.ts';
import { base64FromBytes, bytesFromBase64 } from './kv-value.ts';

const MAX_DELETED_KEYS = 100;
const OVERWRITES_LOCK = 'A session holds its lock. It keeps the lock, with a value that it did not write.';

export function useVersions(name: string): Live<KvVersions> {
  const request = { path: `/v1/kv-versions/${keyPath(name)}`, query: { dc: useScope().dc } };
  return useLive(request, ({ text }) => parseUint64Json(text) as KvVersions);
}

/**
 * How the keys can be restored after their deletion.
 *
 * @param name a key or a folder
 * @param isLocked undo keeps no value of a locked key
 */
export function recoveryText(
  name: string,
  undo: Live<UndoStatus>,
  versions: Live<KvVersions>,
  isLocked = false,
): string {
  if (versions.value?.Enabled) return 'Values are kept as versions, within the budget of their prefix.';
  if (errorUnlessUnsupported(undo.error)) return 'It is unknown whether undo is on.';
  const { Enabled = false, Excluded = [], WindowMs = 0 } = undo.value ?? {};
  const isFolder = name.endsWith('/');
  if (Enabled && !isLocked && !Excluded.some((prefix) => name.startsWith(prefix))) {
    const excluded = Excluded.filter((prefix) => isFolder && prefix.startsWith(name));
    const except = excluded.length > 0 ? `, except under ${excluded.join(', ')}` : '';
    return `This can be undone for up to ${span(WindowMs)}${except}.`;
  }
  const reason = undo.value && !Enabled ? 'Undo is off' : 'This cannot be undone';
  const unlessVersioned = isFolder && versions.value ? ', except for keys with versioning of their own' : '';
  return `${reason}, so restoring needs a backup${unlessVersioned}.`;
}

interface VersionsProps {
  readonly name: string;
  readonly current: Stored;
  readonly versions: readonly KvVersion[];
}

export function Versions({ name, current, versions }: VersionsProps) {
  const { announce, call, dc } = useScope();
  const [selected, select] = useState<number>();
  const [failure, setFailure] = useState<unknown>();
  const shown = versions.find(({ Version }) => Version === selected) ?? versions[0];
  if (shown === undefined)
    return current === MISSING_KEY ? null : (
      <p class="versions quiet">Versioning is on. This key has no previous values.</p>
    );
  const restore = async () => {
    setFailure(undefined);
    // The index belongs to the value in the diff, so a change that the user has not seen is never overwritten.
    const query = { dc, version: shown.Version, cas: current.entry.modifyIndex };
    const { isFound, text } = await call({ method: 'PUT', path: `/v1/kv-rollback/${keyPath(name)}`, query });
    if (text.trim() === 'true') announce(`Restored ${name}`);
    else
      setFailure(
        `Not restored: ${isFound ? 'the key was modified concurrently' : 'the version was removed'}.`,
      );
  };
  return (
    <section class="versions" aria-labelledby="versions-title">
      <h2 id="versions-title">Previous versions</h2>
      <div class="actions">
        <select
          aria-label="Version"
          value={shown.Version}
          onInput={({ currentTarget }) => select(Number(currentTarget.value))}
        >
          {versions.map(({ Version, Deleted, Time }) => (
            <option key={Version} value={Version}>
              {Version}: {Deleted ? 'deleted' : 'replaced'} {new Date(Time).toLocaleString()}
            </option>
          ))}
        </select>
        <IfAllowed to={writing('key', name)}>
          <ConfirmButton
            class=""
            label="Restore"
            title="Restore this version?"
            text={`“${name}” will be set to version ${shown.Version}.`}
            warnings={current.entry.session ? [OVERWRITES_LOCK] : []}
            verb="Restore version"
            version={`${shown.Version} ${current.entry.modifyIndex}`}
            act={() => void restore().catch(setFailure)}
          />
        </IfAllowed>
      </div>
      {shown.By !== undefined && (
        <p>
          {shown.Deleted ? 'Deleted' : 'Replaced'} by {shown.By}
        </p>
      )}
      <WriteFailure error={failure} />
      <Comparison current={current} version={shown} />
    </section>
  );
}

/** Offers to turn on versioning for one of the key's folders, or for its own name as a prefix. */
export function EnableVersioning({ name, onEnabled }: { name: string; onEnabled: () => void }) {
  const { announce, call, dc } = useScope();
  const [isAsking, setAsking] = useState(false);
  const [failure, setFailure] = useState<unknown>();
  const folders = [...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index + 1)).reverse();
  const [prefix, setPrefix] = useState(folders[0] ?? name);
  const enable = async () => {
    setFailure(undefined);
    await call({ method: 'PUT', path: `/v1/kv-versioning/${keyPath(prefix)}`, query: { dc } });
    announce(`Versioning is on for ${prefix}`);
    onEnabled();
  };
  return (
    <div class="versions">
      <div class="actions">
        <p class="quiet">Previous values of this key are not kept.</p>
        <IfAllowed to={writingTree(name)}>
          <button type="button" onClick={() => setAsking(true)}>
            Turn on versioning
          </button>
        </IfAllowed>
      </div>
      <WriteFailure error={failure} />
      {isAsking && (
        <Dialog
          title="Turn on versioning?"
          onClose={(choice) => {
            setAsking(false);
            if (choice === 'yes') enable().catch(setFailure);
          }}
        >
          <p>
            Replaced and deleted values, including secrets, remain readable by every token that can read their
            key.
          </p>
          <div class="field">
            <label for="prefix">For all keys that start with</label>
            <select
              id="prefix"
              value={prefix}
              onChange={({ currentTarget }) => setPrefix(currentTarget.value)}
            >
              {[...new Set([...folders, name])].map((each) => (
                <option key={each} value={each}>
                  {each}
                </option>
              ))}
            </select>
          </div>
          <div class="actions">
            <button class="primary" type="submit" value="yes">
              Turn on
            </button>
            <button type="submit" value="cancel">
              Cancel
            </button>
          </div>
        </Dialog>
      )}
    </div>
  );
}

function Comparison({ current, version }: { current: Stored; version: KvVersion }) {
  const { draft, isSame } = useMemo(() => {
    const value = version.Value ?? '';
    return {
      draft: draftOf(bytesFromBase64(value), String(version.Flags)),
      isSame: current !== MISSING_KEY && value === base64FromBytes(current.bytes),
    };
  }, [current, version]);
  const before = current === MISSING_KEY ? { ...draft, text: '', flags: '0' } : current.draft;
  return (
    <>
      <p class="quiet">
        {isSame
          ? 'This version has the current value.'
          : `Restoring ${current === MISSING_KEY ? 'creates the key' : 'changes the current value'}.`}
        {[before.form, draft.form].includes('base64') && ' Binary values are shown as base64.'}
      </p>
      <KeyDifference label="Changes made by restoring" before={before} after={draft} />
    </>
  );
}

export function DeletedKeys({ folder }: { folder: string }) {
  const { dc, href } = useScope();
  const request = { path: `/v1/kv-deleted/${keyPath(folder)}`, query: { dc } };
  const live = useLive(request, (response) => stringList(parseJson(response)));
  const keys = live.value ?? [];
  if (keys.length === 0) return <Unread of={{ 'deleted keys': errorIfNoValue(live) }} />;
  return (
    <section class="versions" aria-labelledby="deleted-title">
      <h2 id="deleted-title">Deleted keys that can be restored</h2>
      <ul>
        {keys.slice(0, MAX_DELETED_KEYS).map((key) => (
          <li key={key}>
            {keyProblem(key) === undefined ? (
              <a href={href('kv', ...kvParts({ kind: 'key', key }))}>{key}</a>
            ) : (
              key
            )}
          </li>
        ))}
      </ul>
      {keys.length > MAX_DELETED_KEYS && (
        <p class="quiet">
          {pluralize(keys.length - MAX_DELETED_KEYS, 'more key')}.{' '}
          <code>proconsul kv versions -deleted PREFIX</code> lists all.
        </p>
      )}
    </section>
  );
}
