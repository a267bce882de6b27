/** Shows the progress and failures of bulk writes. */

import type { ComponentChildren } from 'preact';
import { numbers, pluralize } from '../format.ts';
import { useScope, useVisit } from '../scope.ts';
import type { Job } from '../visit.ts';
import { Messages } from './messages.tsx';

/** Shows the jobs that have outlived their page. */
export function BackgroundWrites() {
  const { visit } = useScope();
  const jobs = useVisit(visit, () => visit.jobs).filter(({ isBackground }) => isBackground);
  if (jobs.length === 0) return null;
  return (
    <aside class="background-writes" aria-label="Bulk changes">
      {jobs.map((job) => (
        <RunStatus key={job.controller} {...job}>
          <button type="button" onClick={() => visit.report({ ...job, failures: [] })}>
            Dismiss
          </button>
        </RunStatus>
      ))}
    </aside>
  );
}

/** `children` follow the failures. */
export function RunStatus({ children, ...progress }: Job & { readonly children?: ComponentChildren }) {
  const { controller, failures, isRunning, total, written } = progress;
  const title = summaryOf(progress);
  if (!isRunning)
    return (
      <Messages title={title} lines={failures}>
        {children}
      </Messages>
    );
  return (
    <div class="note">
      {title}
      <progress aria-label={title} value={written} max={total} />
      <button type="button" onClick={() => controller.abort()}>
        Stop
      </button>
    </div>
  );
}

export function summaryOf({ written, total }: Job): string {
  return `Applied ${numbers.format(written)} of ${pluralize(total, 'change')}`;
}
