/** A new client behind a storm of TLS connections. The process is paused while they arrive, so only their order matters. */

import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { openListener } from '../../../gateway/adapters/node/listener.ts';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';

const STORM = 900;
let cluster: LocalCluster;
let clientHello: Buffer;

beforeAll(async () => {
  const settings = { limits: { http_max_conns_per_client: 10 * STORM } };
  cluster = await startCluster({ servers: 1, hasGateway: false, isSecured: true, settings });
  const file = (name) => join(cluster.folder, 'init/client', name);
  const tls = { GATEWAY_TLS_CERT: file('cert.pem'), GATEWAY_TLS_KEY: file('key.pem') };
  for (const GATEWAY_PROCESSES of ['1', '4']) {
    const gateway = await cluster.gateway(`gateway${GATEWAY_PROCESSES}`, { ...tls, GATEWAY_PROCESSES });
    gateway.start();
    await eventually(async () => (await lookUp(connect(gateway.port))).includes(' 200 '), 'the gateway');
  }

  const recorder = createServer().listen(0, '127.0.0.1');
  await once(recorder, 'listening');
  const client = connectTls(recorder.address().port, '127.0.0.1');
  [clientHello] = await once((await once(recorder, 'connection'))[0], 'data');
  client.destroy();
  recorder.close();
});
afterAll(() => cluster?.stop());

function lookUp(socket) {
  const secure = connectTls({ socket, rejectUnauthorized: false });
  secure.write('GET /v1/status/leader HTTP/1.0\r\n\r\n');
  return text(secure);
}

test.each([
  ['a gateway', 'after the storm, from its address', '127.0.0.1', STORM],
  ['a gateway', 'late in the storm, from another address', '127.0.0.2', 0.6 * STORM],
  ['a gateway of four processes', 'after the storm, from its address', '127.0.0.1', STORM],
  ['a gateway of four processes', 'late in the storm, from another address', '127.0.0.2', 0.6 * STORM],
  ['an agent', 'after the storm, from its address', '127.0.0.1', STORM],
  ['an agent', 'late in the storm, from another address', '127.0.0.2', 0.6 * STORM],
])('%s does not make a client wait that arrives %s', async (via, _, address, position) => {
  const member = via === 'an agent' ? cluster.servers[0] : cluster.gateways[via === 'a gateway' ? 0 : 1];
  const port = member.port ?? member.settings.ports.https;
  const order = [];
  const open = async (name, localAddress) => {
    const socket = connect({ host: '127.0.0.1', port, localAddress });
    onTestFinished(() => void socket.resetAndDestroy());
    await once(socket, 'connect');
    socket.once('data', () => order.push(name)).write(clientHello);
  };
  member.process.kill('SIGSTOP');
  for (let n = 1; n <= STORM; n++) {
    await open('storm', '127.0.0.1');
    if (n === position) await open('client', address);
  }
  member.process.kill('SIGCONT');

  await eventually(() => order.length === STORM + 1, 'every handshake to start');
  expect(order.indexOf('client')).toBeLessThan(position / 2);
  expect(await lookUp(connect(port))).toContain(' 200 ');
});

test("a connection that has not begun its handshake does not hold up a gateway's stop", async () => {
  const [cert, key] = ['cert', 'key'].map((name) => cluster.readInitFile(`client/${name}.pem`));
  const listener = await openListener({
    host: '127.0.0.1',
    port: 0,
    tls: { cert, key },
    maxHeaderBytes: 1024,
    requestTimeoutMs: 60_000,
    fetch: () => new Response(),
    isDraining: () => false,
    clock: simulatedEnv(1).clock,
  });
  const port = Number(new URL(listener.url).port);
  const silent = connect(port, '127.0.0.1');
  await lookUp(connect(port, '127.0.0.1'));
  const closed = listener.close();
  listener.destroyConnections();
  expect(await text(silent)).toBe('');
  await closed;
});
