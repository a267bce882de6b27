/** A worker process that cannot start must exit, or the primary never replaces it. */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';

/** After a failed system call, the primary's acknowledgement may never arrive. */
const NO_DISCONNECT =
  'import cluster from "node:cluster"; if (cluster.worker) cluster.worker.disconnect = () => {};';

test('a worker that fails to start exits without waiting for the primary', async () => {
  await using taken = createServer().listen(0, '127.0.0.1');
  await once(taken, 'listening');
  await using cluster = new LocalCluster();
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_LISTEN: `127.0.0.1:${taken.address().port}`,
    GATEWAY_NODES: `http://127.0.0.1:${taken.address().port}`,
    GATEWAY_PROCESSES: '2',
    NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(NO_DISCONNECT)}`,
  });
  taken.on('connection', (socket) => socket.destroy());
  gateway.start();
  expect(await gateway.process.exited).toMatchObject({ code: 1 });
  expect(gateway.process.output()).toMatch(/EADDRINUSE|already in use/);
});
