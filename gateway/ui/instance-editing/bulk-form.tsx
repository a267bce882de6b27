/** Edits or clones several instances at once. */

import { useEffect, useMemo, useState } from 'preact/hooks';
import { type KeyPolicy, newKeys, readKeyPolicy, refusedKey } from '../../../shared/apply/key-policy.ts';
import { differences, type ServicePlan, type ServiceStep } from '../../../shared/apply/plan.ts';
import { idKey, instanceKey, type RegisteredInstance, register } from '../../../shared/apply/registry.ts';
import { parseTags } from '../../../shared/apply/row.ts';
import { extendedKeys } from '../../../shared/catalog/meta-keys.ts';
import { sleep } from '../../../shared/env.ts';
import { idOf } from '../../../shared/instances/canonical-definition.ts';
import { definitionProblem } from '../../../shared/instances/validation.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { Messages } from '../components/messages.tsx';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';
import {
  checkSlots,
  definitionOf,
  type Edit,
  metaOf,
  type Pairs,
  pairsOf,
  problemsOf,
  warningsOf,
  withTags,
} from './edits.ts';
import { MetaFields, TextField } from './fields.tsx';
import { PlanPreview } from './plan.tsx';
import { useSend } from './registry.ts';

export type BulkMode = 'Edit' | 'Clone';

const NO_CHANGE = {
  name: '',
  port: '',
  weight: '',
  warningWeight: '',
  interval: '',
  addTags: '',
  removeTags: '',
  meta: [['', '']] as Pairs,
};
export type BulkEdit = typeof NO_CHANGE;

interface BulkFormProps {
  readonly mode: BulkMode;
  /** Undefined before the first input. */
  readonly edit: BulkEdit | undefined;
  readonly setEdit: (edit: BulkEdit) => void;
  readonly selected: readonly RegisteredInstance[];
  readonly all: readonly RegisteredInstance[];
  readonly apply: (steps: readonly ServiceStep[]) => void;
  readonly close: () => void;
}

export function BulkForm({ mode, edit = NO_CHANGE, setEdit, selected, all, apply, close }: BulkFormProps) {
  const plan = usePlan(mode, edit, selected, all);
  const field = (name: Exclude<keyof BulkEdit, 'meta'>, label: string, placeholder = 'Unchanged') => (
    <TextField
      label={label}
      name={name}
      value={edit[name]}
      placeholder={placeholder}
      change={(value) => setEdit({ ...edit, [name]: value })}
    />
  );
  return (
    <form class="card instance-form" onSubmit={(event) => event.preventDefault()}>
      <div class="label-row">
        <h2>
          {mode} {pluralize(selected.length, 'instance')}
        </h2>
        <button type="button" onClick={close}>
          Cancel
        </button>
      </div>
      <div class="field-row">
        {field('name', 'Service name')}
        {field('port', 'Port')}
        {field('interval', 'Interval of network checks')}
      </div>
      <div class="field-row">
        {field('weight', 'Weight')}
        {field('warningWeight', 'Weight with a warning')}
      </div>
      <div class="field-row">
        {field('addTags', 'Add tags', 'Separated by commas')}
        {field('removeTags', 'Remove tags', 'Separated by commas')}
      </div>
      <MetaFields
        legend="Set Meta (an empty value removes the key)"
        pairs={edit.meta}
        change={(meta) => setEdit({ ...edit, meta })}
      />
      <Messages title="Warnings" status="warning" lines={plan?.warnings ?? []} />
      {plan !== undefined && <PlanPreview plan={plan} apply={() => apply(plan.steps)} />}
      {plan === undefined && edit !== NO_CHANGE && (
        <p class="quiet" role="status">
          Preparing the preview…
        </p>
      )}
    </form>
  );
}

/** Planning starts after a pause in typing, and yields to input between slices. */
const TYPING_PAUSE_MS = 200;
const SLICE_SIZE = 100;

