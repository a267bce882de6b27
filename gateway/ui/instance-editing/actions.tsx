/** The maintenance and deregistration buttons, for one instance or a selection. */

import { useState } from 'preact/hooks';
import {
  deregister,
  type RegisteredInstance,
  type Send,
  setMaintenance,
} from '../../../shared/apply/registry.ts';
import { idOf, ownerOf } from '../../../shared/instances/canonical-definition.ts';
import { parseMaintenanceMs } from '../../../shared/model/timed-maintenance.ts';
import { Dialog } from '../components/dialogs.tsx';
import { useUndoOffer } from '../components/undo-offer.ts';
import { RemovalWarning } from '../consumers/views.tsx';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';
import type { Writer } from './writer.tsx';

const MAX_NAMED = 5;
/** The positive durations in hours, minutes and seconds, up to about a year. */
const DURATION = '(?=.*[1-9])(\\d{1,4}h)?(\\d{1,5}m)?(\\d{1,7}s)?';
/** With more, the undo plan lists all instances that changed during the deregistration. */
const MAX_IDS_IN_URL = 200;

interface InstanceActionsProps {
  /** Writable instances, at least one. */
  readonly instances: readonly RegisteredInstance[];
  readonly writer: Writer;
  readonly onDone: (isRemoved: boolean) => void;
}

export function InstanceActions({ instances, writer, onDone }: InstanceActionsProps) {
  const { confirm } = useScope();
  const withUndo = useUndoOffer();
  const [isAskingReason, setAskingReason] = useState(false);
  const active = instances.filter(({ Maintenance }) => Maintenance === '');
  const inMaintenance = instances.filter(({ Maintenance }) => Maintenance !== '');
  const run = (
    targets: readonly RegisteredInstance[],
    write: (send: Send, instance: RegisteredInstance) => Promise<unknown>,
  ) =>
    writer.run(targets.map((each) => ({ name: idOf(each.Definition), write: (send) => write(send, each) })));
  const maintain = async (enable: boolean, reason: string, forMs?: number): Promise<void> => {
    await run(enable ? active : inMaintenance, (send, each) =>
      setMaintenance(send, each, enable, reason, forMs),
    );
    onDone(false);
  };
  const remove = (): void => {
    const hasOwner = instances.some(({ Definition }) => ownerOf(Definition) !== '');
    const ids = instances.flatMap(({ Definition, Source }) =>
      Source === 'floating' ? idOf(Definition) : [],
    );
    const selectors = [
      ['kind', 'service'],
      ...(ids.length > MAX_IDS_IN_URL ? [] : ids.map((id) => ['id', id])),
    ];
    const removeAll = async (): Promise<string | undefined> => {
      let count = 0;
      onDone(await run(instances, (send, each) => deregister(send, each).then(() => count++)));
      return count === 0 ? undefined : `Applied ${count} of ${pluralize(instances.length, 'change')}`;
    };
    confirm({
      title: `Deregister ${pluralize(instances.length, 'instance')}?`,
      text: `This removes ${namesOf(instances)}.${hasOwner ? ' Instances with an owner return with its next apply.' : ''}`,
      detail: <RemovalWarning instances={instances} />,
      verb: 'Deregister',
      act: () => void (ids.length > 0 ? withUndo(selectors, removeAll) : removeAll()),
    });
  };
  return (
    <>
      {active.length > 0 && (
        <button type="button" disabled={writer.isRunning} onClick={() => setAskingReason(true)}>
          Start maintenance
        </button>
      )}
      {inMaintenance.length > 0 && (
        <button type="button" disabled={writer.isRunning} onClick={() => maintain(false, '')}>
          End maintenance
        </button>
      )}
      {isAskingReason && (
        <Dialog
          title={`Start maintenance for ${pluralize(active.length, 'instance')}`}
          onClose={(choice, form) => {
            setAskingReason(false);
            const duration = String(form.get('for') ?? '');
            if (choice === 'start')
              void maintain(
                true,
                String(form.get('reason')),
                duration === '' ? undefined : parseMaintenanceMs(duration),
              );
          }}
        >
          <p>An instance in maintenance is omitted from DNS responses, and the API reports it as critical.</p>
          <div class="field">
            <label for="reason">Reason</label>
            <input id="reason" name="reason" required maxLength={500} autocomplete="off" />
          </div>
          <div class="field">
            <label for="for">Duration (optional)</label>
            <input
              id="for"
              name="for"
              pattern={DURATION}
              placeholder="30m, 2h"
              title="A duration such as 90s, 30m or 1h30m"
              autocomplete="off"
            />
          </div>
          <div class="actions">
            <button class="primary" type="submit" value="start">
              Start
            </button>
            <button type="submit" value="cancel" formNoValidate>
              Cancel
            </button>
          </div>
        </Dialog>
      )}
      <button class="danger" type="button" disabled={writer.isRunning} onClick={remove}>
        Deregister
      </button>
    </>
  );
}

function namesOf(instances: readonly RegisteredInstance[]): string {
  const names = instances
    .slice(0, MAX_NAMED)
    .map(({ Definition }) => idOf(Definition))
    .join(', ');
  return instances.length > MAX_NAMED ? `${names} and ${instances.length - MAX_NAMED} more` : names;
}
