/** Previews a plan. */

import { type Plan, planSummary } from '../../../shared/apply/plan.ts';
import { Messages } from '../components/messages.tsx';
import { Rows } from '../components/rows.tsx';
import { pluralize } from '../format.ts';

interface PlanPreviewProps {
  readonly plan: Plan;
  /** The rows of the input that declare nothing. */
  readonly skipped?: readonly string[];
  readonly apply: () => void;
}

export function PlanPreview({ plan, skipped = [], apply }: PlanPreviewProps) {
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
      {skipped.length > 0 && (
        <Rows items={skipped} step={50}>
          {(text) => (
            <li class="row">
              <span class="kind">skip</span>
              <div class="main quiet">{text}</div>
            </li>
          )}
        </Rows>
      )}
    </section>
  );
}
