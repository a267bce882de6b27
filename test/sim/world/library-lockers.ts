/** Lock holders that use the client library while their own process is paused and partitioned. */

import { headerOf } from '../../../gateway/http/message.ts';
import { createClient } from '../../../shared/client/client.ts';
import { abortable } from '../../../shared/client/resource.ts';
import { sleep } from '../../../shared/env.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { CLIENT_TOKEN, SESSION_TTL_MS } from './agents.ts';
import { inMicroseconds } from './clients.ts';
import type { HttpRequestText } from './gateways.ts';
import { Host } from './host.ts';
import type { LockerOptions } from './lockers.ts';

const STEP_MS = 20;

/** Records a hold for as long as the application sees `lock.signal` as not aborted. */
export async function runLibraryLocker({
  number,
  access,
  random,
  recorder,
  key,
  held,
}: LockerOptions): Promise<void> {
  const { clock } = recorder;
  const host = new Host(`locker-${number}`, '', clock, new SeededRandom(Math.floor(random.next() * 2 ** 32)));
  const env = host.boot();
  host.skew((random.next() - 0.5) / 10);
  let partitionedUntilMs = 0;
  /** Delays a message until the partition heals, as TCP would. */
  const crossNetwork = () => sleep(clock, Math.max(0, partitionedUntilMs - clock.monotonicMs()));

  async function exchange(url: URL, init: RequestInit): Promise<Response> {
    init.signal?.throwIfAborted();
    await crossNetwork();
    const request = {
      method: init.method,
      target: url.pathname + url.search,
      headers: ['X-Consul-Token', CLIENT_TOKEN],
      body: init.body,
    } as HttpRequestText;
    const { status, headers, text } = await access.call(request);
    await crossNetwork();
    await sleep(env.clock, 0);
    return new Response(text, {
      status,
      headers: { 'X-Consul-Index': headerOf(headers, 'x-consul-index') ?? '' },
    });
  }

  const client = createClient({
    env,
    timeoutMs: SESSION_TTL_MS,
    onError: () => undefined,
    fetch: (url, init = {}) => abortable(exchange(new URL(String(url)), init), init.signal),
  });
  const stop = new AbortController();
  void (async () => {
    while (!recorder.isOver()) await sleep(clock, 100);
    stop.abort();
  })();
  // Without a lock delay, only the signal separates two holders.
  for await (const lock of client.elect(key, {
    ttlMs: SESSION_TTL_MS,
    lockDelayMs: 0,
    signal: stop.signal,
  })) {
    const from = clock.monotonicMs();
    const fault = random.next();
    const outageMs = (1 + 3 * random.next()) * SESSION_TTL_MS;
    let to = from;
    await sleep(env.clock, random.next() * SESSION_TTL_MS);
    if (fault < 0.3) host.pause(outageMs);
    else if (fault < 0.6) partitionedUntilMs = clock.monotonicMs() + outageMs;
    while (!lock.signal.aborted && to - from < (fault < 0.6 ? outageMs : STEP_MS)) {
      to = clock.monotonicMs();
      await sleep(env.clock, STEP_MS);
    }
    const { session, fencingToken } = lock;
    recorder.trace(`locker ${number} held token ${fencingToken} from ${from.toFixed(1)} to ${to.toFixed(1)}`);
    held({ session, key, fencingToken, from: inMicroseconds(from), to: inMicroseconds(to) });
  }
}
