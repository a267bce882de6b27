import { once } from 'node:events';
import { createServer } from 'node:net';
import { describe, expect, test } from 'vitest';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { createProbe } from './kinds.ts';

describe.each([
  ['HTTP', (address) => ({ HTTP: `http://${address}/` })],
  ['HTTPS', (address) => ({ HTTP: `https://${address}/` })],
  ['TLS', (address) => ({ TCP: address, TCPUseTLS: true })],
  ['gRPC over TLS', (address) => ({ GRPC: address, GRPCUseTLS: true })],
  ['H2PING', (address) => ({ H2PING: address, H2PingUseTLS: true })],
])('%s', (_, definitionOf) => {
  test.each(['end', 'resetAndDestroy'])(
    '%s() interrupts a probe, and a closed port does not',
    async (close) => {
      const server = createServer((socket) =>
        socket.on('error', () => {}).once('data', () => socket[close]()),
      );
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const definition = { ...definitionOf(`127.0.0.1:${server.address().port}`), Interval: 1e9 };
      const probe = createProbe(definition, {
        clock: new SimulatedClock(),
        outputMaxSize: 4096,
        tls: () => ({}),
      });
      const { signal } = new AbortController();
      const interrupted = await probe(signal);
      server.close();
      expect(interrupted).toMatchObject({ status: 'critical', isInterrupted: true });
      expect(await probe(signal)).not.toHaveProperty('isInterrupted');
    },
  );
});
