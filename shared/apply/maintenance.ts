/** Keeps maintenance mode with its host, because an edited row may get a new ID, or that of another row. */

import type { Clock } from '../env.ts';
import { idOf } from '../instances/canonical-definition.ts';
import { quoted } from '../instances/passwords.ts';
import { PROBE_TARGET_KEY } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import { remainingMs } from '../model/timed-maintenance.ts';
import { hasGuard, withGuard } from './maintenance-guard.ts';
import type { InputPlan, ServiceStep } from './plan.ts';
import { type RegisteredInstance, readInstances, register, type Send, setMaintenance } from './registry.ts';
import { netboxDevice, shownId } from './scrape-target.ts';

/** The names of a machine, whatever its address, strongest first. '' is no evidence. */
const HOST_NAMES: readonly ((definition: ServiceDefinition) => string)[] = [
  ({ Meta }) => netboxDevice(Meta),
  ({ Meta = {} }) => Meta.hostname?.toLowerCase() ?? '',
];

/** The keys that identify an instance across an edit, strongest first. '' is no evidence. */
const IDENTITIES: readonly ((definition: ServiceDefinition) => string)[] = [
  ({ Address, Port = 0, Meta }) => (Address ? JSON.stringify([Address, Port, Meta?.[PROBE_TARGET_KEY]]) : ''),
  ({ Name, Address }) => (Address ? JSON.stringify([Name, Address]) : ''),
  ...HOST_NAMES.map(
    (nameOf) => (each: ServiceDefinition) => nameOf(each) && JSON.stringify([each.Name, nameOf(each)]),
  ),
];

/** Extends steps to move maintenance with its host, and warns where that is not possible. */
export function withKeptMaintenance(
  plan: InputPlan,
  instances: readonly RegisteredInstance[],
  clock: Clock,
): InputPlan {
  const displaced = new Set(displacedOf(plan).filter(({ Maintenance }) => Maintenance));
  if (displaced.size === 0) return plan;
  const predecessors = predecessorsOf(plan);
  // An interrupted run may have copied a maintenance already.
  const copies = new Set(
    instances.flatMap((each) => (each.Maintenance && !displaced.has(each) ? hostKeysOf(each) : [])),
  );
  const copied = [...displaced].filter((each) => hostKeysOf(each).some((key) => copies.has(key)));
  const replaced = new Set([...predecessors.values(), ...copied]);
  // A guard has overwritten the host that had its ID, and so the record of that host's maintenance.
  const succeeded = new Set(
    [...predecessors].flatMap(([{ before }, old]) => (before && hasGuard(before.Definition) ? [] : old)),
  );
  const warnings = [...plan.warnings];
  const steps = plan.steps.map((step): ServiceStep => {
    const [old, { action, name, before, after }] = [predecessors.get(step), step];
    const isLeft = before?.Maintenance && (action === 'remove' || changesHost(step));
    // Without a match, the host may only have been renamed.
    const leaving = isLeft && (old || replaced.has(before)) ? before : undefined;
    // A copy may have overwritten the maintenance of the host that now gets this ID.
    if (isLeft && !(action === 'remove' ? replaced : succeeded).has(before)) {
      const outcome =
        action === 'remove'
          ? 'ends with its removal; if another instance replaces it, enable maintenance for that one'
          : `${leaving ? 'ends, because' : 'stays, although'} the ID passes to another host; check the maintenance of both hosts`;
      warnings.push(
        `service ${JSON.stringify(name)} is in maintenance (${quoted(before.Maintenance)}), which ${outcome}`,
      );
    }
    if (after === undefined) return step;
    const detail = old?.Maintenance
      ? `keeps the maintenance of ${shownId(old.Definition)}`
      : leaving && "ends the former host's maintenance";
    if (!detail) return step;
    // After a failure the instance stays critical, and the next plan has the same pair. After a rate limit, `write` runs again.
    const progress = { isGuarded: before !== undefined && hasGuard(before.Definition) };
    return {
      ...step,
      details: [...step.details, detail],
      ...(leaving && { isLate: true }),
      async write(send) {
        const forMs = old?.MaintenanceEnd ? remainingMs(old.MaintenanceEnd, clock.nowMs()) : undefined;
        const reason = forMs === undefined || forMs > 0 ? old?.Maintenance : '';
        // Without a copy, the former host stays until the end, so that a repetition after a failure still sees it.
        const guarded = reason ? after() : leaving?.Definition;
        if (guarded === undefined) return step.write(send);
        if (!progress.isGuarded) await register(send, withGuard(guarded), before);
        progress.isGuarded = true;
        const instance = await current(send, guarded);
        // Enabling maintenance does not replace the reason and end of one that is on.
        if (before?.Maintenance) await setMaintenance(send, instance, false, '');
        if (reason) await setMaintenance(send, instance, true, reason, forMs);
        return register(send, after(), await current(send, after()));
      },
    };
  });
  return { ...plan, steps, warnings };
}

/** @returns undefined unless both name their machines in the same way */
function isSameHost(a: ServiceDefinition, b: ServiceDefinition): boolean | undefined {
  const nameOf = HOST_NAMES.find((each) => each(a) && each(b));
  return nameOf && nameOf(a) === nameOf(b);
}

function hostKeysOf({ Definition }: RegisteredInstance): string[] {
  return IDENTITIES.slice(-HOST_NAMES.length).flatMap((identityOf) => identityOf(Definition) || []);
}

function changesHost({ before, after }: ServiceStep): boolean {
  return before !== undefined && after !== undefined && isSameHost(before.Definition, after()) === false;
}

/** The instances whose IDs leave the input or pass to another host. */
function displacedOf({ steps, missing }: InputPlan): RegisteredInstance[] {
  return [...missing, ...steps.filter(changesHost).flatMap(({ before }) => before ?? [])];
}

/**
 * Pairs additions with displaced instances where the match is unique in both directions. An instance that exists already
 * is no successor, because retiring its neighbour must not take it out of service, unless it still has the guard.
 */
function predecessorsOf(plan: InputPlan): Map<ServiceStep, RegisteredInstance> {
  const pairs = new Map<ServiceStep, RegisteredInstance>();
  const unpaired = new Set(displacedOf(plan).filter(({ Definition }) => !hasGuard(Definition)));
  const isNew = (step: ServiceStep): boolean =>
    step.action === 'add' ||
    (step.action === 'change' &&
      step.before !== undefined &&
      (hasGuard(step.before.Definition) || changesHost(step)));
  for (const identityOf of IDENTITIES) {
    const olds = Map.groupBy(unpaired, ({ Definition }) => identityOf(Definition));
    const additions = plan.steps.filter((step) => isNew(step) && !pairs.has(step));
    const groups = Map.groupBy(additions, ({ after }) => (after ? identityOf(after()) : ''));
    for (const [identity, [step, otherStep]] of groups) {
      const [old, otherOld] = olds.get(identity) ?? [];
      if (identity === '' || !step || !old || otherStep || otherOld) continue;
      // The address now belongs to another machine.
      if (step.after && isSameHost(old.Definition, step.after()) === false) continue;
      pairs.set(step, old);
      unpaired.delete(old);
    }
  }
  return pairs;
}

async function current(send: Send, definition: ServiceDefinition): Promise<RegisteredInstance> {
  const [instance] = await readInstances(send, idOf(definition));
  if (instance === undefined) throw new Error('it was not found when changing its maintenance');
  return instance;
}