/** Returns undefined until the plan for exactly this edit and selection is ready. */
function usePlan(
  mode: BulkMode,
  edit: BulkEdit,
  selected: readonly RegisteredInstance[],
  all: readonly RegisteredInstance[],
): ServicePlan | undefined {
  const { clock } = useScope();
  // Health changes replace and reorder the instances, and must not restart the planning.
  const versions = useMemo(
    () =>
      selected
        .map((instance) => `${instanceKey(instance)} ${instance.Version}`)
        .sort()
        .join(),
    [selected],
  );
  const send = useSend();
  const input = useMemo(() => ({ mode, edit }), [mode, edit, versions, mode === 'Clone' && all.length]);
  const [result, setResult] = useState<{ input: unknown; plan: ServicePlan }>();
  useEffect(() => {
    let isCurrent = edit !== NO_CHANGE;
    const run = async () => {
      await sleep(clock, selected.length > SLICE_SIZE ? TYPING_PAUSE_MS : 0);
      const copied = mode === 'Clone' ? selected.map(({ Definition }) => Definition.Meta) : [];
      const addsKey =
        isCurrent && [metaOf(edit.meta), ...copied].some((meta) => extendedKeys(meta).length > 0);
      const slices = planBulk(mode, edit, selected, all, addsKey ? await readKeyPolicy(send) : undefined);
      while (isCurrent) {
        const { done, value } = slices.next();
        if (done) return setResult({ input, plan: value });
        await sleep(clock, 0);
      }
    };
    void run();
    return () => {
      isCurrent = false;
    };
  }, [input]);
  return result?.input === input ? result.plan : undefined;
}

function* planBulk(
  mode: BulkMode,
  edit: BulkEdit,
  selected: readonly RegisteredInstance[],
  all: readonly RegisteredInstance[],
  keyPolicy: KeyPolicy | undefined,
): Generator<void, ServicePlan> {
  const isClone = mode === 'Clone';
  const taken = new Set(all.map(idKey));
  const problems = new Set<string>();
  const warnings: string[] = [];
  if (
    edit.interval.trim() &&
    !selected.some(({ Definition }) => checkSlots(Definition).some(({ check }) => check))
  )
    problems.add('interval: no selected instance has a network check');
  const stepsOf = (instance: RegisteredInstance): ServiceStep[] => {
    const { Definition: base } = instance;
    const own = editOf(base, edit, isClone);
    const definition = definitionOf(own, isClone);
    const name = idOf(definition);
    for (const { column, message } of problemsOf(own, false))
      problems.add(`${column.replace(/^check\..*\./s, '')}: ${message}`);
    if (isClone && taken.has(name.toLowerCase()))
      problems.add(`${name} is already in use; choose another name or port`);
    if (isClone && !base.Address) problems.add(`${idOf(base)} has no address of its own`);
    taken.add(name.toLowerCase());
    if (problems.size > 0) return [];
    const problem = definitionProblem(definition);
    if (problem !== undefined) problems.add(`${name}: ${problem}`);
    const present = isClone ? undefined : instance;
    const refused = refusedKey(keyPolicy, definition, present);
    if (refused) problems.add(`meta.${refused.key}: ${refused.reason}`);
    const details = differences(base, definition);
    if (details.length === 0) return [];
    for (const text of warningsOf(own, isClone)) warnings.push(`${name}: ${text}`);
    return [
      {
        action: isClone ? 'add' : 'change',
        name,
        details,
        ...(newKeys(definition, present).length > 0 && { addsKey: true }),
        write: (send) => register(send, definition, present),
      },
    ];
  };
  const steps: ServiceStep[] = [];
  for (let at = 0; at < selected.length; at += SLICE_SIZE) {
    if (at > 0) yield;
    steps.push(...selected.slice(at, at + SLICE_SIZE).flatMap(stepsOf));
  }
  return { steps, unchanged: selected.length - steps.length, problems: [...problems], warnings };
}

function editOf(base: ServiceDefinition, bulk: BulkEdit, isClone: boolean): Edit {
  const { addTags, removeTags, interval, meta: pairs, ...plain } = bulk;
  const intervals = checkSlots(base).flatMap(
    ({ name, check }): Pairs => (check ? [[`${name}.interval`, interval]] : []),
  );
  const meta = metaOf(pairs);
  return {
    base,
    fields: {
      ...Object.fromEntries(
        [...Object.entries(plain), ...intervals].filter(([, text]) => text.trim() !== ''),
      ),
      ...(isClone && { id: '' }),
      tags: withTags(base, parseTags(addTags), parseTags(removeTags)),
    },
    meta: [...pairsOf(base), ...Object.entries(meta)].filter(
      ([key], at, all) => meta[key] !== '' && all.findLastIndex(([other]) => other === key) === at,
    ),
  };
}
