/** The form that adds, clones or edits one instance. */

import { useLayoutEffect, useState } from 'preact/hooks';
import { newKeys, readKeyPolicy, refusedKey } from '../../../shared/apply/key-policy.ts';
import { differences } from '../../../shared/apply/plan.ts';
import {
  instanceKey,
  type RegisteredInstance,
  readInstances,
  register,
} from '../../../shared/apply/registry.ts';
import {
  type CellProblem,
  COLUMNS,
  type Column,
  DEFAULT_INTERVAL,
  definitionOfRow,
  type Row,
  rowId,
  rowOf,
  rowProblems,
} from '../../../shared/apply/row.ts';
import { messageOf } from '../../../shared/errors.ts';
import { isOutcomeUnknown } from '../../../shared/http/write-outcome.ts';
import { ownerOf, withOwner } from '../../../shared/instances/canonical-definition.ts';
import { definitionProblem } from '../../../shared/instances/validation.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { ApiError } from '../api.ts';
import { Messages } from '../components/messages.tsx';
import { useScope } from '../scope.ts';
import { cloneOf, mergeRows, retargetedChecks, weightOf, weightProblem, withWeight } from './edits.ts';
import { MetaFields, metaOf, type Pairs, TextField } from './fields.tsx';
import { useSend } from './registry.ts';

interface InstanceFormProps {
  /** Supplies the initial values and the fields that the form does not show. Ignored after the first input. */
  readonly template: ServiceDefinition;
  /** The instance to replace. Without it, the form creates one. */
  readonly editing?: RegisteredInstance;
}

