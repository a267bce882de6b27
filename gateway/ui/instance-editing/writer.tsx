/** Runs bulk writes and shows their progress and failures, also after the user has left their page. */

import { type ComponentChildren, createContext } from 'preact';
import { useCallback, useContext, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type BulkOptions, writeAll } from '../../../shared/apply/bulk.ts';
import type { ServiceStep } from '../../../shared/apply/plan.ts';
import { Messages } from '../components/messages.tsx';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';
import { useSend } from './registry.ts';

/** Browsers open six connections per host, and a window's blocking queries hold up to two. */
const CONCURRENCY = 4;

interface Progress {
  /** Identifies and stops the run. */
  readonly controller: AbortController;
  readonly isRunning: boolean;
  /** Whether the user has left the page that started the run. */
  readonly isBackground: boolean;
  readonly written: number;
  readonly total: number;
  readonly failures: readonly string[];
}

export interface Writer {
  readonly isRunning: boolean;
  /** The progress, or the failures of the last run. */
  readonly status: ComponentChildren;
  /**
   * Resolves to whether every write succeeded. Resolves to false if the user has left the page, so that the
   * caller does not navigate.
   */
  run(steps: readonly Pick<ServiceStep, 'addsKey' | 'name' | 'write'>[]): Promise<boolean>;
  /** Like `run`, with another executor. @param write resolves to one line per failed write */
  execute(total: number, write: (options: BulkOptions) => Promise<string[]>): Promise<boolean>;
}

const ReportContext = createContext<(progress: Progress) => void>(() => undefined);

export function useWriter(): Writer {
  const { announce, clock } = useScope();
  const send = useSend();
  const report = useContext(ReportContext);
  const [shown, setShown] = useState<Progress>();
  const onLeave = useRef<() => void>(undefined);
  useEffect(() => () => onLeave.current?.(), []);
  const writer: Writer = {
    isRunning: shown?.isRunning === true,
    status: shown && <RunStatus {...shown} />,
    run: (steps) =>
      writer.execute(steps.length, async (options) => {
        const write = (due: typeof steps) => writeAll(due, (step) => step.write(send), options);
        const first = steps.find(({ addsKey }) => addsKey);
        const refused = await write(first ? [first] : []);
        const failures = refused.length > 0 ? refused : await write(steps.filter((step) => step !== first));
        return failures.map(({ item, reason }) => `${item.name}: ${reason}`);
      }),
    async execute(total, write) {
      const controller = new AbortController();
      let written = 0;
      let progress: Progress = {
        controller,
        isRunning: true,
        isBackground: false,
        written,
        total,
        failures: [],
      };
      const update = (change: Partial<Progress> = {}): void => {
        progress = { ...progress, written, ...change };
        report(progress);
        if (!progress.isBackground) setShown(progress);
      };
      const onWritten = (): void => {
        if (++written % Math.ceil(total / 100) === 0) update();
      };
      onLeave.current = () => progress.isRunning && update({ isBackground: true });
      update();
      const failures = await write({ concurrency: CONCURRENCY, clock, signal: controller.signal, onWritten });
      const skipped = total - written - failures.length;
      if (skipped > 0) failures.unshift(`Stopped with ${pluralize(skipped, 'change')} left`);
      update({ isRunning: false, failures });
      announce(summaryOf(progress));
      return written === total && !progress.isBackground;
    },
  };
  return writer;
}

/** Shows the runs that have outlived their page. A change of token stops all runs. */
export function BackgroundWrites({ children }: { children: ComponentChildren }) {
  const { call } = useScope();
  const [runs, setRuns] = useState<readonly Progress[]>([]);
  const report = useCallback((progress: Progress) => {
    const isKept = progress.isRunning || (progress.isBackground && progress.failures.length > 0);
    setRuns((before) => {
      const at = before.findIndex(({ controller }) => controller === progress.controller);
      return before.toSpliced(at < 0 ? before.length : at, 1, ...(isKept ? [progress] : []));
    });
  }, []);
  useEffect(() => {
    for (const { controller } of runs) controller.abort();
  }, [call]);
  const isRunning = runs.some((run) => run.isRunning);
  useLayoutEffect(() => {
    if (!isRunning) return;
    const askFirst = (event: Event) => event.preventDefault();
    addEventListener('beforeunload', askFirst);
    return () => removeEventListener('beforeunload', askFirst);
  }, [isRunning]);
  const background = runs.filter(({ isBackground }) => isBackground);
  return (
    <ReportContext.Provider value={report}>
      {children}
      {background.length > 0 && (
        <aside class="background-writes" aria-label="Bulk changes">
          {background.map((run) => (
            <RunStatus key={run.controller} {...run}>
              <button type="button" onClick={() => report({ ...run, failures: [] })}>
                Dismiss
              </button>
            </RunStatus>
          ))}
        </aside>
      )}
    </ReportContext.Provider>
  );
}

/** `children` follow the failures. */
function RunStatus({ children, ...progress }: Progress & { readonly children?: ComponentChildren }) {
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

function summaryOf({ written, total }: Progress): string {
  return `Applied ${written} of ${pluralize(total, 'change')}`;
}
