/** The form that adds, clones or edits one instance. */

import { useState } from 'preact/hooks';
import { newKeys, readKeyPolicy, refusedKey } from '../../../shared/apply/key-policy.ts';
import {
  instanceKey,
  type RegisteredInstance,
  readInstances,
  register,
  statusOf,
} from '../../../shared/apply/registry.ts';
import { type CellProblem, DEFAULT_INTERVAL } from '../../../shared/apply/row.ts';
import { messageOf } from '../../../shared/errors.ts';
import { isOutcomeUnknown } from '../../../shared/http/write-outcome.ts';
import { changedFields, idOf, ownerOf, withOwner } from '../../../shared/instances/canonical-definition.ts';
import { definitionProblem } from '../../../shared/instances/validation.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { ApiError } from '../api.ts';
import { Conflict, type ConflictField } from '../components/conflict.tsx';
import { Messages } from '../components/messages.tsx';
import { useDraft, useScope } from '../scope.ts';
import {
  checkSlots,
  definitionOf,
  type Edit,
  pairsOf,
  problemsOf,
  rebased,
  shownFields,
  warningsOf,
} from './edits.ts';
import { MetaFields, TextField } from './fields.tsx';
import { instanceDraft, useSend } from './registry.ts';

interface InstanceFormProps {
  /** Supplies the initial values and the fields that the form does not show. Ignored after the first input. */
  readonly template: ServiceDefinition;
  /** The instance to replace. Without it, the form creates one. */
  readonly editing?: RegisteredInstance;
}

