/** Turns a page’s failing checks into explained causes and flapping instances. */

import { useMemo } from 'preact/hooks';
import { CATALOG_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { parseJson } from '../api.ts';
import type { HealthChanges } from '../history/health-changes.ts';
import { useReadAfterChange } from '../live/read-after-change.ts';
import type { Check, ServiceRow } from '../model.ts';
import { useNow, useScope } from '../scope.ts';
import { type Cause, causesOf, suspectHosts } from './causes.ts';
import { useDeadHosts } from './dead-hosts.ts';
import { sum } from './exact-test.ts';
import { explainCauses, instanceFinder } from './explain.ts';
import { type Flapping, findFlapping, withoutFlapping } from './flapping.ts';
import { readLabelled } from './labels.ts';
import { selectionFragment } from './selection.tsx';

export interface Diagnosis {
  /** Worst first, after `withoutFlapping`. */
  readonly causes: readonly Cause[];
  readonly flapping: readonly Flapping[];
  readonly services: readonly ServiceRow[];
  /** Why the labels are unknown. */
  readonly failure: string | undefined;
  /** The URL fragment that selects the instances of these checks. */
  readonly fragmentOf: (checks: readonly Pick<Check, 'node' | 'serviceId'>[]) => string;
}

const NO_HISTORY: readonly HistoryEntry[] = [];
/** About 12 MB of definitions. */
const MAX_INSTANCES = 20_000;
const PAUSE_MS = 2000;
const PAUSE_MS_PER_INSTANCE = 3;

/** @param problems the failing and warning checks of `services` */
export function useDiagnosis(
  problems: readonly Check[],
  services: readonly ServiceRow[],
  changes: HealthChanges | undefined,
): Diagnosis {
  const history = changes?.entries ?? NO_HISTORY;
  const nowMs = useNow();
  const found = useMemo(() => findFlapping(history, nowMs), [history, nowMs]);
  const flapping = useMemo(
    () =>
      found.filter(({ service }) =>
        services.some(({ name, sidecars }) => name === service || sidecars.includes(service)),
      ),
    [JSON.stringify(found), services],
  );
  const steady = useMemo(() => withoutFlapping(problems, flapping, services), [problems, flapping]);
  const deadHosts = useDeadHosts(useMemo(() => [...suspectHosts(steady, services).keys()], [steady]));
  const { failure, value } = useLabelled(services, steady.length > 0);
  return useMemo(() => {
    const labelled = value ?? [];
    const causes = explainCauses(causesOf(steady, services, deadHosts), {
      flapping,
      history,
      labelled,
      noise: [...new Set(problems).difference(new Set(steady))],
      services,
    });
    const instancesOf = instanceFinder(labelled);
    const fragmentOf: Diagnosis['fragmentOf'] = (checks) =>
      selectionFragment(
        checks.map((check) => instancesOf(check)[0] ?? { node: check.node, id: check.serviceId }),
      );
    return { causes, flapping, services, failure, fragmentOf };
  }, [steady, deadHosts, history, value, failure]);
}

function useLabelled(rows: readonly ServiceRow[], isNeeded: boolean) {
  const { call, dc } = useScope();
  const only = rows.length === 1 ? rows[0]?.name : undefined;
  const count = sum(rows, ({ instances }) => instances);
  const pauseMs = PAUSE_MS + PAUSE_MS_PER_INSTANCE * count;
  return useReadAfterChange(isNeeded ? (only ?? '') : undefined, rows, pauseMs, async (_, signal) => {
    if (count > MAX_INSTANCES) throw new Error('there are too many instances');
    const definitions = await call({
      path: CATALOG_DEFINITIONS_PATH,
      query: { dc, 'service-name': only },
      signal,
      withoutLeader: 'stale',
    });
    const nodes = await call({ path: '/v1/catalog/nodes', query: { dc }, signal, withoutLeader: 'stale' });
    return readLabelled(parseJson(definitions), parseJson(nodes));
  });
}
