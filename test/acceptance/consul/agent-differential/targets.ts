/** Local targets for every kind of probe. No check reaches a real Docker daemon or systemd. */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { freePorts } from '../../../../shared/testing/ports.ts';

/** The definition's `Notes` are the status at which the check settles. */
export type Probe = readonly [type: string, definition: object];

/** Proconsul runs these commands. The container `up` and the unit `up` exist. */
const COMMANDS = { docker: '[ "$1 $3" = "exec up" ]', systemctl: '[ "$3" = up ] || exit 3' };

/** Consul calls the Docker Engine API instead. */
const serveDocker: RequestListener = ({ url = '' }, response) => {
  if (url.endsWith('/containers/up/exec')) response.writeHead(201).end('{"Id":"1"}');
  else if (url.includes('/exec/1/')) response.end('{"ExitCode":0}');
  else response.writeHead(404).end();
};

/** @returns the probes, and the environment of the agents that run them */
export async function startTargets(): Promise<{ probes: Probe[]; env: Record<string, string> }> {
  const folder = mkdtempSync(join(tmpdir(), 'targets-'));
  for (const [name, script] of Object.entries(COMMANDS))
    writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const ports = await freePorts(3);
  const echo = createSocket('udp4', (_, { address, port }) => echo.send('ok', port, address));
  const servers = [
    createServer(({ url }, response) => response.writeHead(Number(url?.slice(1))).end()).listen(
      ports[0],
      '127.0.0.1',
    ),
    echo.bind(ports[0], '127.0.0.1'),
    createHttp2Server().listen(ports[1], '127.0.0.1'),
    createServer(serveDocker).listen(join(folder, 'docker.sock')),
  ];
  onTestFinished(() => {
    for (const server of servers) server.close();
    rmSync(folder, { recursive: true, force: true });
  });
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const [open, http2, closed] = ports.map((port) => `127.0.0.1:${port}`);
  return {
    env: { PATH: `${folder}:${process.env.PATH}`, DOCKER_HOST: `unix://${folder}/docker.sock` },
    probes: [
      ['http', { HTTP: `http://${open}/200`, Notes: 'passing' }],
      ['http', { HTTP: `http://${open}/429`, Notes: 'warning' }],
      ['tcp', { TCP: open, Notes: 'passing' }],
      ['tcp', { TCP: closed, Notes: 'critical' }],
      ['udp', { UDP: open, Notes: 'passing' }],
      ['udp', { UDP: closed, Notes: 'critical' }],
      ['h2ping', { H2PING: http2, H2PingUseTLS: false, Notes: 'passing' }],
      ['h2ping', { H2PING: closed, Notes: 'critical' }],
      ['grpc', { GRPC: closed, Timeout: '1s', Notes: 'critical' }],
      ['script', { Args: ['true'], Notes: 'passing' }],
      ['script', { Args: ['false'], Notes: 'warning' }],
      ['docker', { DockerContainerID: 'up', Args: ['true'], Notes: 'passing' }],
      ['docker', { DockerContainerID: 'gone', Args: ['true'], Notes: 'critical' }],
      ['os_service', { OSService: 'up', Notes: 'passing' }],
      ['os_service', { OSService: 'gone', Notes: 'critical' }],
    ],
  };
}