export function InstanceForm({ template, editing }: InstanceFormProps) {
  const { announce, go, href } = useScope();
  const send = useSend();
  const isNew = editing === undefined;
  const [draft, setDraft, endDraft] = useDraft<Edit>(
    editing
      ? instanceDraft(editing)
      : `${template.ID === undefined ? 'new instance of' : 'clone of'} ${idOf(template)}`,
  );
  const [problems, setProblems] = useState<readonly CellProblem[]>([]);
  const [isInDoubt, setInDoubt] = useState(false);
  const [theirs, setTheirs] = useState<ServiceDefinition>();
  const [isSaving, setSaving] = useState(false);
  const base = draft?.base ?? template;
  const blank: Edit = { base, fields: isNew ? { id: '' } : {} };
  const edit = draft ?? blank;
  const change = (next: Edit): void => {
    const contentOf = (each: Edit) => JSON.stringify([shownFields(each), each.meta ?? pairsOf(base)]);
    setDraft(contentOf(next) === contentOf(blank) ? undefined : next);
  };
  const shown = shownFields(edit);
  const mine = definitionOf(edit, isNew);
  const id = idOf(mine);
  const listUrl = (service: string): string =>
    `${href('instances')}${service && `?service=${encodeURIComponent(service)}`}`;
  const finish = (): void => {
    endDraft();
    announce(`Saved ${id}`);
    go(listUrl(mine.Name));
  };

  const save = async (retries = 1): Promise<void> => {
    const namesakes = await readInstances(send, id);
    const current = isNew
      ? namesakes[0]
      : namesakes.find((each) => instanceKey(each) === instanceKey(editing));
    // An earlier attempt, whose response was lost, may have succeeded.
    if (current && (!isNew || isInDoubt) && isSame(mine, current.Definition)) return finish();
    if (isNew && current) return setProblems([{ column: 'id', message: `${id} is already registered` }]);
    if (!isNew && !current) throw new Error('The instance has been deregistered.');
    // Definitions are compared instead of versions, which also change with maintenance and failover.
    if (current && !isSame(base, current.Definition)) return setTheirs(current.Definition);
    const definition = current ? withOwner(mine, ownerOf(current.Definition)) : mine;
    const problem = definitionProblem(definition);
    if (problem !== undefined) throw new Error(problem);
    const refused =
      newKeys(definition, current).length > 0 && refusedKey(await readKeyPolicy(send), definition, current);
    if (refused) return setProblems([{ column: `meta.${refused.key}`, message: refused.reason }]);
    await register(send, definition, current).then(finish, (error: unknown) => {
      if (statusOf(error) === 409 && retries > 0) return save(retries - 1);
      setInDoubt(error instanceof ApiError && isOutcomeUnknown(error.status, error.message));
      throw error;
    });
  };
  const onSubmit = async (event: Event): Promise<void> => {
    event.preventDefault();
    const found = problemsOf(edit, isNew);
    setProblems(found);
    setInDoubt(false);
    if (found.length > 0) return;
    setSaving(true);
    await save().catch((error) => setProblems([{ column: '', message: messageOf(error) }]));
    setSaving(false);
  };
  const resolve = (next: Edit | undefined): void => {
    setDraft(next);
    setTheirs(undefined);
  };
  const field = (name: string, label: string, placeholder = '') => (
    <TextField
      label={label}
      name={name}
      value={shown[name] ?? ''}
      placeholder={placeholder}
      isReadOnly={isSaving || (name === 'id' && !isNew)}
      problem={problems.find(({ column }) => column === name)?.message}
      change={(value) => change({ ...edit, fields: { ...edit.fields, [name]: value } })}
    />
  );
  const merged = theirs && rebased(edit, theirs);
  return (
    <form class="card instance-form" onSubmit={onSubmit}>
      <div class="field-row">
        {field('name', 'Service name')}
        {field('id', 'Instance ID', id || 'name-address-port')}
      </div>
      <div class="field-row">
        {field('address', 'Address', 'Host name or IP address')}
        {field('port', 'Port')}
      </div>
      <div class="field-row">
        {field('weight', 'Weight (share of traffic)', '1')}
        {field('warningWeight', 'Weight with a warning', '1')}
      </div>
      {field('tags', 'Tags', 'Separated by commas')}
      <div inert={isSaving}>
        <MetaFields
          legend="Meta"
          pairs={edit.meta ?? pairsOf(base)}
          change={(meta) => change({ ...edit, meta })}
        />
      </div>
      {checkSlots(base).map(({ name, kind, check }) => (
        <fieldset key={name} class="field-row check-fields" aria-label={`${kind} check ${check?.Name ?? ''}`}>
          {field(
            `${name}.target`,
            `${kind} check${check?.Name ? ` “${check.Name}”` : ''}`,
            check ? 'Removed when you save' : kind === 'HTTP' ? 'http://host:port/path' : 'host:port',
          )}
          {field(`${name}.interval`, 'Interval', DEFAULT_INTERVAL)}
          {kind === 'HTTP' && field(`${name}.status_codes`, 'Status codes', 'Any 2xx')}
        </fieldset>
      ))}
      <Messages title="Warnings" status="warning" lines={warningsOf(edit, isNew)} />
      <Messages
        title={isInDoubt ? 'Possibly not saved' : 'Not saved'}
        lines={problems.flatMap(({ column, message }) =>
          column in shown ? [] : column ? `${column}: ${message}` : message,
        )}
      />
      {theirs && (
        <Conflict
          event="the instance was changed"
          fields={conflictFields(base, theirs, mine)}
          choices={{
            'Merge changes': merged && (() => resolve(merged)),
            'Discard my changes': () => resolve(undefined),
          }}
        >
          {merged
            ? 'Merging keeps both sets of changes, and yours where they collide.'
            : 'They replaced a check that you changed. Undo that change to merge the others.'}
        </Conflict>
      )}
      <div class="actions">
        <button class="primary" type="submit" disabled={isSaving}>
          {isNew ? 'Register' : 'Save'}
        </button>
        <a class="button" href={listUrl(base.Name)} onClick={() => setDraft(undefined)}>
          Cancel
        </a>
        {base.ID !== undefined && <p class="quiet">Settings that this form does not show are kept.</p>}
      </div>
    </form>
  );
}

function isSame(a: ServiceDefinition, b: ServiceDefinition): boolean {
  return changedFields(a, b).length === 0;
}

function conflictFields(
  base: ServiceDefinition,
  theirs: ServiceDefinition,
  mine: ServiceDefinition,
): ConflictField[] {
  const fields = new Map<string, ConflictField>();
  for (const [side, definition] of Object.entries({ theirs, mine }))
    for (const { path, from = '', to = '' } of changedFields(base, definition))
      fields.set(path, { name: path, base: from, theirs: from, mine: from, ...fields.get(path), [side]: to });
  return [...fields.values()];
}
