/** Worker processes that cannot start, or cannot take a connection from the primary. */

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { expect, test } from 'vitest';
import { childrenOf } from '../../../bench/harness/process-usage.ts';
import { LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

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

test.runIf(process.platform === 'linux').each([
  ['is killed', (pid) => process.kill(pid, 'SIGSTOP'), (pid) => process.kill(pid, 'SIGKILL')],
  ['has no free descriptor', (pid) => execFileSync('prlimit', [`--pid=${pid}`, '--nofile=3']), undefined],
])('a connection is closed if its worker %s during the handover', async (_, before, after) => {
  await using cluster = await startCluster({ servers: 1, gatewayEnv: { GATEWAY_PROCESSES: '2' } });
  const { port, process: primary } = cluster.firstGateway;
  const untilStarted = (count) =>
    eventually(() => primary.output().split('gateway is listening').length > count);
  await untilStarted(2);
  const outcomes = [];
  const send = () => {
    let outcome = 'closed';
    connect(port, '127.0.0.1')
      .on('data', () => (outcome = 'served'))
      .on('error', () => undefined)
      .on('close', () => outcomes.push(outcome))
      .write('GET /health HTTP/1.0\r\n\r\n');
  };
  const [worker] = childrenOf(primary.pid);
  before(worker);
  for (let i = 0; i < 4; i++) send();
  await eventually(() => outcomes.length >= 3);
  after?.(worker);
  await eventually(() => outcomes.length === 4, 'the lost connection to close');
  expect(outcomes.sort()).toEqual(['closed', 'served', 'served', 'served']);
  await untilStarted(3);
});
