/**
 * Replaces `undici` in the gateway's bundle. The package's entry point also loads fetch, WebSocket, caches, proxies and mocks.
 * Importing a name that is missing here fails the build.
 */

import methods from 'undici/lib/api/index.js';
import Dispatcher from 'undici/lib/dispatcher/dispatcher.js';

export { default as buildConnector } from 'undici/lib/core/connect.js';
export { default as Agent } from 'undici/lib/dispatcher/agent.js';
export { default as Client } from 'undici/lib/dispatcher/client.js';
export { default as Pool } from 'undici/lib/dispatcher/pool.js';

Object.assign(Dispatcher.prototype, methods);
