import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../../shared/testing/ports.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { NO_BODY } from '../../http/message.ts';
import { parseSettings } from '../../settings.ts';
import { PING } from '../../upstream/transport.ts';
import { openTransport } from './backends.ts';

const BURST = 40;

/** The agent closes each connection, which also fails those that wait. Only the first handshakes therefore reach it. */
async function handshakesOfBurst(): Promise<number> {
  const [port] = await freePorts(1);
  let accepted = 0;
  const agent = createServer((socket) => {
    accepted++;
    socket.destroy();
  });
  await once(agent.listen(port, '127.0.0.1'), 'listening');
  const url = `https://127.0.0.1:${port}`;
  const settings = parseSettings({ GATEWAY_NODES: url, GATEWAY_MUX: 'false' });
  const transport = openTransport(settings, simulatedEnv(1).clock);
  onTestFinished(async () => {
    await transport.close();
    agent.close();
  });
  const watch = () =>
    transport.send(url, {
      ...PING,
      headers: [],
      body: NO_BODY,
      delivery: 'whole',
      isBlockingQuery: true,
      timeoutMs: 0,
    });
  await Promise.allSettled(Array.from({ length: BURST }, watch));
  return accepted;
}

test('eight handshakes start at once, beside that of the keepalive', async () => {
  expect(await handshakesOfBurst()).toBeOneOf([8, 9]);
});
