/** The note beside an instance whose registration is probably a mistake. */

import { currentMistakes } from '../../../shared/model/current-mistakes.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { StatusBadge } from '../components/parts.tsx';
import { useScope } from '../scope.ts';

/** @param isBrief leaves the explanation to a tooltip, for a table cell */
export function Mistakes({ of, isBrief }: { of: InstanceDefinition | undefined; isBrief?: boolean }) {
  const { clock } = useScope();
  const text = of && currentMistakes(of, clock.nowMs()).join('; ');
  if (!text) return null;
  const badge = <StatusBadge status="warning">Likely mistake</StatusBadge>;
  return isBrief ? (
    <span title={text}>{badge} </span>
  ) : (
    <p>
      {badge} {text}
    </p>
  );
}
