/** The main workflow on a secured cluster whose processes have 1,024 file descriptors, and more clients than that. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startPrometheusWith } from '../prometheus.ts';
import { useOpenCluster } from '../security.ts';
import { findPrometheus, hasTool } from '../tools.ts';

const prometheus = findPrometheus();
const run = promisify(execFile);
const LIMITED = { wrapper: ['prlimit', '--nofile=1024:1024'] };
const REQUEST = 'GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n';

const canRun =
  process.platform === 'linux' && prometheus !== undefined && hasTool('prlimit') && hasTool('curl');

describe.runIf(canRun)('with too few file descriptors', () => {
  let cluster: LocalCluster;
  const sockets = [];

  /** Opens idle connections from 50 addresses, to stay below the limit per address. Every other one makes a request first. */
  async function crowd({ url }, count = 1200) {
    for (let n = 0; n < count; n++) {
      const localAddress = `127.0.1.${1 + (n % 50)}`;
      const socket = connect({ host: '127.0.0.1', port: Number(new URL(url).port), localAddress });
      sockets.push(socket.on('error', () => undefined).resume());
      await once(socket, 'connect');
      if (n % 2 === 0) socket.write(REQUEST);
    }
  }
  /** Leaves a connection that has served two requests. */
  async function reuseConnection({ url }) {
    const socket = connect({ host: '127.0.0.1', port: Number(new URL(url).port) });
    sockets.push(socket.on('error', () => undefined));
    for (let n = 0; n < 2; n++) {
      socket.write(REQUEST);
      await once(socket, 'data');
    }
  }
  const curl = async (url, ...args) => {
    const flags = ['--silent', '--show-error', '--fail', '-H', `X-Consul-Token: ${cluster.token}`];
    return (await run('curl', [...flags, ...args, url])).stdout;
  };
  const segments = ({ dataDir }) =>
    readdirSync(join(dataDir, 'raft')).filter((name) => name.endsWith('.wal'));

  beforeAll(async () => {
    useOpenCluster();
    cluster = new LocalCluster();
    await cluster.add({ servers: 3, clients: 1, isSecured: true });
    for (const agent of cluster.agents) agent.start([], LIMITED);
    await cluster.waitForAgents();
    await Promise.all(cluster.agents.map((agent) => crowd(agent)));
  });

  afterAll(async () => {
    for (const socket of sockets) socket.destroy();
    await cluster.stop();
  });

  test('a gateway starts, curl registers a service, and Prometheus discovers it', async ({
    onTestFinished,
  }) => {
    const gateway = cluster.firstGateway;
    gateway.start([], LIMITED);
    await cluster.waitUntilReady();
    await reuseConnection(gateway);
    await crowd(gateway);
    const Check = { TCP: cluster.servers[0].rpcAddress, Interval: '1s' };
    const service = { Name: 'web', Address: '127.0.0.1', Port: 9, Check };
    await curl(`${gateway.url}/v1/agent/service/register`, '-X', 'PUT', '--data', JSON.stringify(service));
    const config = `
scrape_configs:
  - job_name: web
    consul_sd_configs:
      - { server: '${new URL(gateway.url).host}', token: '${cluster.readInitFile('discovery.token').trim()}', services: [web], refresh_interval: 1s }
`;
    const server = startPrometheusWith(prometheus, config, (await freePorts(1))[0]);
    onTestFinished(() => server.stop());
    await expect
      .poll(async () => (await server.targets())?.map(({ discoveredLabels }) => discoveredLabels))
      .toMatchObject([{ __address__: '127.0.0.1:9', __meta_consul_health: 'passing' }]);
  });

  test('the servers start new log segments, and the client agent stores a service', async () => {
    const body = Buffer.alloc(500_000, 'x');
    while (cluster.servers.some((server) => segments(server).length < 2))
      await eventually(
        async () => (await cluster.fetch(cluster.firstGateway, 'kv/large', { method: 'PUT', body })).ok,
      );
    const [client] = cluster.clients;
    await curl(`${client.url}/v1/agent/service/register`, '-X', 'PUT', '--data', '{"Name": "db"}');
    expect(readdirSync(join(client.dataDir, 'services'))).toHaveLength(1);
    for (const each of cluster.processes()) {
      expect(each.isRunning()).toBe(true);
      expect(each.output()).not.toMatch(/EMFILE|too many open files|out of file descriptors/);
      expect(each.output()).toContain('closing idle connections');
    }
  });

  test('metrics and `doctor` report it', async () => {
    const metrics = await curl(`${cluster.servers[1].url}/v1/agent/metrics?format=prometheus`);
    expect(metrics).toMatch(/^consul_api_descriptor_limit_closed [1-9]/m);
    expect(metrics).toMatch(/^process_open_fds (8[2-9]|9\d)\d\n.*\n.*\nprocess_max_fds 1024$/m);
    // A gateway closes a connection that sends nothing for a minute.
    await crowd(cluster.firstGateway, 900);
    expect(await curl(`${cluster.firstGateway.url}/metrics`)).toMatch(/limit_total\{event="closed"\} [1-9]/);
    const doctor = async () => (await cluster.cli(cluster.clients[0], ['doctor'])).output;
    const found = async () => (await doctor()).match(/(?<=^descriptors-low: )\w+/gm)?.sort();
    await expect
      .poll(found, { interval: 1000 })
      .toEqual(['client1', 'gateway', 'server1', 'server2', 'server3']);
  });

  test('servers without any free descriptor keep running, and keep what they have acknowledged', async () => {
    const limit = (count) =>
      Promise.all(
        cluster.servers.map(({ process }) => run('prlimit', [`--pid=${process.pid}`, `--nofile=${count}:`])),
      );
    const hasLogged = (text) => cluster.servers.some(({ process }) => process.output().includes(text));
    const put = (key) =>
      cluster.fetch(cluster.firstGateway, `kv/${key}`, { method: 'PUT', body: Buffer.alloc(500_000, 'x') });
    const acknowledged = [];
    await limit(3);
    const writing = (async () => {
      for (let n = 0; !hasLogged('out of file descriptors'); n++)
        if ((await put(`full/${n}`)).ok) acknowledged.push(`full/${n}`);
    })();
    await eventually(() => hasLogged('out of file descriptors'), 'the next log segment');
    await limit(1024);
    await writing;
    await eventually(async () => (await put('after')).ok);
    expect(cluster.servers.map((server) => server.isRunning())).toEqual([true, true, true]);
    expect(acknowledged).not.toEqual([]);
    expect(await cluster.call(cluster.firstGateway, 'kv/full/?keys')).toEqual(
      expect.arrayContaining(acknowledged),
    );
  });
});
