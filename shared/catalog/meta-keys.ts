/**
 * Extended keys: keys of a service's Meta with `.`, `/` or `:`, which Consul refuses.
 *
 * `extended_meta_keys` admits new ones, and is read by whoever stores the instance: an agent for its own services, and
 * the leader for all others. An instance keeps the keys that it has, whatever the setting.
 */

type Meta = Readonly<Record<string, string>> | null | undefined;

/** Whether an extended key may be used. */
export type AdmitsKey = (key: string) => boolean;

export const ANY_KEY: AdmitsKey = () => true;
export const NO_KEY: AdmitsKey = () => false;

export const META_KEYS_LEVEL = 9;
export const META_KEYS_HINT =
  'To allow ".", "/" and ":" in Meta keys of services, set extended_meta_keys on the servers, and on the agent of an agent-local service.';

export function isExtendedKey(key: string): boolean {
  return /[./:]/.test(key) && /^[\w./:-]+$/.test(key);
}

export function extendedKeys(meta: object | null | undefined): string[] {
  return Object.keys(meta ?? {}).filter(isExtendedKey);
}

/** Admits the keys that an instance already has. */
export function keysHeldBy(...held: readonly Meta[]): AdmitsKey {
  return (key) => held.some((meta) => Object.hasOwn(meta ?? {}, key));
}

export function withoutExtendedKeys<T>(meta: Readonly<Record<string, T>>): Record<string, T> {
  return Object.fromEntries(Object.entries(meta).filter(([key]) => !isExtendedKey(key)));
}

export function hasNewKey(meta: Meta, isHeld: AdmitsKey): boolean {
  return !extendedKeys(meta).every(isHeld);
}

/** Finds the refusal of an extended key in an error's text, which is all that crosses an RPC. */
export function keyRefusalIn(text: string): string | undefined {
  const pattern = /Couldn't load metadata pair \('([^']*)', '.*'\): Key contains invalid characters/s;
  const [refusal, key = ''] = pattern.exec(text) ?? [];
  return isExtendedKey(key) ? refusal : undefined;
}

/** The name under which `consul_sd_configs` reports a Meta key. */
export const discoveredName = (key: string): string => key.replace(/\W/gu, '_');
