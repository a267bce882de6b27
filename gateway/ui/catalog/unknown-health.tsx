/** Shows the instances whose status is not current. */

import { useMemo } from 'preact/hooks';
import { reasonText, UNKNOWN_HEALTH_PATH } from '../../../shared/health/unknown-health.ts';
import type { UnknownHealth } from '../../../shared/model/unknown-health.ts';
import { type ApiError, parseJson } from '../api.ts';
import { StatusIcon } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { errorIfNoValue } from '../components/unread.tsx';
import { pluralize } from '../format.ts';
import { useLive, useNow, useScope } from '../scope.ts';

const SHOWN_REASONS = 3;
const NAMED_SERVICES = 6;

export function useUnknownHealth(): {
  readonly entries: readonly UnknownHealth[];
  readonly error: ApiError | undefined;
} {
  const { error, value } = useLive(
    { path: UNKNOWN_HEALTH_PATH, query: { dc: useScope().dc }, isConfiguration: true },
    (response) => parseJson(response) as UnknownHealth[],
  );
  const nowMs = useNow();
  const entries = useMemo(() => (value ?? []).filter(({ FromMs }) => FromMs <= nowMs), [value, nowMs]);
  return { entries, error: errorIfNoValue({ error, value }) };
}

/** Rows for the overview's list of causes. */
export function UnknownHealthRows({ entries }: { entries: readonly UnknownHealth[] }) {
  const { href } = useScope();
  return (
    <Rows items={[...Map.groupBy(entries, reasonText)]} step={SHOWN_REASONS}>
      {([reason, own]) => {
        const services = [...new Set(own.map(({ Service }) => Service))];
        return (
          <li class="row" key={reason}>
            <StatusIcon status="warning" />
            <div class="main">
              <p>
                <strong>Health is not current:</strong> {reason}
              </p>
              <div class="affected">
                <span>{pluralize(own.flatMap(({ ServiceIDs }) => ServiceIDs).length, 'instance')}</span>
                {services.slice(0, NAMED_SERVICES).map((name) => (
                  <a key={name} class="service" href={href('services', name)}>
                    <b>{name}</b>
                  </a>
                ))}
                {services.length > NAMED_SERVICES &&
                  `and ${pluralize(services.length - NAMED_SERVICES, 'more service')}`}
              </div>
            </div>
          </li>
        );
      }}
    </Rows>
  );
}
