/**
 * The least that Node.js must do for a linearizable read through a gateway: two processes, and one connection between
 * them with one write per event loop turn. The gateway holds every response, and the store confirms each read with
 * one byte. There is no TLS, routing, authorization, retry or consistency check, and a request must arrive in one
 * piece. Prints its port.
 *
 * node bench/throughput/floor-server.ts store
 * node bench/throughput/floor-server.ts gateway STORE_PORT RESPONSES.json
 */

import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

const [role, storePort, file = ''] = process.argv.slice(2);
const server = createServer({ noDelay: true }, role === 'store' ? store : gateway());
server.listen(0, '127.0.0.1', () => console.log(`${(server.address() as AddressInfo).port}`));

function store(socket: Socket): void {
  socket.on('data', (paths: Buffer) => socket.write(paths.toString('latin1').replaceAll(/[^\n]+/g, '')));
}

function gateway(): (socket: Socket) => void {
  const texts: Record<string, string> = JSON.parse(readFileSync(file, 'utf8'));
  const responses = new Map(Object.entries(texts).map(([path, text]) => [path, Buffer.from(text)]));
  const upstream = connect({ host: '127.0.0.1', port: Number(storePort), noDelay: true });
  const waiting: { readonly socket: Socket; readonly path: string }[] = [];
  let batch = '';
  const flush = () => {
    upstream.write(batch, 'latin1');
    batch = '';
  };
  upstream.on('data', (confirmations: Buffer) => {
    for (const { socket, path } of waiting.splice(0, confirmations.length))
      socket.write(responses.get(path) ?? 'HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n');
  });
  return (socket) => {
    socket.on('error', () => socket.destroy());
    socket.on('data', (bytes: Buffer) => {
      if (batch === '') setImmediate(flush);
      const request = bytes.toString('latin1');
      const path = request.slice('GET '.length, request.indexOf(' HTTP/'));
      batch += `${path}\n`;
      waiting.push({ socket, path });
    });
  };
}
