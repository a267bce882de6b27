/** A whole gateway in front of scripted servers, in simulated time. */

import { sleep } from '../../shared/env.ts';
import { silentLogger } from '../../shared/log.ts';
import { turns } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { FIRST_RELEASE, SUPPORTED_LEVEL } from '../../shared/wire/protocol-level.ts';
import { createApp } from '../app.ts';
import { createMemoryState } from '../cache/store.ts';
import { textResponse } from '../http/message.ts';
import { createServices } from '../services.ts';
import { parseSettings, type Variables } from '../settings.ts';
import { POOL_PATH } from '../upstream/pool-listing.ts';
import { type Transport, UpstreamError, type UpstreamRequest } from '../upstream/transport.ts';

export interface ScriptedPoolOptions {
  readonly isLongRunning: boolean;
  /** Each server's response time by name, which a test may change. The first server leads. */
  readonly delaysMs: Record<string, number>;
  readonly variables?: Variables;
  readonly maxConcurrency?: number;
}

export function scriptedPool({ isLongRunning, delaysMs, variables, maxConcurrency }: ScriptedPoolOptions) {
  const env = simulatedEnv(1);
  const { clock } = env;
  const names = Object.keys(delaysMs);
  const sent: (UpstreamRequest & { readonly name: string })[] = [];
  const listingAt = (self: string) =>
    names.map((node, i) => ({
      node,
      role: 'server',
      status: 'alive',
      httpAddress: `http://${node}`,
      isLeader: i === 0,
      isSelf: node === self,
      version: FIRST_RELEASE[SUPPORTED_LEVEL],
    }));
  const transport: Transport = {
    ...(maxConcurrency !== undefined && { maxConcurrency }),
    send: async (url, request) => {
      const name = new URL(url).hostname;
      sent.push({ ...request, name });
      const delayMs = request.isBlockingQuery ? request.timeoutMs - 1 : (delaysMs[name] ?? 0);
      await sleep(clock, Math.min(delayMs, request.timeoutMs));
      if (delayMs >= request.timeoutMs) throw new UpstreamError('timeout', 'response timed out');
      const entries = request.target.startsWith('/v1/kv/') ? [] : {};
      const body = request.target === POOL_PATH ? listingAt(name) : entries;
      return textResponse(200, JSON.stringify(body), ['X-Consul-Index', '1']);
    },
    forget: () => undefined,
    close: async () => undefined,
  };
  const services = createServices({
    settings: parseSettings({ GATEWAY_NODES: names.map((name) => `http://${name}`).join(), ...variables }),
    transport,
    sharedState: createMemoryState(1e6, () => clock.monotonicMs()),
    isLongRunning,
    env,
    logger: silentLogger,
  });
  if (isLongRunning) services.poller.start();
  /** Advances the clock until `work` has settled. */
  const settled = async <T>(work: T | Promise<T>): Promise<T> => {
    let isDone = false;
    const end = () => {
      isDone = true;
    };
    Promise.resolve(work).then(end, end);
    for (await turns(1); !isDone; await turns(1)) clock.fireNext();
    return work;
  };
  const pass = (ms: number) => settled(sleep(clock, ms));
  return { ...services, app: createApp(services), sent, settled, pass };
}
