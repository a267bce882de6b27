/** The maintenance and deregistration buttons, for one instance or a selection. */

import { useState } from 'preact/hooks';
import {
  deregister,
  instanceKey,
  type RegisteredInstance,
  readOnlyReason,
  type Send,
  setMaintenance,
} from '../../../shared/apply/registry.ts';
import { idOf, ownerOf } from '../../../shared/instances/canonical-definition.ts';
import { Confirmation } from '../components/confirmation.tsx';
import { useUndoOffer } from '../components/undo-offer.ts';
import { useRemovalWarnings } from '../consumers/views.tsx';
import { byName, numbers, pluralize } from '../format.ts';
import { draftId, useScope } from '../scope.ts';
import { IN_MAINTENANCE, MaintenanceDialog } from './maintenance-dialog.tsx';
import { instanceDraft } from './registry.ts';
import type { Writer } from './writer.tsx';

const MAX_NAMED = 5;
/** With more, the undo plan lists all instances that changed during the deregistration. */
const MAX_IDS_IN_URL = 200;

interface InstanceActionsProps {
  /** At least one, and each writable or on a dead agent. */
  readonly instances: readonly RegisteredInstance[];
  readonly writer: Writer;
  readonly onDone: (isRemoved: boolean) => void;
}

export function InstanceActions({ instances, writer, onDone }: InstanceActionsProps) {
  const { dc, visit } = useScope();
  const withUndo = useUndoOffer();
  // No instance joins the open dialog, and each keeps the version that was seen.
  const [chosen, setChosen] = useState<readonly RegisteredInstance[]>();
  const [asked, ask] = useState<'start' | 'end'>();
  const present = new Set(chosen && instances.map(instanceKey));
  const doomed = chosen?.filter((instance) => present.has(instanceKey(instance))) ?? [];
  const writable = instances.filter((instance) => readOnlyReason(instance) === undefined);
  const active = writable.filter(({ Maintenance }) => Maintenance === '');
  const inMaintenance = writable.filter(({ Maintenance }) => Maintenance !== '');
  const run = (
    targets: readonly RegisteredInstance[],
    write: (send: Send, instance: RegisteredInstance) => Promise<unknown>,
  ) =>
    writer.run(targets.map((each) => ({ name: idOf(each.Definition), write: (send) => write(send, each) })));
  const maintain = async (enable: boolean, reason: string, forMs?: number): Promise<boolean> => {
    const targets = enable ? active : inMaintenance;
    let count = 0;
    await run(targets, (send, each) => setMaintenance(send, each, enable, reason, forMs).then(() => count++));
    onDone(false);
    return count === targets.length;
  };
  const remove = (): void => {
    const ids = doomed.flatMap(({ Definition, Source }) => (Source === 'floating' ? idOf(Definition) : []));
    const selectors = [
      ['kind', 'service'],
      ...(ids.length > MAX_IDS_IN_URL ? [] : ids.map((id) => ['id', id])),
    ];
    const drafts = new Map(visit.drafts);
    const removeAll = async (): Promise<string | undefined> => {
      let count = 0;
      onDone(
        await run(doomed, (send, each) =>
          deregister(send, each).then(() => {
            count++;
            const id = draftId(dc, instanceDraft(each));
            visit.endDraft(id, drafts.get(id));
          }),
        ),
      );
      return count === 0
        ? undefined
        : `Applied ${numbers.format(count)} of ${pluralize(doomed.length, 'change')}`;
    };
    void (ids.length > 0 ? withUndo(selectors, removeAll) : removeAll());
  };
  return (
    <>
      {active.length > 0 && (
        <button type="button" disabled={writer.isRunning} onClick={() => ask('start')}>
          Start maintenance
        </button>
      )}
      {asked === 'start' && (
        <MaintenanceDialog
          subject={pluralize(active.length, 'instance')}
          text={IN_MAINTENANCE}
          start={(reason, forMs) => maintain(true, reason, forMs)}
          close={() => ask(undefined)}
        />
      )}
      {inMaintenance.length > 0 && (
        <button
          type="button"
          disabled={writer.isRunning}
          onClick={() => (instances.length > 1 ? ask('end') : maintain(false, ''))}
        >
          End maintenance
        </button>
      )}
      {asked === 'end' && (
        <Confirmation
          title={`End the maintenance of ${pluralize(inMaintenance.length, 'instance')}?`}
          text={`${inMaintenance.length === 1 ? 'It is' : 'They are'} in maintenance for ${reasonsOf(inMaintenance)}.`}
          verb="End maintenance"
          act={() => void maintain(false, '')}
          close={() => ask(undefined)}
        />
      )}
      <button class="danger" type="button" disabled={writer.isRunning} onClick={() => setChosen(instances)}>
        Deregister
      </button>
      {chosen && doomed.length > 0 && (
        <Deregistration chosen={chosen} doomed={doomed} act={remove} close={() => setChosen(undefined)} />
      )}
    </>
  );
}

interface DeregistrationProps {
  readonly chosen: readonly RegisteredInstance[];
  /** Those of them that are still registered. */
  readonly doomed: readonly RegisteredInstance[];
  readonly act: () => void;
  readonly close: () => void;
}

function Deregistration({ chosen, doomed, ...dialog }: DeregistrationProps) {
  const warnings = useRemovalWarnings(chosen);
  const text = [
    `This removes ${namesOf(doomed)}.`,
    doomed.some(({ Definition }) => ownerOf(Definition) !== '') &&
      'Instances with an owner return with its next apply.',
    doomed.some(({ Source }) => Source === 'agent') &&
      'A dead agent that returns brings back only those in its configuration files.',
  ];
  return (
    <Confirmation
      {...dialog}
      title={`Deregister ${pluralize(doomed.length, 'instance')}?`}
      text={text.filter(Boolean).join(' ')}
      warnings={warnings}
      isLoading={warnings === undefined}
      verb="Deregister"
    />
  );
}

function namesOf(instances: readonly RegisteredInstance[]): string {
  return shortList(instances.map(({ Definition }) => idOf(Definition)));
}

/** The rarest first, because those are the ones that a bulk action overlooks. */
function reasonsOf(instances: readonly RegisteredInstance[]): string {
  const groups = [...Map.groupBy(instances, ({ Maintenance }) => Maintenance)];
  groups.sort(([a, x], [b, y]) => x.length - y.length || byName(a, b));
  return shortList(groups.map(([reason, { length }]) => `“${reason}” (${numbers.format(length)})`));
}

function shortList(items: readonly string[]): string {
  const named = items.slice(0, MAX_NAMED).join(', ');
  return items.length > MAX_NAMED ? `${named} and ${items.length - MAX_NAMED} more` : named;
}
