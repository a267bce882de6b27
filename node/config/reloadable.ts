/** The settings that a reload applies. The list in docs/reference/configuration.md is generated from this function. */

import { BlockList } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import type { Config } from './config.ts';
import { SETTING_LEAVES } from './settings.ts';

/** Returns the settings in force after a reload. All others keep their running values until a restart. */
export function withReloaded(running: Config, next: Config): Config {
  const { checks, discardCheckOutput, hostFloatingServices, nodeMeta, services, watches } = next;
  const { dns, enableAgentTlsForChecks, recursors, serverName, tls } = next;
  const { maxConnectionsPerClient, requestLimits, rpcMaxBurst, rpcRate, stateMaxBytes } = next;
  const { filterDefault, prefixFilter } = next.telemetry;
  return {
    ...running,
    ...{ checks, discardCheckOutput, hostFloatingServices, nodeMeta, services, watches },
    ...{ dns, enableAgentTlsForChecks, recursors, serverName, tls },
    ...{ maxConnectionsPerClient, requestLimits, rpcMaxBurst, rpcRate, stateMaxBytes },
    acl: { ...running.acl, tokens: next.acl.tokens },
    logging: { ...running.logging, level: next.logging.level },
    telemetry: { ...running.telemetry, filterDefault, prefixFilter },
  };
}

/**
 * The keys whose new values a reload leaves unapplied, including those that derive from a changed key.
 *
 * @param keyring the gossip keys in use, which `proconsul keyring` changes without a restart
 */
export function keysNeedingRestart(
  running: Config,
  next: Config,
  keyring: readonly Uint8Array[] = [],
): string[] {
  const isInstalled = keyring.some((key) => Buffer.from(next.encrypt, 'base64').equals(key));
  const reloaded = { ...withReloaded(running, next), ...(isInstalled && { encrypt: next.encrypt }) };
  return SETTING_LEAVES.filter(
    ({ names }) => !isDeepStrictEqual(valueAt(reloaded, names), valueAt(next, names)),
  )
    .map(({ key }) => key)
    .sort();
}

function valueAt(config: Config, names: readonly string[]): unknown {
  const value = names.reduce<unknown>((block, name) => Object(block)[name], config);
  return value instanceof BlockList ? value.rules : value;
}
