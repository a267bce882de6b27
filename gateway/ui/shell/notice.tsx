/** Shows the visit's notice for a few seconds, and announces it to screen readers. */

import { useEffect } from 'preact/hooks';
import type { Clock } from '../../../shared/env.ts';
import { useVisit } from '../scope.ts';
import type { Visit } from '../visit.ts';

const NOTICE_MS = 5000;
const UNDO_NOTICE_MS = 30_000;

export function Notice({ visit, clock }: { visit: Visit; clock: Clock }) {
  const notice = useVisit(visit, () => visit.notice);
  useEffect(() => {
    if (notice === undefined) return;
    const timer = clock.setTimer(notice.undoUrl ? UNDO_NOTICE_MS : NOTICE_MS, () => visit.announce(''));
    return () => timer.cancel();
  }, [notice, visit, clock]);
  return (
    <div class="notice" role="status" hidden={notice === undefined}>
      {notice?.text}
      {notice?.undoUrl && (
        <a href={notice.undoUrl} onClick={() => visit.announce('')}>
          Undo
        </a>
      )}
    </div>
  );
}
