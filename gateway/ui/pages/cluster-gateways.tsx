/** Lists the gateways' conditions, with the remedies of `doctor`. */

import type { VNode } from 'preact';
import { isEndpointUnsupported } from '../../../shared/callers/busiest.ts';
import { messageOf } from '../../../shared/errors.ts';
import { conditionOf, conditionText, GATEWAY_FINDINGS } from '../../../shared/members/conditions.ts';
import type { GatewayCondition } from '../../../shared/model/member-report.ts';
import { explain, parseJson } from '../api.ts';
import { StatusIcon } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import type { Live } from '../live/live.ts';
import { useLive, useScope } from '../scope.ts';

const POLL_MS = 10_000;
const SHOWN = 10;

export function GatewayConditions({ ifDenied }: { ifDenied: VNode }) {
  const { value, error } = useConditions();
  if (error !== undefined && explain(error).isAboutToken) return ifDenied;
  if (value === null || error !== undefined) {
    const reason =
      error === undefined || isEndpointUnsupported(error)
        ? 'it needs Proconsul 0.7.0 or later'
        : messageOf(error);
    return <p class="quiet">The state of the gateways could not be determined: {reason}.</p>;
  }
  if (value === undefined) return <p class="quiet loading">Loading…</p>;
  if (value.length === 0) return <p class="quiet">No gateway reports a problem.</p>;
  return (
    <Rows items={value} step={SHOWN}>
      {(condition) => <ConditionRow key={`${condition.Kind} ${condition.Gateway}`} {...condition} />}
    </Rows>
  );
}

/** For the Overview, whose services look healthy while a gateway without valid tokens fails their lookups. */
export function RejectedTokens() {
  const { value, error } = useConditions();
  const rejected = value?.filter(({ Kind }) => conditionOf(Kind)?.finding === 'token-rejected') ?? [];
  if (error !== undefined || rejected.length === 0) return null;
  return (
    <section class="rejected-tokens" role="alert">
      <h2>Gateways with a rejected token</h2>
      <Rows items={rejected} step={SHOWN}>
        {(condition) => <ConditionRow key={`${condition.Kind} ${condition.Gateway}`} {...condition} />}
      </Rows>
    </section>
  );
}

/** The value is null if the cluster has no such list. */
function useConditions(): Live<GatewayCondition[] | null> {
  return useLive(
    // A failure concerns only this list, and does not mark the page as outdated.
    {
      path: '/v1/internal/proconsul/conditions',
      query: { dc: useScope().dc },
      everyMs: POLL_MS,
      isConfiguration: true,
      withoutLeader: 'fail',
    },
    (response) => (response.isFound ? (parseJson(response) as GatewayCondition[]) : null),
  );
}

function ConditionRow(condition: GatewayCondition) {
  const name = conditionOf(condition.Kind)?.finding;
  const finding = name && GATEWAY_FINDINGS[name];
  return (
    <li class="row">
      <StatusIcon status={finding?.severity === 'problem' ? 'critical' : 'warning'} />
      <div class="main">
        <p>
          <b>{condition.Gateway || 'A Worker'}</b>: {withCode(conditionText(condition))}
        </p>
        {finding && <p class="quiet remedy">{withCode(finding.remedy)}</p>}
      </div>
    </li>
  );
}

function withCode(markdown: string): (string | VNode)[] {
  return markdown.split('`').map((part, i) => (i % 2 === 0 ? part : <code key={part}>{part}</code>));
}
