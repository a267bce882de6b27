import { MessageChannel } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { PortStream } from './port-stream.ts';

test('in-flight bytes stay within the window regardless of write size', async () => {
  const { port1, port2 } = new MessageChannel();
  const stream = new PortStream(port1);
  const response = new Uint8Array(200_000);
  const came: number[] = [];
  port2.on('message', ({ length }: Uint8Array) => came.push(length));
  stream.cork();
  for (let i = 0; i < 100; i++) stream.write(response);
  stream.uncork();
  await eventually(() => came.length > 0, 'the first bytes');
  expect(came[0]).toBeLessThan(1_300_000);
  port2.on('message', ({ length }: Uint8Array) => port2.postMessage(length));
  port2.postMessage(came.reduce((sum, length) => sum + length, 0));
  await eventually(() => came.reduce((sum, length) => sum + length, 0) === 20_000_000, 'all');
  stream.destroy();
});
