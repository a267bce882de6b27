/** Decides which state of a check outlasts a new definition. */

import { isDeepStrictEqual } from 'node:util';
import { NETWORK_TARGETS } from '../../../shared/instances/check-targets.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';

type Comparison = (before: CheckDefinition, after: CheckDefinition) => boolean;

const TARGETS = [
  ...NETWORK_TARGETS,
  'OSService',
  'ScriptArgs',
  'DockerContainerID',
  'AliasNode',
  'AliasService',
] as const;

/** The running probe and the time of the next remain valid. */
export const isSameSchedule: Comparison = sameIn(...TARGETS, 'Interval', 'Timeout');

/** The counts of consecutive results remain valid. */
export const isSameThresholds: Comparison = sameIn(
  'SuccessBeforePassing',
  'FailuresBeforeWarning',
  'FailuresBeforeCritical',
);

/** The time that the check has been critical still counts towards its service's removal. */
export const isSameRemoval: Comparison = sameIn(...TARGETS, 'DeregisterCriticalServiceAfter');

function sameIn(...fields: readonly (keyof CheckDefinition)[]): Comparison {
  return (before, after) => fields.every((field) => isDeepStrictEqual(before[field], after[field]));
}
