/** Reports this gateway's clock and its shutdown to the leader, so that `doctor` can tell a fault from a shutdown. */

import { pause, repeat } from '../../shared/env.ts';
import {
  GATEWAY_STATUS_PATH,
  type GatewayStatus,
  STATUS_INTERVAL_MS,
} from '../../shared/model/gateway-status.ts';
import { credentials } from '../http/message.ts';
import type { Upstream } from '../upstream/attempt.ts';

const STEP_MS = 500;
const TIMEOUT_MS = 3000;
/** Outlasts an election, which a rolling upgrade can cause while it stops a gateway. */
const SHUTDOWN_MS = 3000;

/** @returns the function that reports the shutdown. It is idempotent and never rejects. */
export function reportStatus(upstream: Upstream): () => Promise<void> {
  const { clock, name: Name, poller, settings } = upstream;
  let dueMs = Number.NEGATIVE_INFINITY;
  let latest: Promise<boolean> | undefined;
  const timer = repeat(clock, STEP_MS, () => {
    if (clock.monotonicMs() < dueMs || !poller.acceptsStatusReports()) return;
    dueMs = clock.monotonicMs() + STATUS_INTERVAL_MS;
    latest = send({ Name, TimeMs: Math.floor(clock.nowMs()), IsStopped: false }, TIMEOUT_MS, upstream);
  });
  const reportShutdown = async (): Promise<void> => {
    timer.cancel();
    if (latest === undefined) return;
    const endMs = clock.monotonicMs() + Math.min(SHUTDOWN_MS, settings.drainMs);
    const leftMs = (): number => Math.ceil(endMs - clock.monotonicMs());
    // A report that arrived later would list the gateway again.
    await latest;
    while (!(await send({ Name, IsStopped: true }, Math.max(STEP_MS, leftMs()), upstream))) {
      if (leftMs() < STEP_MS || upstream.pool.usable(clock.monotonicMs()).length === 0) return;
      await pause(clock, STEP_MS);
    }
  };
  let shutdown: Promise<void> | undefined;
  return () => {
    shutdown ??= reportShutdown();
    return shutdown;
  };
}

/** Like a poll, it bypasses the retry budget and the request metrics. @returns false if a retry may help */
async function send(
  status: GatewayStatus,
  timeoutMs: number,
  { clock, pool, settings, transport }: Upstream,
): Promise<boolean> {
  const node = pool.pick({ kind: 'leader' }, new Set(), clock.monotonicMs(), Number.POSITIVE_INFINITY);
  if (node === undefined) return false;
  try {
    const response = await transport.send(node.url, {
      method: 'PUT',
      target: GATEWAY_STATUS_PATH,
      headers: credentials(settings.token),
      body: { kind: 'bytes', bytes: new TextEncoder().encode(JSON.stringify(status)), isChunked: false },
      delivery: 'whole',
      isBlockingQuery: false,
      timeoutMs,
    });
    return response.status < 429;
  } catch {
    // The poller logs unreachable agents, and the leader notices the silence.
    return false;
  }
}
