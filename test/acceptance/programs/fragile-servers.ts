/** Servers that a careless probe blocks, hides or crashes. These steps share the cluster of the Spring scenario. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { createClient, type HealthCheck } from 'proconsul/client';
import { request } from '../../../shared/testing/request.ts';
import type { Scenario } from './scenario.ts';

const [SERIAL_PORT, GREETER_PORT] = [9201, 9202];

/** The interval is so long that only crash detection runs the check. */
export async function spareSerialServer({ api, cluster, start, until }: Scenario): Promise<void> {
  const url = `http://127.0.0.1:${SERIAL_PORT}/`;
  const run = () =>
    start(`/usr/bin/python3 "${join(import.meta.dirname, 'serial-server.py')}" ${SERIAL_PORT}`);
  const check = async () => (await api<HealthCheck[]>('health/checks/serial'))[0];
  const server = run();
  await until(() => server.output().includes('listening'));
  await api('agent/service/register', {
    Name: 'serial',
    Address: '127.0.0.1',
    Port: SERIAL_PORT,
    Meta: { 'proconsul-crash-detection': 'true' },
    Check: { HTTP: url, Interval: '500h', Timeout: '5m', Status: 'passing', SuccessBeforePassing: 3 },
  });
  await until(() =>
    cluster.clients.some(({ process }) => process.output().includes('one connection at a time')),
  );
  assert.equal((await request(url)).status, 200);
  assert.doesNotMatch(server.output(), /Traceback/);

  await server.stop('SIGKILL');
  await api('agent/service/recheck/serial?hold=closed', {});
  await until(async () => (await check())?.Output.startsWith('Instance stopped listening'));
  const successor = run();
  const statuses = () => successor.output().match(/(?<=" )\d{3}/g) ?? [];
  await until(async () => (await check())?.Status === 'passing' && statuses().length >= 6);
  assert.deepEqual(statuses(), ['503', '503', '503', '200', '200', '200']);
  await api('agent/service/deregister/serial', {});
  await successor.stop('SIGKILL');
}

/** Any of the errors would end a program that has no listener for them. */
export async function spareGreetingServer({ api, cluster, gateway, until }: Scenario): Promise<void> {
  const errors: Error[] = [];
  let probes = 0;
  const server = createServer((socket) => {
    socket.on('error', (error) => errors.push(error)).on('close', () => probes++);
    socket.write('hello\r\n', () => socket.write('ready\r\n', () => socket.pipe(socket)));
  });
  await once(server.listen(GREETER_PORT, '127.0.0.1'), 'listening');
  const client = createClient({ address: gateway.url, token: cluster.token });
  const registration = await client.register({ Name: 'greeter', Address: '127.0.0.1', Port: GREETER_PORT });
  await until(async () => {
    await api(`agent/service/recheck/${registration.id}`, {});
    return probes >= 20;
  });
  await registration.close();
  server.close();
  assert.deepEqual(errors, []);
}
