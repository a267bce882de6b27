/**
 * A minimal server that gives a lower bound for blocking-query fan-out on this machine. A GET with an index
 * blocks, and any PUT sends all blocked clients the same prebuilt response. Prints its port. The only
 * argument is the response body size in bytes.
 */

import { type AddressInfo, createServer, type Socket } from 'node:net';

const body = 'x'.repeat(Number(process.argv[2]));
let index = 1;
let waiting: Socket[] = [];

const server = createServer({ noDelay: true }, (socket) => {
  socket.on('error', () => undefined);
  socket.on('data', (bytes) => {
    const request = bytes.toString('latin1');
    if (request.startsWith('GET') && request.includes('index=')) {
      waiting.push(socket);
      return;
    }
    if (request.startsWith('PUT')) index++;
    const response = Buffer.from(
      `HTTP/1.1 200 OK\r\nX-Consul-Index: ${index}\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
    socket.write(response);
    if (!request.startsWith('PUT')) return;
    const woken = waiting;
    waiting = [];
    for (const each of woken) each.write(response);
  });
});
server.listen(0, '127.0.0.1', () => console.log((server.address() as AddressInfo).port));
