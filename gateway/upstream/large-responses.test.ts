/**
 * A gateway whose memory for responses is full, over both transports.
 *
 * @module-tag unit-isolated
 */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { describe, expect, onTestFinished, test } from 'vitest';
import { Scheduler } from '../../shared/load/scheduler.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { limitMemory } from '../../shared/testing/memory.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { FakeWireAgent } from '../testing/fake-wire-agent.ts';
import { DROPPED, takingTurns } from './large-responses.ts';
import { internalRead } from './request.ts';
import { createUndiciTransport } from './undici-transport.ts';
import { createWireTransport } from './wire-transport.ts';

const SETTINGS = {
  maxConnections: 4,
  maxBlockingQueries: 4,
  maxHeaderBytes: 1024,
  connectTimeoutMs: 0,
  responseLimitBytes: 2 ** 20,
  requestTimeoutMs: 4000,
};

/** The agent responds to `/v1/kv/N` with N bytes. */
async function setUp(protocol: string) {
  const free = limitMemory().fill();
  const { clock } = simulatedEnv(1);
  const targets = [];
  const bodyOf = (target) => {
    targets.push(target);
    return Buffer.alloc(Number(/kv\/(\d+)/.exec(target)[1]));
  };
  const agent = await FakeWireAgent.start();
  agent.onRequest = ({ stream, head }) => stream.send(200, '', bodyOf(head[1]));
  const server = createServer(({ method, url }, response) =>
    response.end(method === 'GET' ? bodyOf(url) : ''),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const fallback = createUndiciTransport({ ...SETTINGS, clock });
  const wire = createWireTransport({ ...SETTINGS, connectTimeoutMs: 2000, clock, fallback });
  onTestFinished(async () => {
    await wire.close();
    await agent.die();
    server.close();
  });
  const [transport, url] =
    protocol === 'HTTP' ? [fallback, `http://127.0.0.1:${server.address().port}`] : [wire, agent.url];
  const dropped = Promise.withResolvers();
  const dispatch = takingTurns(
    SETTINGS,
    new Scheduler(clock),
  )(async (request) => {
    const response = await transport.send(url, {
      ...request,
      delivery: 'whole',
      timeoutMs: 0,
      mayDrop: request.mayWait,
    });
    if (response.body === DROPPED) setImmediate(dropped.resolve);
    return response;
  });
  const read = async (target, mayWait = true) => {
    const { body, status } = await dispatch({ ...internalRead(`/v1/kv/${target}`, []), mayWait });
    return status === 200 ? (await new Response(body).arrayBuffer()).byteLength : status;
  };
  return { clock, free, read, targets, dropped: dropped.promise };
}

describe.each(['multiplexing', 'HTTP'])('over %s', (protocol) => {
  test.each([100_000, 500_000, 2_000_000])('a watch of %i bytes is read again in its turn', async (bytes) => {
    const { clock, dropped, free, read, targets } = await setUp(protocol);
    const pending = read(`${bytes}?index=5`);
    await dropped;
    free();
    clock.advance(100);
    expect(await pending).toBe(bytes);
    expect(targets).toEqual([`/v1/kv/${bytes}?index=5`, `/v1/kv/${bytes}?index=5&wait=1ms`]);
  });

  test("small responses and the gateway's own reads pass one that waits, which gets 503 in the end", async () => {
    const { clock, dropped, read } = await setUp(protocol);
    let status = 0;
    void read(500_000).then((result) => {
      status = result;
    });
    await dropped;
    clock.advance(SETTINGS.requestTimeoutMs - 100);
    expect([await read(60_000), await read(500_000, false), status]).toEqual([60_000, 500_000, 0]);
    clock.advance(200);
    await eventually(() => status === 503);
  });
});
