import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { stallTolerantEnv } from '../../../../shared/testing/stall-tolerant-env.ts';
import { buildConfig } from '../../../config/config.ts';
import { connectDocker } from './docker-api.ts';

test("uses the daemon's API version over TCP, and takes only its own 404 for a removed container", async () => {
  const responses: Record<string, [number, string]> = {
    '/_ping': [200, 'OK'],
    '/v1.52/containers/json': [200, '[{"Id":"c1"}]'],
    '/v1.52/containers/gone/json': [404, '{"message":"No such container: gone"}'],
  };
  const server = createServer(({ url = '' }, response) => {
    const [status, body] = responses[url] ?? [404, 'page not found'];
    response.writeHead(status, { 'Api-Version': '1.52' }).end(body);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const host = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const docker = await connectDocker(host, stallTolerantEnv().clock, new AbortController().signal);
  expect(await docker.list()).toEqual(['c1']);
  expect(await docker.inspect('gone')).toBeUndefined();
  await expect(docker.inspect('c1')).rejects.toThrow('404 page not found');
});

test.for([
  [{ host: '/run/docker.sock' }, 'docker.host must be unix://PATH or tcp://HOST:PORT'],
  [{ address: 'bridge' }, 'docker.address must be "host" or "container"'],
  [{ network: 'front' }, 'docker.network needs docker.address = "container"'],
] as const)('the block %j is refused', ([docker, message]) => {
  const loaded = {
    tree: { data_dir: '/data', bind_addr: '127.0.0.1', docker },
    isDev: false,
    sources: [],
    warnings: [],
  };
  expect(() => buildConfig(loaded, { hostname: 'host', interfaces: {} })).toThrow(message);
});
