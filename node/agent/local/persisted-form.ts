/**
 * The JSON format of persisted services, checks and TTL states. It matches that of Consul 1.16, so files
 * written by either can be read.
 */

import { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import { CheckDefinition, type DefinitionSource } from '../../../shared/model/definitions.ts';
import {
  bool,
  int,
  listOf,
  optional,
  orNull,
  type Schema,
  struct,
  text,
} from '../../../shared/model/schema.ts';
import { GoJsonError, readJson } from '../../lib/go-json.ts';
import type { CheckRecord, ServiceRecord } from './local-state.ts';

const weight = int('', { default: 1 });
const ServiceFile = struct('', {
  Token: text(),
  Service: struct('', { ...Service.fields, Weights: struct('', { Passing: weight, Warning: weight }) }),
  Source: text('', { default: 'remote' }),
  LocallyRegisteredAsSidecar: bool(),
  IsUnsynced: bool(),
});
const CheckFile = struct('', {
  Check: HealthCheck,
  // Replaces `Check`, so that a release that would ignore `PassingStatusCodes` reports the file as damaged.
  CheckWithStatusCodes: orNull(HealthCheck),
  ChkType: orNull(CheckDefinition),
  Token: text(),
  Source: text('', { default: 'remote' }),
  IsUnsynced: bool(),
});
const TtlStateFile = struct('', {
  CheckID: text(),
  Output: text(),
  Status: text(),
  Expires: int(),
  Callers: optional(listOf(text())),
});

/** The status and output of a TTL check, valid until `expiresAtS` (Unix seconds). */
export interface TtlState {
  readonly checkId: string;
  readonly output: string;
  readonly status: string;
  readonly expiresAtS: number;
  /** See `RecentCallers`. Consul's files have none. */
  readonly callers?: readonly string[];
}

/** A persisted file cannot be decoded. */
export class DamagedFileError extends Error {
  override readonly name = 'DamagedFileError';
}

export function encodeService({ token, service, source, isSidecar, isUnsynced }: ServiceRecord): string {
  return JSON.stringify({
    Token: token,
    Service: service,
    Source: SOURCES[source],
    ...(isSidecar && { LocallyRegisteredAsSidecar: true }),
    ...(isUnsynced && { IsUnsynced: true }),
  });
}

/** @throws DamagedFileError */
export function decodeService(file: string): ServiceRecord {
  const { Token, Service: service, Source, LocallyRegisteredAsSidecar, IsUnsynced } = read(file, ServiceFile);
  if (service.ID === '') throw new DamagedFileError('Service.ID is empty');
  return {
    service: { ...service, CreateIndex: 0, ModifyIndex: 0 },
    token: Token,
    source: sourceOf(Source),
    isSidecar: LocallyRegisteredAsSidecar,
    ...(IsUnsynced && { isUnsynced: true }),
  };
}

export function encodeCheck({ check, definition, token, source, isUnsynced }: CheckRecord): string {
  return JSON.stringify({
    [definition?.PassingStatusCodes ? 'CheckWithStatusCodes' : 'Check']: check,
    ChkType: definition === undefined ? null : checkType(definition),
    Token: token,
    Source: SOURCES[source],
    ...(isUnsynced && { IsUnsynced: true }),
  });
}

/** Consul rejects unknown fields here. The file has the token and the service ID elsewhere. */
function checkType({ ServiceID: _service, Token: _token, ...probe }: CheckDefinition): CheckDefinition {
  // Write the default explicitly, because Consul reads an absent field as false.
  return probe.H2PING === undefined ? probe : { H2PingUseTLS: true, ...probe };
}

/** @throws DamagedFileError */
export function decodeCheck(file: string): CheckRecord {
  const { Check, CheckWithStatusCodes, ChkType, Token, Source, IsUnsynced } = read(file, CheckFile);
  const check = CheckWithStatusCodes ?? Check;
  const { CheckID, Name, Notes, ServiceID } = check;
  if (CheckID === '') throw new DamagedFileError('Check.CheckID is empty');
  const ofCheck = Object.entries({ CheckID, Name, Notes, ServiceID, Token }).filter(
    ([, text]) => text !== '',
  );
  return {
    check: { ...check, CreateIndex: 0, ModifyIndex: 0 },
    definition: ChkType === null ? undefined : { ...Object.fromEntries(ofCheck), ...ChkType },
    token: Token,
    source: sourceOf(Source),
    criticalSinceMs: undefined,
    ...(IsUnsynced && { isUnsynced: true }),
  };
}

export function encodeTtlState({ checkId, output, status, expiresAtS, callers = [] }: TtlState): string {
  return JSON.stringify({
    CheckID: checkId,
    Output: output,
    Status: status,
    Expires: expiresAtS,
    ...(callers.length > 0 && { Callers: callers }),
  });
}

/** @throws DamagedFileError */
export function decodeTtlState(file: string): TtlState {
  const { CheckID, Output, Status, Expires, Callers } = read(file, TtlStateFile);
  if (Status === '') throw new DamagedFileError('Status is missing');
  return {
    checkId: CheckID,
    output: Output,
    status: Status,
    expiresAtS: Expires,
    ...(Callers && { callers: Callers }),
  };
}

const SOURCES: Readonly<Record<DefinitionSource, string>> = { file: 'local', api: 'remote' };

function sourceOf(name: string): DefinitionSource {
  return name === SOURCES.file ? 'file' : 'api';
}

/** Ignores unknown fields, which files written by Consul may contain. */
function read<T>(file: string, shape: Schema<T>): T {
  try {
    return readJson(Buffer.from(file), shape, { isLenient: true });
  } catch (error) {
    throw error instanceof GoJsonError ? new DamagedFileError(error.message) : error;
  }
}
