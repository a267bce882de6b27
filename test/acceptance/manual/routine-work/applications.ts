/**
 * The applications of a site: a load balancer for its gateways, a target for HTTP checks, and instances that send heartbeats.
 *
 * Usage: node applications.ts TOKEN SOCKET OWN_ADDRESS GATEWAY...
 */

import { createServer as createHttpServer } from 'node:http';
import { connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { createClient } from '../../../../shared/client/client.ts';

const [token = '', socket = '', Address = '', ...gateways] = process.argv.slice(2);

createHttpServer((_, response) => response.end('ok')).listen(9100);
createServer((client) => balance(client, gateways)).listen(8500, '127.0.0.1');
// The browser runs outside the network namespace.
createServer((client) => balance(client, gateways)).listen(socket);

const registry = createClient({ address: 'http://127.0.0.1:8500', token });
for (let i = 0; i < 20; i++)
  await registry.register({ ID: `orders-${i}`, Name: `orders-${i % 10}`, Address, Port: 9100 });

/** Connects the client to the first gateway that accepts. */
function balance(client: Socket, [host, ...others]: readonly string[]): void {
  if (host === undefined) {
    client.destroy();
    return;
  }
  const tryNext = (): void => balance(client, others);
  const gateway = connect(8500, host, () =>
    pipeline(client, gateway.off('error', tryNext), client, () => undefined),
  );
  gateway.once('error', tryNext);
  client.on('error', () => gateway.destroy());
}
