/** Previews a plan, runs its writes, and shows their progress and failures. */

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { writeAll } from '../../../shared/targets/bulk.ts';
import { type Plan, planSummary, type ServiceStep } from '../../../shared/targets/plan.ts';
import { pluralize } from '../format.ts';
import { Rows } from '../rows.tsx';
import { useScope } from '../scope.ts';
import { useSend } from './registry.ts';

/** Browsers open six connections per host, and blocking queries hold up to two. */
const CONCURRENCY = 4;
const MAX_LISTED = 100;

export interface Writer {
  readonly isRunning: boolean;
  /** The progress, or the failures of the last run. */
  readonly status: ComponentChildren;
  /** Resolves to whether every write succeeded. Leaving the page stops the run. */
  run(steps: readonly Pick<ServiceStep, 'name' | 'write'>[]): Promise<boolean>;
}

export function useWriter(): Writer {
  const { announce, clock } = useScope();
  const send = useSend();
  const [controller] = useState(() => new AbortController());
  const [state, setState] = useState({ isRunning: false, written: 0, total: 0, failures: [] as string[] });
  useEffect(() => () => controller.abort(), [controller]);
  const summary = (written: number, total: number): string =>
    `Applied ${written} of ${pluralize(total, 'change')}`;
  const title = summary(state.written, state.total);
  return {
    isRunning: state.isRunning,
    status: state.isRunning ? (
      <label class="note">
        {title}
        <progress value={state.written} max={state.total} />
      </label>
    ) : (
      <Messages title={title} lines={state.failures} />
    ),
    async run(steps) {
      const total = steps.length;
      let written = 0;
      const show = (): void => setState({ isRunning: true, written, total, failures: [] });
      const onWritten = (): void => {
        if (++written % Math.ceil(total / 100) === 0) show();
      };
      show();
      const { signal } = controller;
      const failed = await writeAll(steps, (step) => step.write(send), {
        concurrency: CONCURRENCY,
        clock,
        signal,
        onWritten,
      });
      setState({
        isRunning: false,
        written,
        total,
        failures: failed.map(({ item, reason }) => `${item.name}: ${reason}`),
      });
      announce(summary(written, total));
      return written === total;
    },
  };
}

interface MessagesProps {
  readonly title: string;
  readonly lines: readonly string[];
  readonly status?: 'warning' | 'critical';
  readonly children?: ComponentChildren;
}

/** Renders nothing without lines. */
export function Messages({ title, lines, status = 'critical', children }: MessagesProps) {
  if (lines.length === 0) return null;
  return (
    <div class={`note ${status}`} role="alert">
      <div>
        <strong>{title}</strong>
        <ul>
          {lines.slice(0, MAX_LISTED).map((line, at) => (
            <li key={at}>{line}</li>
          ))}
          {lines.length > MAX_LISTED && <li>… and {lines.length - MAX_LISTED} more</li>}
        </ul>
      </div>
      {children}
    </div>
  );
}

export function PlanPreview({ plan, apply }: { plan: Plan; apply: () => void }) {
  const { steps, problems } = plan;
  if (problems.length > 0)
    return <Messages title={`${pluralize(problems.length, 'problem')} to fix first`} lines={problems} />;
  return (
    <section class="plan" aria-label="Preview">
      <div class="actions">
        <button class="primary" type="button" disabled={steps.length === 0} onClick={apply}>
          Apply {pluralize(steps.length, 'change')}
        </button>
        <p role="status">{planSummary(plan)}</p>
      </div>
      <Rows items={steps} step={50}>
        {({ action, name, details }) => (
          <li class="row">
            <span class="kind">{action}</span>
            <div class="main">
              <strong>{name}</strong> <span class="quiet">{details.join('; ')}</span>
            </div>
          </li>
        )}
      </Rows>
    </section>
  );
}
