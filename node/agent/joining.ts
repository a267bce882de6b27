/** `retry_join`: retries joining in the background until it succeeds. */

import type { Clock } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import type { Config } from '../config/config.ts';
import { readDiscovery } from '../config/discovery.ts';
import type { GossipPool } from '../gossip/types.ts';
import { NAME_CONFLICT } from '../rpc/identity/datacenter-names.ts';
import { CLUSTER_TAG } from '../rpc/server-members.ts';

/** Outlasts the detection of a failed datacenter. A cluster that tried for longer would take its namesake's place in an outage. */
const NAME_CONFLICT_MS = 600_000;

export interface Joiner {
  /** Returns at once. `exhausted` is called when `retry_max` attempts failed. */
  startRetrying(exhausted: (error: Error) => void): void;
  stop(): void;
}

export function createJoiner(
  pool: Pick<GossipPool, 'join'>,
  name: 'LAN' | 'WAN',
  settings: Config['lanJoin'],
  clock: Clock,
  log: Logger,
): Joiner {
  let isStopped = false;
  let timer: { cancel(): void } | undefined;

  const wanted = [...settings.startJoin, ...settings.retryJoin];
  const list = (addresses: readonly string[]) => `[${addresses.join(' ')}]`;

  async function joinOnce(): Promise<number> {
    const addresses = await addressesOf(wanted, name, clock, log);
    if (addresses.length === 0) throw new Error('No servers to join');
    const key = name === 'LAN' ? 'lan_addresses' : 'wan_addresses';
    log.info(`(${name}) joining`, { [key]: list(addresses) });
    const joined = await pool.join(addresses, true);
    log.info(`(${name}) joined`, { number_of_nodes: joined });
    return joined;
  }

  async function attempt(number: number, exhausted: (error: Error) => void): Promise<void> {
    if (isStopped) return;
    try {
      const joined = await joinOnce();
      log.info('Join cluster completed. Synced with initial agents', { cluster: name, num_agents: joined });
    } catch (error) {
      if (isStopped) return;
      const text = messageOf(error);
      if (settings.retryMax > 0 && number > settings.retryMax) {
        exhausted(new Error(`agent: max join ${name} retry exhausted, exiting`));
        return;
      }
      const seconds = settings.retryIntervalMs / 1000;
      log.warn('Join cluster failed, will retry', {
        cluster: name,
        retry_interval: `${seconds}s`,
        error: text,
      });
      timer = clock.setTimer(settings.retryIntervalMs, () => void attempt(number + 1, exhausted));
    }
  }

  return {
    startRetrying(exhausted) {
      if (wanted.length === 0) return;
      log.info('Joining cluster...', { cluster: name });
      void attempt(1, exhausted);
    },
    stop() {
      isStopped = true;
      timer?.cancel();
    },
  };
}

/** Joins only once the server announces its cluster, so that a second cluster with its datacenter's name can be refused. */
export function createWanJoiner(
  pool: GossipPool,
  settings: Config['wanJoin'],
  clock: Clock,
  log: Logger,
): Joiner {
  let firstConflictMs: number | undefined;
  /** Reaching this datacenter's own servers does not make up for another's refusal. */
  const join: GossipPool['join'] = async (addresses, ignoreOldEvents) => {
    let conflict: string | undefined;
    const joined = await pool.join(addresses, ignoreOldEvents, (text) => {
      if (!text.includes(NAME_CONFLICT)) return;
      conflict = text;
      firstConflictMs ??= clock.monotonicMs();
      if (clock.monotonicMs() - firstConflictMs < NAME_CONFLICT_MS) return;
      log.error('Join cluster failed, will not retry', { cluster: 'WAN', error: text });
      joiner.stop();
    });
    const { dc } = pool.localMember().tags;
    const isFederated = pool.members().some(({ status, tags }) => status === 'alive' && tags.dc !== dc);
    if (conflict !== undefined && !isFederated) throw new Error(conflict);
    return joined;
  };
  const joiner = createJoiner({ join }, 'WAN', settings, clock, log);
  let unsubscribe: (() => void) | undefined;
  return {
    startRetrying(exhausted) {
      const isReady = () => CLUSTER_TAG in pool.localMember().tags;
      if (!isReady() && settings.startJoin.length + settings.retryJoin.length > 0)
        log.info("(WAN) joining after this datacenter's first election");
      const startIfReady = (): void => {
        if (!isReady()) return;
        unsubscribe?.();
        joiner.startRetrying(exhausted);
      };
      unsubscribe = pool.subscribe(startIfReady);
      startIfReady();
    },
    stop() {
      unsubscribe?.();
      joiner.stop();
    },
  };
}

/** The LAN join addresses, with cloud discovery at most once per `retry_interval`. @returns undefined if there are none */
export function cachedJoinAddresses(
  { retryIntervalMs, retryJoin, startJoin }: Config['lanJoin'],
  clock: Clock,
  log: Logger,
): (() => Promise<readonly string[]>) | undefined {
  const wanted = [...startJoin, ...retryJoin];
  let cached: { readonly addresses: Promise<string[]>; readonly atMs: number } | undefined;
  if (wanted.length === 0) return undefined;
  return () => {
    if (cached === undefined || clock.monotonicMs() - cached.atMs >= retryIntervalMs)
      cached = { addresses: addressesOf(wanted, 'LAN', clock, log), atMs: clock.monotonicMs() };
    return cached.addresses;
  };
}

/** Runs cloud discovery. A failing provider does not affect the other addresses. */
async function addressesOf(
  given: readonly string[],
  name: 'LAN' | 'WAN',
  clock: Clock,
  log: Logger,
): Promise<string[]> {
  const found = await Promise.all(
    given.map(async (each) => {
      const discovery = readDiscovery(each);
      if (discovery === undefined) return [each];
      try {
        const { findAgents } = await import('./cloud-join/cloud-join.ts');
        const servers = await findAgents(discovery, { env: process.env, clock });
        log.info('Discovered servers', { cluster: name, servers: servers.join(' ') });
        return servers;
      } catch (error) {
        log.error('Cannot discover address', { provider: discovery.provider, error: messageOf(error) });
        return [];
      }
    }),
  );
  return found.flat();
}
