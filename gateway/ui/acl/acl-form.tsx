/** The form for a token, policy or role. */

import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { randomUuid, realEnv } from '../../../shared/env.ts';
import { ignoredDenial, ruleWarnings } from '../../../shared/model/acl-rules.ts';
import { ApiError } from '../api.ts';
import { CodeField } from '../components/code-field.tsx';
import { Conflict } from '../components/conflict.tsx';
import { Messages } from '../components/messages.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { parseSpanMs } from '../format.ts';
import type { Fields } from '../model.ts';
import { useDraft, useScope } from '../scope.ts';
import {
  type AclEdit,
  type AclInput,
  type AclKind,
  conflictFields,
  editWarnings,
  inputOf,
  rebased,
} from './acl-edit.ts';
import { createObject, updateObject } from './acl-save.ts';
import { LinkPicker } from './link-picker.tsx';

/** @param id '' for a new object */
export const useAclDraft = (kind: AclKind, id: string) => useDraft<AclEdit>(`${kind} ${id}`);

export interface AclFormProps {
  readonly kind: AclKind;
  /** The object's ID or a token's accessor ID, or '' to create one. */
  readonly id: string;
  /** The object as the API last returned it. The first input freezes it as the base of the edit. */
  readonly stored: Fields;
  /** Called with the object's ID after a save, and without it after Cancel. */
  readonly onDone: (id?: string) => void;
}

export function AclForm({ kind, id, stored, onDone }: AclFormProps) {
  const { announce, call, dc, visit } = useScope();
  const [draft, setDraft, endDraft] = useAclDraft(kind, id);
  const [newToken] = useState(
    () => id === '' && kind === 'token' && { AccessorID: randomUuid(realEnv.random) },
  );
  const edit: AclEdit = draft ?? { base: newToken || stored, input: inputOf(stored) };
  const { input } = edit;
  const [failure, setFailure] = useState<unknown>();
  const [theirs, setTheirs] = useState<Fields>();
  const [isBusy, setBusy] = useState(false);
  const [ofRules, ignored] = useMemo(
    () => [ruleWarnings(input.Rules), ignoredDenial(input.Rules)],
    [input.Rules],
  );
  const refusal =
    ignored !== undefined &&
    input.Rules !== edit.base.Rules &&
    `${JSON.stringify(ignored)} is not an ACL resource, so its rule would deny nothing.`;
  const warnings = refusal ? [] : [...ofRules, ...editWarnings(edit, edit.base.SecretID === visit.token)];
  const merge = theirs && rebased(edit, theirs);
  const form = useRef<HTMLFormElement>(null);
  // The focused button has been removed, or the focused field was inert.
  useLayoutEffect(() => {
    const page = form.current?.ownerDocument;
    if (page?.activeElement === page?.body) form.current?.querySelector('input')?.focus();
  }, [isBusy, theirs]);

  const set = (part: Partial<AclInput>) => setDraft({ ...edit, input: { ...input, ...part } });
  const finish = (savedId?: string) => {
    endDraft();
    onDone(savedId);
  };
  const save = async () => {
    const result = await (id === ''
      ? createObject(call, dc, kind, edit, lifetimeSecondsOf(input.ExpirationTTL))
      : updateObject(call, dc, kind, edit));
    if (result.kind === 'conflict') {
      setDraft((newer) => newer ?? edit);
      return setTheirs(result.theirs);
    }
    announce(`Saved ${input.Name || input.Description || `the ${kind}`}`);
    finish(result.id);
  };
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    setFailure(undefined);
    await save().catch(setFailure);
    setBusy(false);
  };
  const continueWith = (next: AclEdit) => () => {
    setDraft(next);
    setTheirs(undefined);
  };
  const field = (name: Exclude<keyof AclInput, 'Policies' | 'Roles'>, label: string) => (
    <label class="field">
      {label}
      <input
        name={name}
        autocomplete="off"
        spellcheck={false}
        required={name === 'Name'}
        value={input[name]}
        onInput={(event) => set({ [name]: event.currentTarget.value })}
      />
    </label>
  );
  return (
    <form ref={form} class="acl-form" onSubmit={onSubmit}>
      {/* Input during a save would be discarded with the draft. */}
      <fieldset inert={isBusy}>
        {kind !== 'token' && field('Name', 'Name')}
        {field('Description', 'Description')}
        {kind === 'policy' ? (
          <>
            <div class="field">
              <label for="rules">Rules</label>
              <CodeField id="rules" text={input.Rules} change={(Rules) => set({ Rules })} />
            </div>
            {field('Datacenters', 'Datacenters, comma-separated (empty for all)')}
          </>
        ) : (
          <>
            <LinkPicker of="Policies" chosen={input.Policies} change={(Policies) => set({ Policies })} />
            {kind === 'token' && (
              <LinkPicker of="Roles" chosen={input.Roles} change={(Roles) => set({ Roles })} />
            )}
            {field('ServiceIdentities', 'Service identities, such as web, api (dc1, dc2)')}
            {newToken && field('ExpirationTTL', 'Expires after, such as 8h or 7d (empty for no expiry)')}
          </>
        )}
      </fieldset>
      <Messages status="warning" title="Warnings" lines={warnings} />
      <Messages title="Cannot be saved" lines={refusal ? [refusal] : []} />
      <WriteFailure error={failure} />
      {theirs && merge && (
        <Conflict
          event={`the ${kind} was changed`}
          fields={conflictFields(edit, theirs)}
          choices={{
            'Merge changes': merge.replaced.length === 0 ? continueWith(merge.edit) : undefined,
            'Replace theirs with mine': merge.replaced.length > 0 ? continueWith(merge.edit) : undefined,
            'Discard my changes': continueWith({ base: theirs, input: inputOf(theirs) }),
          }}
        >
          {merge.replaced.length === 0
            ? 'A merge keeps both sets of changes, and you can review it before you save.'
            : `${merge.replaced.join(', ')} cannot be merged. Replacing drops their change there, unless you first add it to yours.`}
        </Conflict>
      )}
      <div class="actions">
        <button class="primary" type="submit" disabled={refusal !== false} aria-disabled={isBusy}>
          {id === '' ? `Create ${kind}` : 'Save'}
          {warnings.length > 0 && ' anyway'}
        </button>
        <button type="button" disabled={isBusy} onClick={() => finish()}>
          Cancel
        </button>
      </div>
    </form>
  );
}

/** @throws ApiError 400 */
function lifetimeSecondsOf(typed: string): number | undefined {
  if (typed.trim() === '') return undefined;
  const ms = parseSpanMs(typed) ?? 0;
  if (ms >= 60_000) return Math.round(ms / 1000);
  throw new ApiError(400, `“${typed}” is not a duration of at least one minute, such as 90m, 8h or 7d.`);
}
