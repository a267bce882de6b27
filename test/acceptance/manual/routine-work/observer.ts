/** Registers, sends heartbeats and looks up without retries. Prints every response that fails or is slow. */

import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { messageOf } from '../../../../shared/errors.ts';
import { deadline, pace } from '../../../timing.ts';

/** Enough for each of three servers to run some. */
const INSTANCES = 9;
const PAUSE_MS = 300;
const SLOW_MS = 2000;
const HUNG_MS = 60_000;

export function report(kind: 'failed' | 'slow', detail: string): void {
  process.stdout.write(`${kind} ${new Date().toISOString()} ${detail.replaceAll('\n', ' ')}\n`);
}

/** @returns a function that counts the rounds that every instance has completed */
export function observe(url: string, token: string, Address: string): () => number {
  const rounds = new Array<number>(INSTANCES).fill(0);

  async function send(method: string, path: string, body?: object, expected = ''): Promise<void> {
    const startMs = performance.now();
    try {
      const headers = { 'X-Consul-Token': token };
      const options = { method, headers, agent: false, signal: deadline(HUNG_MS) };
      const sent = request(`${url}/v1/${path}`, options).end(JSON.stringify(body));
      const [response] = (await once(sent, 'response')) as [IncomingMessage];
      const received = await text(response);
      if (response.statusCode !== 200 || !received.includes(expected))
        report('failed', `${method} ${path}: ${response.statusCode} ${received}`);
    } catch (error) {
      report('failed', `${method} ${path}: ${messageOf(error)}`);
    }
    const elapsedMs = Math.round(performance.now() - startMs);
    if (elapsedMs > SLOW_MS) report('slow', `${method} ${path}: ${elapsedMs} ms`);
    await pace(PAUSE_MS);
  }

  async function run(i: number): Promise<void> {
    const Name = `orders-observed-${i}`;
    const Check = { TTL: '60s', Status: 'passing' };
    const register = (ID: string) => send('PUT', 'agent/service/register', { ID, Name, Address, Check });
    for (let round = 1; ; round++) {
      const extra = `${Name}-${round}`;
      await register(Name);
      await register(extra);
      for (const enable of [true, false]) {
        await send('PUT', `agent/service/maintenance/${extra}?enable=${enable}`);
        for (const id of [Name, extra]) await send('PUT', `agent/check/pass/service:${id}`);
        await send('GET', `health/service/${Name}?passing`, undefined, `"ID":"${Name}"`);
      }
      await send('PUT', `agent/service/deregister/${extra}`);
      rounds[i] = round;
    }
  }

  for (let i = 0; i < INSTANCES; i++) void pace(i * 1.2 * PAUSE_MS).then(() => run(i));
  return () => Math.min(...rounds);
}
