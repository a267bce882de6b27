/** Plays random changes on a state machine, to compare the servers' outages with Prometheus's alerts. */

import {
  catalogDeregister,
  catalogRegister,
  internalOutages,
  internalServiceDump,
} from '../../../node/rpc/endpoints.ts';
import { leaderRecorded } from '../../../node/server/endpoints/history.ts';
import { Harness } from '../../../node/server/testing/harness.ts';
import { check, deregistration, registration, service } from '../../../node/server/testing/samples.ts';
import { isCurrent } from '../../../shared/health/outages.ts';
import { INSTANCE_STATES, instanceHealth } from '../../../shared/model/instance-state.ts';
import { pick } from '../../sim/reachability/faults.ts';

const NAMES = Array.from({ length: 12 }, (_, n) => `s${n}`);
/** Neither a change nor a comparison falls on the end of the rules' ten minutes or hour. */
const STEP_MINUTES = 7;
const LAST_CHANGE_MINUTE = 110;

export interface OutageScenario {
  /** By the labels of `proconsul_service_instances`, its value in each minute. */
  readonly counts: Map<string, (number | 'stale')[]>;
  /** By minute, the services that are down. */
  readonly down: Map<number, string[]>;
}

export function outageScenario(seed: number): OutageScenario {
  const harness = new Harness(seed).raiseLevel();
  const { clock } = harness.env;
  harness.apply(leaderRecorded({ node: 'n1', historyBytes: 1 << 22 }));
  const { counts, down }: OutageScenario = { counts: new Map(), down: new Map() };
  for (let minute = 0; minute < LAST_CHANGE_MINUTE + 70; minute++) {
    if (minute % STEP_MINUTES === 0 && minute < LAST_CHANGE_MINUTE)
      for (const name of NAMES) change(harness, name);
    const entries = Map.groupBy(
      harness.value(internalServiceDump, { filter: '' }),
      (each) => each.Service.Service,
    );
    for (const name of NAMES) {
      const states = entries.get(name)?.map((each) => instanceHealth(each, 'proconsul').alertState);
      for (const state of INSTANCE_STATES) {
        const labels = `service_name="${name}",status="${state}"`;
        counts.set(labels, [
          ...(counts.get(labels) ?? []),
          states?.filter((each) => each === state).length ?? 'stale',
        ]);
      }
    }
    if ([2, 6].includes(minute % STEP_MINUTES)) {
      const current = harness.value(internalOutages, {}).filter((each) => isCurrent(each, clock.nowMs()));
      down.set(
        minute,
        current.map(({ Service }) => Service),
      );
    }
    clock.advance(60_000);
  }
  return { counts, down };
}

function change(harness: Harness, name: string): void {
  const { random } = harness.env;
  const node = `${name}-${pick(random, ['a', 'a', 'b'])}`;
  const own = (id: string, status: string, Output = 'output') =>
    check(id, status, { ServiceID: name, Type: 'http', Output });
  const register =
    (...checks: ReturnType<typeof check>[]) =>
    () =>
      harness.write(
        catalogRegister,
        registration(node, {
          Service: service(name, name),
          Checks: [check('serfHealth', 'passing'), ...checks],
        }),
      );
  // Prometheus takes every removal for an automatic one.
  const remove =
    (what = {}) =>
    () =>
      harness.write(catalogDeregister, deregistration(node, { ...what, KeepFloating: true }));
  const isRegistered = harness.value(internalServiceDump, { filter: `Node.Node == "${node}"` }).length > 0;
  pick(random, [
    register(own('up', pick(random, ['passing', 'warning']))),
    register(own('up', 'critical')),
    register(own('up', 'critical', isRegistered ? 'another reason' : '')),
    register(check('disk', 'critical')),
    register(
      pick(random, [own(`_service_maintenance:${name}`, 'critical'), check('_node_maintenance', 'critical')]),
    ),
    remove({ CheckID: pick(random, ['up', 'disk', '_node_maintenance']) }),
    remove({ ServiceID: name }),
    remove({ ServiceID: name }),
    remove(),
    remove(),
  ])();
}
