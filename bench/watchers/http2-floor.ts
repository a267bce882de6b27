/**
 * The least that Node.js must do to hold blocking queries over HTTP/2 and TLS: a request with an index waits for its
 * `wait`, and every response is the same. Prints its port.
 *
 * node bench/watchers/http2-floor.ts CERT KEY BODY_BYTES
 */

import { readFileSync } from 'node:fs';
import { createSecureServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';

const [cert = '', key = '', bytes = '0'] = process.argv.slice(2);
const body = Buffer.alloc(Number(bytes), 'x');
const server = createSecureServer({
  cert: readFileSync(cert),
  key: readFileSync(key),
  maxSessionMemory: 1000,
  streamResetBurst: 1e9,
  streamResetRate: 1e9,
});
server.on('stream', (stream: ServerHttp2Stream, fields) => {
  const respond = () => {
    if (stream.closed) return;
    stream.respond({ 'content-type': 'application/json', 'x-consul-index': '1' });
    stream.end(body);
  };
  stream.on('error', () => undefined);
  const waitMs = /wait=(\d+)ms/.exec(fields[':path'] ?? '')?.[1];
  if (waitMs === undefined) return respond();
  const timer = setTimeout(respond, Number(waitMs));
  stream.on('close', () => clearTimeout(timer));
});
server.listen(0, '127.0.0.1', () => console.log(`${(server.address() as AddressInfo).port}`));
