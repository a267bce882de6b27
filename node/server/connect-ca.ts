/** The leader's side of the built-in CA: creates, rotates and prunes roots, and signs service certificates. */

import { isDeepStrictEqual } from 'node:util';
import { randomUuid } from '../../shared/env.ts';
import { badRequest, messageOf, refused } from '../../shared/errors.ts';
import type { CaConfigurationUpdate, CertificateAuthority, SignedLeaf } from '../../shared/model/connect.ts';
import { isTree } from '../../shared/model/read-tree.ts';
import { caSettings, leafTtlOf, requireValidTtls } from '../config/ca-settings.ts';
import { connectCaConfigure, connectCaSign } from '../rpc/endpoints.ts';
import { builtInCa } from '../state/authority.ts';
import type { Tables } from '../state/tables.ts';
import type { ClockGuard } from './clock-guard.ts';
import { caConfigured, caCreated, rootRotated, rootsPruned } from './endpoints/connect.ts';
import { operation, type ServerOperation } from './local-endpoints.ts';
import type { ServerOptions } from './options.ts';
import { type Command, resultOf } from './writes/commands.ts';

export interface ConnectCa
  extends Pick<ServerOptions, 'caConfig' | 'datacenter' | 'env' | 'log' | 'newAuthority'> {
  readonly tables: () => Tables;
  readonly clockGuard: ClockGuard;
  readonly propose: (command: Command, by?: string) => Promise<unknown>;
}

/** A retired root outlasts the agent certificates that it signed, which are valid for three days. */
const MIN_RETIREMENT_MS = 72 * 3_600_000;
const MAX_RETIRED_ROOTS = 16;

export function caOperations(ca: ConnectCa): readonly ServerOperation[] {
  return [
    operation(connectCaConfigure, true, (update, by) => configureCa(ca, update, by)),
    operation(connectCaSign, true, ({ publicKey, service }) => signServiceLeaf(ca, service, publicKey)),
  ];
}

/** Creates the CA if it is missing, and removes retired roots that are due. Never rejects. */
export async function maintainCa({
  caConfig,
  clockGuard,
  env,
  log,
  newAuthority,
  propose,
  tables,
}: ConnectCa): Promise<void> {
  const authority = builtInCa(tables());
  const nowMs = env.clock.nowMs();
  try {
    const trustedMs = clockGuard.trustedNowMs() ?? 0;
    if (authority?.retired?.some(({ untilMs }) => untilMs <= trustedMs))
      await propose(rootsPruned({ nowMs: trustedMs }));
    if (authority !== undefined || newAuthority === undefined) return;
    const { ClusterID, ...config } = caConfig;
    const clusterId = typeof ClusterID === 'string' && ClusterID !== '' ? ClusterID : randomUuid(env.random);
    await propose(caCreated({ authority: await newAuthority({ clusterId, config, nowMs }) }));
    log.named('connect').info('initialized primary datacenter CA with provider', { provider: 'consul' });
  } catch (error) {
    log.named('connect').error('Failed to update the Connect CA', { error: messageOf(error) });
  }
}

/** Stores the configuration, with a new root if it changes the key algorithm. @throws ConsulError */
export async function configureCa(ca: ConnectCa, given: CaConfigurationUpdate, by?: string): Promise<true> {
  const { Config: config, Provider: provider } = given;
  if (provider !== 'consul')
    throw refused(`could not initialize provider: unknown CA provider ${JSON.stringify(provider)}`);
  const authority = requireAuthority(ca);
  const { State: state } = authority.configuration;
  if (given.State !== null && !isDeepStrictEqual(given.State, state))
    throw badRequest('Provider State is read-only. It must be omitted or identical to the current value');
  const settings = caSettings(config);
  requireValidTtls(settings);
  // As in Consul, the provider has no state except the `test_state` that client test suites set.
  const configuration = { ...given, State: isTree(config.test_state) ? asStrings(config.test_state) : state };
  const { PrivateKeyBits: bits, PrivateKeyType: type } = authority.root;
  const command =
    settings.key === undefined || isDeepStrictEqual(settings.key, { bits, type })
      ? caConfigured({ configuration })
      : await rotationCommand(ca, authority, configuration);
  if (resultOf(await ca.propose(command, by)) !== true)
    throw refused('the CA changed during the update; try again');
  return true;
}

/** @param publicKey SubjectPublicKeyInfo @throws ConsulError */
export async function signServiceLeaf(
  ca: ConnectCa,
  service: string,
  publicKey: Uint8Array,
): Promise<SignedLeaf> {
  if (['', '*', '.', '..'].includes(service)) throw badRequest(`Invalid service name "${service}"`);
  const { signService } = await import('../tls/authority.ts');
  const authority = requireAuthority(ca);
  try {
    return signService(authority, {
      service,
      publicKey,
      datacenter: ca.datacenter,
      nowMs: ca.env.clock.nowMs(),
    });
  } catch (error) {
    throw badRequest(`failed to sign the certificate: ${messageOf(error)}`);
  }
}

async function rotationCommand(
  { env, newAuthority }: ConnectCa,
  previous: CertificateAuthority,
  configuration: CaConfigurationUpdate,
): Promise<Command> {
  if (newAuthority === undefined) throw refused('this server cannot generate CA roots');
  if ((previous.retired?.length ?? 0) >= MAX_RETIRED_ROOTS)
    throw refused(`${MAX_RETIRED_ROOTS} earlier roots are still trusted; rotate again once one is removed`);
  const nowMs = env.clock.nowMs();
  const { privateKey, root } = await newAuthority({
    clusterId: previous.clusterId,
    config: configuration.Config,
    nowMs,
    ...(!configuration.ForceWithoutCrossSigning && { previous }),
  });
  const untilMs = nowMs + Math.max(MIN_RETIREMENT_MS, 2 * leafTtlOf(previous.configuration.Config));
  return rootRotated({
    configuration,
    rotation: { previousId: previous.root.ID, privateKey, root, untilMs },
  });
}

function requireAuthority({ tables }: ConnectCa): CertificateAuthority {
  const authority = builtInCa(tables());
  if (authority === undefined) throw refused('CA has not finished initializing');
  return authority;
}

function asStrings(given: object): Record<string, string> {
  return Object.fromEntries(Object.entries(given).map(([key, value]) => [key, String(value)]));
}
