/** Node's HTTP modules, loaded so that they use as little memory as possible. */

/** An ES import would read the module's `WebSocket` getter, which loads all of Node's bundled undici. */
export const { createServer, request, STATUS_CODES, validateHeaderName, validateHeaderValue } =
  process.getBuiltinModule('node:http');

/** Loads the module on first use. Only HTTPS listeners and gRPC and H2PING checks need it. */
export function loadHttp2(): typeof import('node:http2') {
  return process.getBuiltinModule('node:http2');
}
