/** Has the leader move a server's floating services away before the server stops. */

import { until } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { STOP_MOVES_MS, STOP_RESPONSE_MS } from '../../../shared/floating/floating-timing.ts';
import type { CallOptions } from '../../rpc/backend.ts';
import { floatingHandOver, statusLeader } from '../../rpc/endpoints.ts';
import type { HealthOptions } from './health-options.ts';

/**
 * Never rejects: a failover moves whatever stays.
 *
 * @returns false if no leader has responded, so that another attempt would only delay the stop
 */
export async function handOver(
  { backend, env, log, nodeName: node, registry }: HealthOptions,
  call: CallOptions,
): Promise<boolean> {
  const [placement] = registry().state.placements();
  if (placement === undefined) return true;
  let isDone = false;
  let error = 'no leader has responded';
  const request = async (): Promise<void> => {
    try {
      const leader = await backend.read(statusLeader, {}, { ...call, consistency: 'stale' });
      if (leader.value !== '') isDone = await backend.write(floatingHandOver, { node }, call);
    } catch (thrown) {
      error = messageOf(thrown);
    }
  };
  await until(env.clock, STOP_MOVES_MS + STOP_RESPONSE_MS, (happened) => {
    void request().then(happened);
    return () => undefined;
  });
  if (!isDone) log.info('stopping without having handed over floating services', { error });
  return isDone;
}
