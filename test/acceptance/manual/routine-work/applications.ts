/**
 * The applications of a site: a load balancer for its gateways, a target for HTTP checks, instances that send heartbeats,
 * and the observer. The target responds with the number of the observer's rounds.
 *
 * Usage: node applications.ts TOKEN SOCKET OWN_ADDRESS GATEWAY...
 */

import { createServer } from 'node:http';
import { createClient } from '../../../../shared/client/client.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { loadBalancer } from './load-balancer.ts';
import { observe, report } from './observer.ts';

const [token = '', socket = '', Address = '', ...gateways] = process.argv.slice(2);

const balance = loadBalancer(gateways);
createServer({ keepAliveTimeout: 120_000 }, balance).listen(8500, '127.0.0.1');
// The browser runs outside the network namespace.
createServer({ keepAliveTimeout: 120_000 }, balance).listen(socket);

const address = 'http://127.0.0.1:8500';
const rounds = observe(address, token, Address);
createServer((_, response) => response.end(String(rounds()))).listen(9100);

const registry = createClient({ address, token, onError: (error) => report('failed', messageOf(error)) });
for (let i = 0; i < 20; i++)
  await registry.register({ ID: `orders-${i}`, Name: `orders-${i % 10}`, Address, Port: 9100 });
