/** The form that creates a key in a folder. */

import { useState } from 'preact/hooks';
import { useDenial, writing } from '../acl/permissions.tsx';
import { Note, PageHead } from '../components/parts.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { checkDraft, type Draft, isSameDraft, MISSING_KEY } from '../kv/kv-editing.ts';
import { KvForm } from '../kv/kv-form.tsx';
import { keyPath, keyProblem, kvParts, parentFolder } from '../kv/kv-key.ts';
import { useDraft, useScope } from '../scope.ts';
import { readStored } from './key.tsx';

const EMPTY: { name: string; draft: Draft } = { name: '', draft: { form: 'text', text: '', flags: '0' } };

export function NewKey({ folder }: { folder: string }) {
  const { announce, call, dc, go, href } = useScope();
  const [input = EMPTY, setInput, endDraft] = useDraft<typeof EMPTY>(`new key ${folder}`);
  const { name, draft } = input;
  const change = (part: Partial<typeof EMPTY>) => {
    const next = { ...input, ...part };
    setInput(JSON.stringify(next) === JSON.stringify(EMPTY) ? undefined : next);
  };
  const [failure, setFailure] = useState<unknown>();
  const [taken, setTaken] = useState('');
  const [isBusy, setBusy] = useState(false);
  const key = folder + name;
  const hrefOfKey = href(
    'kv',
    ...kvParts(key.endsWith('/') ? { kind: 'folder', folder: key } : { kind: 'key', key }),
  );
  const denial = useDenial(writing('key', key));
  // A name that ends with a slash makes an empty folder.
  const problem = name === '' ? undefined : (keyProblem(folder + name.replace(/(?<=[^/])\/$/, '')) ?? denial);

  const save = async () => {
    const checked = checkDraft(draft);
    if (isBusy || 'problem' in checked || name === '' || problem !== undefined) return;
    setBusy(true);
    setFailure(undefined);
    setTaken('');
    try {
      // With cas=0, the write succeeds only if the key does not exist.
      const query = { dc, cas: 0, flags: checked.flags };
      const path = `/v1/kv/${keyPath(key)}`;
      const response = await call({ method: 'PUT', path, query, body: checked.bytes });
      // The failed attempt may have created the key, and only its response was lost.
      const isOwn = async () => {
        const stored = readStored(await call({ path, query: { dc } }));
        return stored !== MISSING_KEY && isSameDraft(stored.draft, draft);
      };
      if (response.text.trim() === 'true' || (failure !== undefined && (await isOwn()))) {
        endDraft();
        announce(`Created ${key}`);
        go(hrefOfKey);
      } else setTaken(hrefOfKey);
    } catch (error) {
      setFailure(error);
    } finally {
      setBusy(false);
    }
  };
  return (
    <>
      <PageHead title="New key" />
      <WriteFailure error={failure} />
      {taken === hrefOfKey && (
        <Note status="warning" title="The key already exists">
          Nothing was changed. <a href={taken}>Open it</a>
        </Note>
      )}
      <KvForm
        draft={draft}
        change={(next) => change({ draft: next })}
        save={() => void save()}
        isJson={name.endsWith('.json') && draft.text !== ''}
        isReadOnly={isBusy}
        above={
          <div class="field">
            <label for="name">Key{folder !== '' && ` in ${parentFolder(`${folder}x`)}`}</label>
            <input
              id="name"
              autocomplete="off"
              spellcheck={false}
              required
              readOnly={isBusy}
              value={name}
              aria-describedby="name-hint"
              onInput={(event) => change({ name: event.currentTarget.value })}
            />
            {problem === undefined ? (
              <p class="quiet" id="name-hint">
                Use slashes to create folders.
              </p>
            ) : (
              <p class="problem" id="name-hint" role="alert">
                {problem}
              </p>
            )}
          </div>
        }
        actions={
          <>
            <button class="primary" type="submit" disabled={isBusy || name === '' || denial !== undefined}>
              Create key
            </button>
            <a
              class="button"
              href={href('kv', ...kvParts({ kind: 'folder', folder }))}
              onClick={() => setInput(undefined)}
            >
              Cancel
            </a>
          </>
        }
      />
    </>
  );
}
