/** `ConnectCA.*`: the built-in CA. */

import { isDeepStrictEqual } from 'node:util';
import { parseDurationNs } from '../../../shared/durations.ts';
import { badRequest, refused } from '../../../shared/errors.ts';
import type { Authority, CaConfigurationUpdate } from '../../../shared/model/connect.ts';
import { isTree } from '../../../shared/model/read-tree.ts';
import { connectCaConfiguration, connectCaConfigure, connectCaRoots } from '../../rpc/endpoints.ts';
import {
  authorityOf,
  caConfiguration,
  caRoots,
  configureAuthority,
  keepAuthority,
} from '../../state/authority.ts';
import { logCommand } from '../writes/commands.ts';
import { readFromTables, writeByCommand } from './define.ts';

export const authorityMade = logCommand(
  'authority-made',
  2,
  (change, { authority }: { authority: Authority }): true => {
    keepAuthority(change, authority);
    return true;
  },
);

const authorityConfigured = logCommand(
  'authority-configured',
  2,
  (change, { configuration }: { configuration: CaConfigurationUpdate }) =>
    configureAuthority(change, configuration),
);

export const connectHandlers = [
  readFromTables(connectCaRoots, (tables) => caRoots(tables)),
  readFromTables(connectCaConfiguration, (tables) => caConfiguration(tables)),
  writeByCommand(connectCaConfigure, [authorityMade, authorityConfigured], (given, _, tables) => {
    const { Config: config, Provider: provider, State: state } = given;
    const kept = authorityOf(tables)?.configuration.State ?? null;
    if (provider !== 'consul')
      throw refused(`could not initialize provider: unknown CA provider ${JSON.stringify(provider)}`);
    if (state !== null && !isDeepStrictEqual(state, kept))
      throw badRequest('Provider State is read-only. It must be omitted or identical to the current value');
    const replaced = ['PrivateKey', 'RootCert'].find((key) => (config[key] ?? '') !== '');
    if (replaced !== undefined)
      throw refused(
        `error configuring provider: ${replaced} cannot be replaced: only the built-in CA is supported`,
      );
    requireLeafTtl(config.LeafCertTTL ?? '72h');
    // As in Consul, the provider has no state except the `test_state` that client test suites set.
    const State = isTree(config.test_state) ? asTexts(config.test_state) : kept;
    return authorityConfigured({ configuration: { ...given, State } });
  }),
];

const asTexts = (given: object) =>
  Object.fromEntries(Object.entries(given).map(([key, value]) => [key, String(value)]));

/** @throws ConsulError with Consul's message */
function requireLeafTtl(given: unknown): void {
  const ttlNs = typeof given === 'string' ? parseDurationNs(given) : Number(given);
  const problem =
    ttlNs >= HOUR_NS ? ttlNs <= 365 * 24 * HOUR_NS || 'less than 8760h0m0s' : 'greater or equal than 1h0m0s';
  if (problem !== true) throw refused(`error configuring provider: leaf cert TTL must be ${problem}`);
}

const HOUR_NS = 3600e9;
