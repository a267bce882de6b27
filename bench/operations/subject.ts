/** One product with its data, and the ways to call it. */

import { execFile } from 'node:child_process';
import dgram from 'node:dgram';
import { once } from 'node:events';
import { Pool } from 'undici';
import { startCluster } from '../../launch/local-cluster.ts';
import { CURRENT, commandOf } from '../../launch/member.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { encodeQuery } from '../harness/dns-load.ts';
import { type Call, type DataSet, load } from './data-set.ts';

const MANAGEMENT = '5b1f0c1e-7a54-4c0e-9d53-1d6f3c2b8a47';

/** An agent or a gateway. Each method throws on an error response. */
export interface Route extends DataSet {
  readonly name: string;
  readonly isConsul: boolean;
  /** The processes that serve it. */
  readonly pids: readonly number[];
  readonly managementToken: string;
  /** Goes to the agent. */
  readonly call: Call;
  readonly http: (
    method: string,
    target: string,
    token: string,
    body?: string,
    headers?: object,
  ) => Promise<void>;
  readonly dns: (name: string, type: number) => Promise<void>;
  readonly cli: (args: readonly string[], token: string) => Promise<void>;
}

/** One server with default-deny ACLs. @returns its agent and, for Proconsul, a gateway */
export async function startRoutes(
  consul: string | undefined,
  share: number,
  cleanup: AsyncDisposableStack,
): Promise<Route[]> {
  const tokens = { initial_management: MANAGEMENT, agent: MANAGEMENT };
  const settings = {
    acl: { enabled: true, default_policy: 'deny', tokens },
    telemetry: { prometheus_retention_time: '1h', disable_hostname: true },
    ...(consul && { raft_logstore: { backend: 'wal' }, use_streaming_backend: false }),
  };
  const [gatewayDns = 0] = await freePorts(1);
  const gatewayEnv = {
    GATEWAY_TOKEN: MANAGEMENT,
    GATEWAY_DNS_TOKEN: MANAGEMENT,
    GATEWAY_DNS_LISTEN: `127.0.0.1:${gatewayDns}`,
    GATEWAY_PROCESSES: '1',
  };
  const cluster = cleanup.use(
    await startCluster({ consul, servers: 1, token: MANAGEMENT, settings, gatewayEnv, hasGateway: !consul }),
  );
  const server = await cluster.leader();
  const call: Call = (path, body, method) => cluster.call(server, path, body, method);
  const data = await load(call, share, server.name);
  await call('agent/token/default', { Token: data.token });
  // Servers write coordinates in batches.
  await eventually(async () => (await cluster.fetch(server, 'coordinate/node/host-1')).ok, 'coordinates');

  const routeTo = (name: string, url: string, dnsPort: number, pids: number[]): Route => {
    const pool = new Pool(url);
    cleanup.defer(() => pool.destroy());
    const socket = cleanup.use(dgram.createSocket('udp4'));
    return {
      ...data,
      name,
      isConsul: consul !== undefined,
      pids,
      managementToken: MANAGEMENT,
      call,
      async http(method, path, token, body, headers) {
        const response = await pool.request({
          method,
          path,
          body: body ?? null,
          headers: { ...headers, 'X-Consul-Token': token },
        });
        if (response.statusCode !== 200)
          throw new Error(`${response.statusCode} ${(await response.body.text()).slice(0, 200)}`);
        await once(response.body.resume(), 'end');
      },
      async dns(question, type) {
        socket.send(encodeQuery(question, type), dnsPort, '127.0.0.1');
        const [answer] = (await once(socket, 'message', { signal: AbortSignal.timeout(5000) })) as [Buffer];
        if (answer.readUInt16BE(6) === 0) throw new Error(`no answer, code ${answer.readUInt8(3) & 15}`);
      },
      cli: (given, token) =>
        new Promise((resolve, reject) => {
          const { args, program } = consul
            ? { program: consul, args: given }
            : commandOf(CURRENT, 'agent', given);
          const env = {
            PATH: process.env.PATH,
            HOME: process.env.HOME,
            CONSUL_HTTP_ADDR: url,
            CONSUL_HTTP_TOKEN: token,
          };
          execFile(
            program,
            args,
            { env, cwd: cluster.folder, encoding: 'buffer', maxBuffer: 2 ** 28 },
            (error) => (error ? reject(error) : resolve()),
          );
        }),
    };
  };
  const { pid } = server.process;
  const agent = routeTo(consul ? 'Consul' : 'Agent', server.url, server.ports.dns, [pid]);
  const gateways = cluster.gateways.map((each) =>
    routeTo('Gateway', each.url, gatewayDns, [pid, each.process.pid]),
  );
  return [agent, ...gateways];
}