export function InstanceForm({ template, editing }: InstanceFormProps) {
  const { announce, go, href } = useScope();
  const send = useSend();
  const [base, setBase] = useState(template);
  const [typed, setTyped] = useState<Partial<Record<Column, string>>>({});
  const [typedPairs, setPairs] = useState<Pairs>();
  const [typedWeight, setWeight] = useState<string>();
  const [problems, setProblems] = useState<readonly CellProblem[]>([]);
  const [isInDoubt, setInDoubt] = useState(false);
  const [conflict, setConflict] = useState<ServiceDefinition>();
  const [isSaving, setSaving] = useState(false);
  const before = rowOf(base);
  const isUntouched =
    Object.keys(typed).length === 0 && typedPairs === undefined && typedWeight === undefined;
  // The first template may come from the response cache and be outdated.
  useLayoutEffect(() => {
    if (isUntouched) setBase(template);
  }, [isUntouched, template]);
  const pairs = typedPairs ?? Object.entries(before.meta);
  const trimmed = Object.fromEntries(Object.entries(typed).map(([column, cell]) => [column, cell.trim()]));
  const row: Row = {
    ...before,
    ...(!editing && { id: '' }),
    ...retargetedChecks(before, { ...before, ...trimmed }),
    ...trimmed,
    meta: metaOf(pairs),
  };
  const id = rowId(row);
  const weight = typedWeight === undefined ? '' : typedWeight.trim() || '1';
  const listUrl = (service: string): string =>
    `${href('instances')}${service && `?service=${encodeURIComponent(service)}`}`;

  const save = async (): Promise<void> => {
    const namesakes = await readInstances(send, id);
    const current = editing && namesakes.find((each) => instanceKey(each) === instanceKey(editing));
    if (editing && !current) throw new Error('The instance has been deregistered.');
    if (!editing && namesakes.length > 0)
      return setProblems([{ column: 'id', message: `${id} is already registered` }]);
    // Definitions are compared instead of versions, which also change with maintenance and failover.
    if (current && differences(base, current.Definition).length > 0) return setConflict(current.Definition);
    const weighted = withWeight(base, weight);
    const definition = current
      ? withOwner(definitionOfRow(row, weighted), ownerOf(current.Definition))
      : definitionOfRow(row, cloneOf(weighted, id));
    const problem = definitionProblem(definition);
    if (problem !== undefined) throw new Error(problem);
    const refused =
      newKeys(definition, current).length > 0 && refusedKey(await readKeyPolicy(send), definition, current);
    if (refused) return setProblems([{ column: `meta.${refused.key}`, message: refused.reason }]);
    await register(send, definition, current).catch((error: unknown) => {
      setInDoubt(error instanceof ApiError && isOutcomeUnknown(error.status, error.message));
      throw error;
    });
    announce(`Saved ${id}`);
    go(listUrl(row.name));
  };
  const onSubmit = async (event: Event): Promise<void> => {
    event.preventDefault();
    const found = [...rowProblems(row, base), ...duplicateKeys(pairs)];
    if (row.address === '' && !editing) found.push({ column: 'address', message: 'an address is required' });
    const message = weightProblem(weight);
    if (message !== undefined) found.push({ column: 'weight', message });
    setProblems(found);
    setInDoubt(false);
    if (found.length > 0) return;
    setSaving(true);
    await save().catch((error) => setProblems([{ column: '', message: messageOf(error) }]));
    setSaving(false);
  };
  const rebase = (theirs: ServiceDefinition, mine: Row): void => {
    const { meta, ...cells } = mergeRows(before, mine, rowOf(theirs));
    if (mine === before || Number(weight) === weightOf(base)) setWeight(undefined);
    setBase(theirs);
    setTyped(cells);
    setPairs(Object.entries(meta));
    setConflict(undefined);
  };
  const field = (column: Column, label: string, placeholder = '') => (
    <TextField
      label={label}
      name={column}
      value={typed[column] ?? row[column]}
      placeholder={placeholder}
      isReadOnly={column === 'id' && editing !== undefined}
      problem={problems.find((each) => each.column === column)?.message}
      change={(value) => setTyped({ ...typed, [column]: value })}
    />
  );
  const general = problems.filter(({ column }) => ![...COLUMNS, 'weight'].some((known) => known === column));
  return (
    <form class="card instance-form" onSubmit={onSubmit}>
      <div class="field-row">
        {field('name', 'Service name')}
        {field('id', 'Instance ID', id || 'name-address-port')}
      </div>
      <div class="field-row">
        {field('address', 'Address', 'Host name or IP address')}
        {field('port', 'Port')}
        <TextField
          label="Weight (share of traffic)"
          name="weight"
          value={typedWeight ?? String(weightOf(base))}
          placeholder="1"
          problem={problems.find(({ column }) => column === 'weight')?.message}
          change={setWeight}
        />
      </div>
      {field('tags', 'Tags', 'Separated by commas')}
      <MetaFields legend="Meta" pairs={pairs} change={setPairs} />
      <div class="field-row">
        {field('check.http', 'HTTP check', 'http://host:port/path')}
        {field('check.status_codes', 'Passing status codes', 'Any 2xx')}
      </div>
      <div class="field-row">
        {field('check.tcp', 'TCP check', 'host:port')}
        {field('check.interval', 'Check interval', DEFAULT_INTERVAL)}
      </div>
      <Messages
        title={isInDoubt ? 'Possibly not saved' : 'Not saved'}
        lines={general.map(({ column, message }) => (column ? `${column}: ${message}` : message))}
      />
      {conflict && (
        <Messages
          status="warning"
          title="Not saved: the instance changed while you were editing"
          lines={differences(base, conflict)}
        >
          <div class="actions">
            <button type="button" onClick={() => rebase(conflict, row)}>
              Merge changes
            </button>
            <button type="button" onClick={() => rebase(conflict, before)}>
              Discard my changes
            </button>
          </div>
        </Messages>
      )}
      <div class="actions">
        <button class="primary" type="submit" disabled={isSaving}>
          {editing ? 'Save' : 'Register'}
        </button>
        <a class="button" href={listUrl(base.Name)}>
          Cancel
        </a>
        {base.ID !== undefined && <p class="quiet">Settings that this form does not show are kept.</p>}
      </div>
    </form>
  );
}

function duplicateKeys(pairs: Pairs): CellProblem[] {
  return pairs
    .map(([key]) => key.trim())
    .filter((key, at, keys) => key !== '' && keys.indexOf(key) < at)
    .map((key) => ({ column: `meta.${key}`, message: 'duplicate key' }));
}
