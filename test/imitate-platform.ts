/**
 * Preloaded with `--import`, this gives a process on Linux the name in PROCONSUL_IMITATE and the socket restrictions of
 * laptops: no `reusePort`, as on macOS and Windows, and no IPv4 loopback address but 127.0.0.1, as on macOS.
 */

import dgram from 'node:dgram';
import type { EventEmitter } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { Server } from 'node:net';

type Binding = { readonly reusePort?: boolean; readonly host?: string; readonly address?: string };

// Vitest's main process chooses native addons by platform.
if (!/vitest(\.mjs)?$/.test(process.argv[1] ?? ''))
  Object.defineProperty(process, 'platform', { value: process.env.PROCONSUL_IMITATE });

const reusingSockets = new WeakSet<EventEmitter>();
dgram.createSocket = new Proxy(dgram.createSocket, {
  apply(create, _, args) {
    const socket = Reflect.apply(create, dgram, args);
    if (args[0].reusePort) reusingSockets.add(socket);
    return socket;
  },
});
dgram.Socket.prototype.bind = restricted(dgram.Socket.prototype.bind);
Server.prototype.listen = restricted(Server.prototype.listen);
syncBuiltinESMExports();

function restricted<F extends (...args: never[]) => unknown>(bind: F): F {
  return new Proxy(bind, {
    apply(_, socket: EventEmitter, args) {
      const { reusePort, host, address }: Binding = typeof args[0] === 'object' ? args[0] : { host: args[1] };
      const isMissing = /^127\.(?!0\.0\.1$)/.test(String(host ?? address));
      if (!isMissing && !reusePort && !reusingSockets.has(socket)) return Reflect.apply(bind, socket, args);
      const code = isMissing ? 'EADDRNOTAVAIL' : 'ENOTSUP';
      process.nextTick(() => socket.emit('error', Object.assign(new Error(`bind ${code}`), { code })));
      return socket;
    },
  });
}
