/** Cloud auto-join against a fake provider API. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli, startAgent, temporaryFolder } from '../agent-process.ts';

const folder = temporaryFolder();
afterAll(() => folder.remove());

test('retry_join with provider=aws joins a server once the provider lists it', async () => {
  let isKnown = false;
  const cloud = createServer((_, response) => {
    response.statusCode = isKnown ? 200 : 503;
    response.end('<instancesSet><item><privateIpAddress>127.0.0.1</privateIpAddress></item></instancesSet>');
  }).listen(0, '127.0.0.1');
  await once(cloud, 'listening');
  const server = await startAgent(folder.path, 'server', ['-server', '-bootstrap']);
  const keys = 'region=x tag_key=a tag_value=b access_key_id=K secret_access_key=S';
  const endpoint = `endpoint=http://127.0.0.1:${(cloud.address() as AddressInfo).port}/`;
  const client = await startAgent(folder.path, 'client', [
    ...['-bind=127.0.0.2', `-serf-lan-port=${server.ports.serfLan}`, '-retry-interval=100ms'],
    `-retry-join=provider=aws ${keys} ${endpoint}`,
  ]);
  try {
    await eventually(
      () => client.process.output().includes('Cannot discover address: provider=aws'),
      'a refusal',
    );
    isKnown = true;
    await eventually(async () => /client .*alive/.test((await cli(server, 'members')).stdout), 'the client');
    expect(client.process.output()).toContain('Discovered servers: cluster=LAN servers=127.0.0.1');
    expect(client.process.output()).not.toContain('secret_access_key');
  } finally {
    await Promise.all([client, server].map((agent) => agent.process.stop('SIGKILL')));
    cloud.close();
  }
});

test('an unknown provider fails startup with a remedy', async () => {
  const agent = await startAgent(folder.path, 'lost', ['-retry-join=provider=vsphere host=x']);
  expect(await agent.process.exited).toMatchObject({ code: 1 });
  expect(agent.process.output()).toContain(
    'provider "vsphere" is not supported, only aws, azure, gce, k8s, mdns, srv:',
  );
});
