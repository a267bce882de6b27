/** A loopback HTTP/2 server that leaves its admitted streams to the test, as `stream` events. */

import { once } from 'node:events';
import type { ServerOptions } from 'node:http2';
import { createServer, type Server } from 'node:net';
import type { Clock } from '../../env.ts';
import { Scheduler } from '../../load/scheduler.ts';
import { ConnectionSet } from '../connection.ts';
import { Http2Connection } from '../http2-connection.ts';

export async function listenHttp2(clock: Clock, limits: ServerOptions = {}): Promise<Server> {
  const connections = new ConnectionSet(clock, new Scheduler(clock));
  const server: Server = createServer({ noDelay: true }, (socket) => {
    connections.accept(socket);
    new Http2Connection(socket, { limits, clock, serve: (stream) => server.emit('stream', stream) });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server;
}
