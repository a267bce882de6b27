/** The dialog that starts the maintenance of instances or a node. */

import { Confirmation, type ConfirmationProps } from '../components/confirmation.tsx';
import { parseSpanMs } from '../format.ts';
import { useDraft } from '../scope.ts';

const MAX_DURATION_MS = 10 * 365 * 86_400_000;
const EMPTY = { reason: '', duration: '' };

export const IN_MAINTENANCE =
  'An instance in maintenance is omitted from DNS responses, and the API reports it as critical.';

export interface MaintenanceDialogProps extends Pick<ConfirmationProps, 'isLoading' | 'text'> {
  /** `3 instances` */
  readonly subject: string;
  /** Resolves to whether it was started. @param forMs undefined for maintenance without an end */
  readonly start: (reason: string, forMs: number | undefined) => Promise<boolean>;
  readonly close: () => void;
}

export function MaintenanceDialog({ subject, start, close, ...effect }: MaintenanceDialogProps) {
  // One draft for all subjects, since a subject can shrink or disappear while its draft exists.
  const [input = EMPTY, setInput, endDraft] = useDraft<typeof EMPTY>('maintenance');
  const [reason, forMs] = [input.reason.trim(), parseSpanMs(input.duration)];
  const isValid = forMs === undefined ? !input.duration.trim() : forMs > 0 && forMs <= MAX_DURATION_MS;
  return (
    <Confirmation
      {...effect}
      title={`Start maintenance for ${subject}`}
      verb="Start"
      isInvalid={!isValid || reason === ''}
      act={() => void start(reason, forMs).then((isStarted) => isStarted && endDraft())}
      close={(decision) => {
        if (decision === 'cancelled') endDraft();
        close();
      }}
      fields={
        <>
          <div class="field">
            <label for="reason">Reason</label>
            <input
              id="reason"
              required
              maxLength={500}
              autocomplete="off"
              value={input.reason}
              onInput={({ currentTarget }) => setInput({ ...input, reason: currentTarget.value })}
            />
          </div>
          <div class="field">
            <label for="for">Duration (optional)</label>
            <input
              id="for"
              autocomplete="off"
              aria-invalid={!isValid}
              aria-describedby="for-hint"
              value={input.duration}
              onInput={({ currentTarget }) => setInput({ ...input, duration: currentTarget.value })}
            />
            <p class={isValid ? 'quiet' : 'problem'} id="for-hint">
              Such as 30m, 1h 30m or 2d, up to ten years.
            </p>
          </div>
        </>
      }
    />
  );
}
