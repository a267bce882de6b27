/** The cluster page's list of the gateways' conditions, with the remedies of `doctor`. */

import type { VNode } from 'preact';
import { conditionOf, conditionText, GATEWAY_FINDINGS } from '../../../shared/members/conditions.ts';
import type { GatewayCondition } from '../../../shared/model/member-report.ts';
import { explain } from '../api.ts';
import { useConditions } from '../cluster/conditions.ts';
import { StatusIcon } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { Unread } from '../components/unread.tsx';

const SHOWN = 10;

export function GatewayConditions({ ifDenied }: { ifDenied: VNode }) {
  const { value, error } = useConditions();
  if (error !== undefined && explain(error).isAboutToken) return ifDenied;
  if (error !== undefined) return <Unread of={{ 'the state of the gateways': error }} />;
  if (value === undefined) return <p class="quiet loading">Loading…</p>;
  if (value.length === 0) return <p class="quiet">No gateway reports a problem.</p>;
  return (
    <Rows items={value} step={SHOWN}>
      {(condition) => <ConditionRow key={`${condition.Kind} ${condition.Gateway}`} {...condition} />}
    </Rows>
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
