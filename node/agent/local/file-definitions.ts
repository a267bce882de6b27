/** Prepares the services and checks of the config files and compares them with the current state. */

import { isDeepStrictEqual } from 'node:util';
import { ANY_KEY, NO_KEY } from '../../../shared/catalog/meta-keys.ts';
import type { Config } from '../../config/config.ts';
import {
  type PrepareContext,
  type PreparedService,
  prepareCheck,
  prepareService,
} from '../../definitions/prepare.ts';
import type { BuiltCheck } from '../../definitions/registration.ts';
import { type CheckRecord, LocalState, type ServiceRecord } from './local-state.ts';
import type { Definitions } from './types.ts';

export interface WantedDefinitions {
  /** By ID, sidecars included; their checks are in `checks`. */
  readonly services: ReadonlyMap<string, PreparedService>;
  readonly checks: ReadonlyMap<string, BuiltCheck>;
}

export function prepareContext(config: Config, state: LocalState): PrepareContext {
  const { nodeName, enableScriptChecks, enableLocalScriptChecks, ports } = config;
  return {
    nodeName,
    enableScriptChecks,
    enableLocalScriptChecks,
    admitsMetaKey: config.extendedMetaKeys ? ANY_KEY : NO_KEY,
    sidecarPorts: { min: ports.sidecarMin, max: ports.sidecarMax },
    services: state.services(),
  };
}

/** @throws ConsulError the error that would stop an agent from starting */
export function checkFileDefinitions(config: Config): WantedDefinitions {
  const state = new LocalState();
  return prepareFileDefinitions(config, state, prepareContext(config, state));
}

/** Later definitions of an ID win. @throws ConsulError `Failed to register …` for the first bad one */
export function prepareFileDefinitions(
  definitions: Definitions,
  state: LocalState,
  context: PrepareContext,
): WantedDefinitions {
  const services = new Map<string, PreparedService>();
  const checks = new Map<string, BuiltCheck>();
  const known = new Map(state.services());
  for (const definition of definitions.services) {
    for (const prepared of prepareService(definition, 'file', { ...context, services: known })) {
      known.set(prepared.service.ID, prepared.service);
      services.set(prepared.service.ID, prepared);
      for (const built of prepared.checks) checks.set(built.check.CheckID, built);
    }
  }
  const remaining = new Map(
    [...known].filter(([id]) => services.has(id) || state.service(id)?.source === 'api'),
  );
  for (const definition of definitions.checks) {
    const built = prepareCheck(definition, 'file', { ...context, services: remaining });
    checks.set(built.check.CheckID, built);
  }
  return { services, checks };
}

/** Tags adopted from the catalog do not count as a change. */
export function isSameServiceRecord(record: ServiceRecord | undefined, prepared: PreparedService): boolean {
  if (record?.source !== 'file' || record.token !== prepared.token) return false;
  const { service } = prepared;
  const expected = service.EnableTagOverride ? { ...service, Tags: record.service.Tags } : service;
  return record.isSidecar === prepared.isSidecar && isDeepStrictEqual(record.service, expected);
}

export function isSameCheckRecord(record: CheckRecord | undefined, built: BuiltCheck): boolean {
  if (record?.source !== 'file') return false;
  return (
    record.check.ServiceName === built.check.ServiceName &&
    isDeepStrictEqual(record.definition, built.definition)
  );
}
