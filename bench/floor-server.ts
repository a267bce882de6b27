/**
 * The least that Node.js must do for a KV read through a gateway: two processes, one connection between them
 * with one write per event loop turn, and a response with an agent's headers and body. There is no routing,
 * validation, retry or consistency check, and a request must arrive in one piece. Prints its port.
 *
 * node bench/floor-server.ts store KEYS
 * node bench/floor-server.ts gateway STORE_PORT
 */

import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** Terminates each message between the two processes. */
const END = '\0';

const [role, argument] = process.argv.slice(2);
const server = createServer({ noDelay: true }, (role === 'store' ? store : gateway)(Number(argument)));
server.listen(0, '127.0.0.1', () => console.log(`${(server.address() as AddressInfo).port}`));

function store(keys: number): (socket: Socket) => void {
  const responses = new Map(
    Array.from({ length: keys }, (_, n) => [`/v1/kv/bench/${n}`, responseFor(n) + END]),
  );
  return (socket) =>
    onMessages(socket, (paths) => socket.write(paths.map((path) => responses.get(path)).join(''), 'latin1'));
}

function gateway(storePort: number): (socket: Socket) => void {
  const upstream = connect({ host: '127.0.0.1', port: storePort, noDelay: true });
  const waiting: Socket[] = [];
  let batch = '';
  const flush = () => {
    upstream.write(batch, 'latin1');
    batch = '';
  };
  onMessages(upstream, (responses) => {
    for (const response of responses) waiting.shift()?.write(response, 'latin1');
  });
  return (socket) => {
    socket.on('error', () => socket.destroy());
    socket.on('data', (bytes: Buffer) => {
      if (batch === '') setImmediate(flush);
      const request = bytes.toString('latin1');
      batch += request.slice('GET '.length, request.indexOf(' HTTP/')) + END;
      waiting.push(socket);
    });
  };
}

function onMessages(socket: Socket, receive: (messages: string[]) => void): void {
  let partial = '';
  socket.on('data', (bytes: Buffer) => {
    const messages = (partial + bytes.toString('latin1')).split(END);
    partial = messages.pop() ?? '';
    receive(messages);
  });
}

function responseFor(n: number): string {
  const Value = Buffer.alloc(128, 'x').toString('base64');
  const body = JSON.stringify([
    { LockIndex: 0, Key: `bench/${n}`, Flags: 0, Value, CreateIndex: n, ModifyIndex: n },
  ]);
  return [
    'HTTP/1.1 200 OK',
    'Content-Type: application/json',
    `X-Consul-Index: ${n}`,
    'X-Consul-Knownleader: true',
    'X-Consul-Lastcontact: 0',
    'X-Consul-Query-Backend: blocking-query',
    'Vary: Accept-Encoding',
    `Date: ${new Date().toUTCString()}`,
    `Content-Length: ${body.length}`,
    '',
    body,
  ].join('\r\n');
}
