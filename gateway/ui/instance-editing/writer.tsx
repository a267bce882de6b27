/** Runs bulk writes and shows their progress and failures, also after the user has left their page. */

import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { type BulkOptions, writeAll } from '../../../shared/apply/bulk.ts';
import type { ServiceStep } from '../../../shared/apply/plan.ts';
import { RunStatus, summaryOf } from '../components/jobs.tsx';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';
import type { Job } from '../visit.ts';
import { useSend } from './registry.ts';

/** Browsers open six connections per host, and a window's blocking queries hold up to two. */
const CONCURRENCY = 4;

export interface Writer {
  readonly isRunning: boolean;
  /** The progress, or the failures of the last run. */
  readonly status: ComponentChildren;
  /** Resolves to whether every write succeeded. */
  run(steps: readonly Pick<ServiceStep, 'addsKey' | 'name' | 'write'>[]): Promise<boolean>;
  /** Like `run`, with another executor. @param write resolves to one line per failed write */
  execute(total: number, write: (options: BulkOptions) => Promise<string[]>): Promise<boolean>;
}

export function useWriter(): Writer {
  const { announce, clock, visit } = useScope();
  const send = useSend();
  const [shown, setShown] = useState<Job>();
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
      let progress: Job = {
        controller,
        isRunning: true,
        isBackground: false,
        written,
        total,
        failures: [],
      };
      const update = (change: Partial<Job> = {}): void => {
        progress = { ...progress, written, ...change };
        visit.report(progress);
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
      return written === total;
    },
  };
  return writer;
}
