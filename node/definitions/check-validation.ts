/** Validates check definitions in Consul's order and with its messages. */

import { badRequest } from '../../shared/errors.ts';
import { checkKind, matchingKinds } from '../../shared/instances/check-kinds.ts';
import type { CheckDefinition } from '../../shared/model/definitions.ts';

/**
 * Returns Consul's validation message without a prefix, or undefined for a valid definition. A definition
 * without a kind is treated as a TTL check that lacks its TTL.
 */
export function checkDefinitionProblem(definition: CheckDefinition): string | undefined {
  const { Interval = 0, TTL = 0, OutputMaxSize = 0 } = definition;
  const { FailuresBeforeWarning = 0, FailuresBeforeCritical = 0 } = definition;
  const kinds = matchingKinds(definition);
  const isAlias = kinds.includes('alias');
  const needsInterval = kinds.some((kind) => kind !== 'ttl' && kind !== 'alias');
  if (Interval > 0 && TTL > 0) return 'Interval and TTL cannot both be specified';
  if (needsInterval && Interval <= 0)
    return 'Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks';
  if (needsInterval && isAlias) return 'Interval cannot be set for Alias checks';
  if (isAlias && TTL > 0) return 'TTL must be not be set for Alias checks';
  if (!needsInterval && !isAlias && TTL <= 0) return 'TTL must be > 0 for TTL checks';
  if (OutputMaxSize < 0) return 'MaxOutputMaxSize must be positive';
  return FailuresBeforeWarning > FailuresBeforeCritical
    ? "FailuresBeforeWarning can't be higher than FailuresBeforeCritical"
    : statusCodesProblem(definition);
}

function statusCodesProblem(definition: CheckDefinition): string | undefined {
  const { PassingStatusCodes: codes = [] } = definition;
  if (codes.length === 0) return undefined;
  if (checkKind(definition) !== 'http') return 'PassingStatusCodes can be set only for HTTP checks';
  return codes.some((code) => code < 200 || code > 599)
    ? 'PassingStatusCodes must be from 200 to 599'
    : undefined;
}

/** @throws ConsulError 400 `Invalid check: …` */
export function assertValidCheck(definition: CheckDefinition): void {
  const problem = checkDefinitionProblem(definition);
  if (problem !== undefined) throw badRequest(`Invalid check: ${problem}`);
}
