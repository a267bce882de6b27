/**
 * Editor state for a KV entry that can change concurrently. Neither local edits nor remote writes are lost.
 */

import { mergeTexts } from '../components/text-difference.ts';
import type { KvEntry } from '../model.ts';
import { base64FromBytes, bytesFromForm, flagsProblem, formFromBytes, type ValueFormat } from './kv-value.ts';

/** The contents of the form fields. */
export interface Draft {
  readonly form: ValueFormat;
  readonly text: string;
  /** A decimal string. */
  readonly flags: string;
}

export type CheckedDraft =
  { readonly bytes: Uint8Array<ArrayBuffer>; readonly flags: string } | { readonly problem: string };

export interface Stored {
  /** Its ModifyIndex is the check-and-set index for writes, and 0 if the key does not exist. */
  readonly entry: KvEntry;
  readonly bytes: Uint8Array;
  /** The stored value as form contents. */
  readonly draft: Draft;
}

export interface Editing {
  /** The version on which the draft is based. */
  readonly base: Stored;
  readonly draft: Draft;
  /** The draft that was last sent, until a read returns it. */
  readonly saved: Draft | undefined;
}

/** The name of a key's draft. */
export const keyDraft = (key: string): string => `key ${key}`;

const NO_ENTRY: KvEntry = { key: '', value: '', modifyIndex: 0, createIndex: 0, lockIndex: 0, session: '' };

export function storedOf(entry: KvEntry, bytes: Uint8Array, flags: string): Stored {
  return { entry, bytes, draft: draftOf(bytes, flags) };
}

/** Represents a value in the first format that is lossless for it. */
export function draftOf(bytes: Uint8Array, flags: string): Draft {
  const inForm = (form: ValueFormat): Draft | undefined => {
    const text = formFromBytes(form, bytes);
    return text === undefined ? undefined : { form, text, flags };
  };
  return (
    inForm('json') ??
    inForm('text') ??
    inForm('crlf') ?? { form: 'base64', text: base64FromBytes(bytes), flags }
  );
}

/** The state of a key that does not exist. */
export const MISSING_KEY = storedOf(NO_ENTRY, new Uint8Array(), '0');

export function checkDraft({ form, text, flags }: Draft): CheckedDraft {
  const problem = flagsProblem(flags);
  if (problem !== undefined) return { problem };
  try {
    return { bytes: bytesFromForm(form, text), flags };
  } catch (error) {
    return { problem: error instanceof Error ? error.message : String(error) };
  }
}

const isText = (form: ValueFormat): boolean => form === 'text' || form === 'crlf';

/**
 * Converts a draft to another format. The bytes stay, except that the two text formats differ in their line endings.
 * Returns undefined if the conversion would be lossy.
 */
export function convertDraft(draft: Draft, form: ValueFormat): Draft | undefined {
  if (form === draft.form || (isText(form) && isText(draft.form))) return { ...draft, form };
  const checked = checkDraft({ ...draft, flags: '0' });
  if ('problem' in checked) return draft.form === 'json' && form === 'text' ? { ...draft, form } : undefined;
  const text = formFromBytes(form, checked.bytes);
  return text === undefined ? undefined : { ...draft, form, text };
}

/** Without leading zeros, as the servers return them. */
export const plainFlags = ({ flags }: Draft): string => flags.replace(/^0+(?=\d)/, '');

/** Whether both drafts encode the same bytes and flags. */
export function isSameDraft(a: Draft, b: Draft): boolean {
  if (plainFlags(a) !== plainFlags(b)) return false;
  // JSON is compared as stored bytes, so that indentation is ignored.
  if (a.form === b.form && a.form !== 'json') return a.text === b.text;
  return convertDraft(a, 'base64')?.text === convertDraft(b, 'base64')?.text;
}

/** Whether there are unsaved changes. */
export function isChanged({ base, draft }: Editing): boolean {
  return !isSameDraft(draft, base.draft);
}

/**
 * Applies the latest stored version to the editor. An unmodified draft is replaced. A modified draft keeps
 * its old base, so that check-and-set rejects the next write, unless the new version equals the draft or this
 * editor's last write.
 */
export function follow(editing: Editing | undefined, latest: Stored): Editing {
  const { draft } = latest;
  if (editing === undefined) return { base: latest, draft, saved: undefined };
  if (editing.base.entry.modifyIndex === latest.entry.modifyIndex) return editing;
  if (editing.saved !== undefined && isSameDraft(editing.saved, draft))
    return { base: latest, draft: editing.draft, saved: undefined };
  return isChanged(editing) && !isSameDraft(editing.draft, draft)
    ? editing
    : { base: latest, draft, saved: undefined };
}

/**
 * Merges local and remote changes. Returns undefined on a conflict or if the merge would not change the
 * draft.
 */
export function mergedDraft({ base, draft }: Editing, latest: Stored): Draft | undefined {
  if (draft.form !== base.draft.form || draft.form !== latest.draft.form || draft.form === 'base64')
    return undefined;
  const text = mergeTexts(base.draft.text, latest.draft.text, draft.text);
  const flags = draft.flags === base.draft.flags ? latest.draft.flags : draft.flags;
  return text === undefined || (text === draft.text && flags === draft.flags)
    ? undefined
    : { ...draft, text, flags };
}
