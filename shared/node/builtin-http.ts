/** `node:http` without an ES import, which reads its `WebSocket` getter and so loads all of Node's bundled undici. */

export const { createServer, request, STATUS_CODES } = process.getBuiltinModule('node:http');
