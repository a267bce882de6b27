/** Parses the built-in CA's configuration, from `connect.ca_config` or the API. */

import { refused } from '../../shared/errors.ts';
import { NS_PER_MS, parseDurationMs } from '../../shared/formats/durations.ts';

export interface KeyAlgorithm {
  readonly type: string;
  readonly bits: number;
}

export interface CaSettings {
  /** Undefined if the configuration does not choose one. */
  readonly key: KeyAlgorithm | undefined;
  readonly leafTtlMs: number;
  readonly rootTtlMs: number;
}

export const DEFAULT_KEY: KeyAlgorithm = { type: 'ec', bits: 256 };
const HOUR_MS = 3_600_000;
const YEAR_MS = 8760 * HOUR_MS;
/** The valid sizes of each key type, with the default first. */
const KEY_BITS: ReadonlyMap<string, readonly number[]> = new Map([
  ['ec', [256, 384, 521]],
  ['rsa', [2048, 4096]],
]);

type CaConfig = Readonly<Record<string, unknown>>;

/** @throws ConsulError 500 for an invalid or unsupported value */
export function caSettings(config: CaConfig): CaSettings {
  const supplied = ['PrivateKey', 'RootCert'].find((name) => lookUp(config, name) !== undefined);
  if (supplied !== undefined)
    throw invalid(`${supplied} cannot be replaced: only the built-in CA is supported`);
  return {
    key: keyOf(config),
    leafTtlMs: leafTtlOf(config),
    rootTtlMs: rootTtlOf(config),
  };
}

/** Applies the API's limits. Configuration files have none. @throws ConsulError 500 */
export function requireValidTtls({ leafTtlMs, rootTtlMs }: CaSettings): void {
  if (leafTtlMs < HOUR_MS) throw invalid('leaf cert TTL must be greater or equal than 1h0m0s');
  if (leafTtlMs > YEAR_MS) throw invalid('leaf cert TTL must be less than 8760h0m0s');
  if (rootTtlMs < leafTtlMs) throw invalid('root cert TTL must not be shorter than the leaf cert TTL');
}

/** In milliseconds. Ignores the other keys, which 0.2.0 stored without validation. */
export function leafTtlOf(config: CaConfig): number {
  return durationOf(config, 'LeafCertTTL') ?? 72 * HOUR_MS;
}

/** In milliseconds. */
export function rootTtlOf(config: CaConfig): number {
  return durationOf(config, 'RootCertTTL') ?? 10 * YEAR_MS;
}

function keyOf(config: CaConfig): KeyAlgorithm | undefined {
  const [givenType, givenBits] = [lookUp(config, 'PrivateKeyType'), lookUp(config, 'PrivateKeyBits')];
  if (givenType === undefined && givenBits === undefined) return undefined;
  const type = String(givenType ?? DEFAULT_KEY.type).toLowerCase();
  const sizes = KEY_BITS.get(type);
  if (sizes === undefined) throw invalid("private key type must be either 'ec' or 'rsa'");
  const bits = Number(givenBits ?? sizes[0]);
  if (!sizes.includes(bits)) throw invalid(`an ${type} key must have ${sizes.join(' or ')} bits`);
  return { type, bits };
}

function durationOf(config: CaConfig, name: string): number | undefined {
  const value = lookUp(config, name);
  if (value === undefined) return undefined;
  if (typeof value === 'string') return parseDurationMs(value);
  if (typeof value === 'number') return value / NS_PER_MS;
  throw invalid(`${name} must be a duration`);
}

/** Accepts snake case, and treats zero values as unset. */
function lookUp(config: CaConfig, name: string): unknown {
  const isMatch = (key: string): boolean => key.replaceAll('_', '').toLowerCase() === name.toLowerCase();
  return Object.entries(config).findLast(([key]) => isMatch(key))?.[1] || undefined;
}

function invalid(reason: string): Error {
  return refused(`error configuring provider: ${reason}`);
}
