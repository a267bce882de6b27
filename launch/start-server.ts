/** `proconsul/testing`: a real in-memory agent for an application's tests. */

/// <reference lib="es2022" preserve="true" />

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { createClient } from 'proconsul/client';
import type { Client } from '../shared/client/client.ts';
import { type Resource, requirePositive, resource } from '../shared/client/resource.ts';
import type { ServiceRegistration } from '../shared/model/requests.ts';
import { TetheredProcess } from './tethered-process.ts';

export interface ServerOptions {
  /** Starts a gateway in front of the agent. */
  readonly gateway?: boolean;
  /** Enables default-deny ACLs, with a random management token or the given one. */
  readonly acl?: boolean | { readonly token: string };
  /** Keys to store before the server is returned. */
  readonly kv?: Readonly<Record<string, string | Uint8Array>>;
  /** Services to register on the agent before the server is returned. */
  readonly services?: readonly ServiceRegistration[];
  /** Additional flags for `proconsul agent -dev`. */
  readonly args?: readonly string[];
  /** Time limit for the start. Default: 60 s. */
  readonly timeoutMs?: number;
}

export interface TestServer extends Resource {
  /** The base URL of the gateway if there is one, or else of the agent. */
  readonly address: string;
  readonly agentAddress: string;
  /** The agent's DNS port on 127.0.0.1. */
  readonly dnsPort: number;
  /** The management token. Empty without ACLs. */
  readonly token: string;
  /** A client for `address` with the management token. */
  readonly client: Client;
  /** The most recent log output. */
  logs(): string;
}

const PORT_ATTEMPTS = 5;

/**
 * Starts an agent on free loopback ports, and resolves once it is the leader and has the seed data. It stops when
 * closed, or when this process or worker thread ends for any reason.
 *
 * @throws Error with the agent's output if it does not start
 */
export async function startServer(options: ServerOptions = {}): Promise<TestServer> {
  const { acl = false, timeoutMs = 60_000 } = options;
  requirePositive({ timeoutMs });
  const token = typeof acl === 'object' ? acl.token : acl ? randomUUID() : '';
  const signal = AbortSignal.timeout(timeoutMs);
  const { agent, agentAddress, dnsPort } = await startAgent(token, options.args ?? [], signal);
  const processes = [agent];
  const server = resource(async () => void (await Promise.all(processes.map((each) => each.stop()))));
  try {
    await seed(agent, createClient({ address: agentAddress, token }), options, signal);
    let address = agentAddress;
    if (options.gateway) {
      const env = { GATEWAY_TOKEN: token, GATEWAY_PROCESSES: '1', GATEWAY_LOCAL_ONLY: 'true' };
      const gateway = new TetheredProcess('gateway', [`-nodes=${agentAddress}`, '-listen=127.0.0.1:0'], env);
      processes.push(gateway);
      address = await gateway.until(
        () => /url=(http:\/\/127\.0\.0\.1:\d+)/.exec(gateway.output)?.[1],
        signal,
      );
      await gateway.until(
        async () => (await fetch(`${address}/ready`, { method: 'HEAD', signal })).ok,
        signal,
      );
    }
    const logs = () => processes.map(({ output }) => output).join('');
    return {
      ...server,
      address,
      agentAddress,
      dnsPort,
      token,
      client: createClient({ address, token }),
      logs,
    };
  } catch (error) {
    await server.close();
    throw error;
  }
}

async function startAgent(
  token: string,
  args: readonly string[],
  signal: AbortSignal,
): Promise<{ agent: TetheredProcess; agentAddress: string; dnsPort: number }> {
  const secret = JSON.stringify(token);
  const acl = `-hcl=acl { enabled = true, default_policy = "deny", tokens { initial_management = ${secret}, agent = ${secret} } }`;
  for (let attempt = 1; ; attempt++) {
    const [http, dnsPort = 0, server, lan, wan] = await ephemeralPorts(5);
    const agent = new TetheredProcess('agent', [
      ...['agent', '-dev', '-node=test', '-bind=127.0.0.1', '-log-level=info'],
      // Parallel test workers already use the cores.
      '-hcl=performance { http_threads = 0 }',
      ...(token === '' ? [] : [acl]),
      ...args,
      ...[`-http-port=${http}`, `-dns-port=${dnsPort}`, `-server-port=${server}`],
      ...[`-serf-lan-port=${lan}`, `-serf-wan-port=${wan}`, '-log-json=false'],
    ]);
    try {
      // Until this line, the port could belong to another worker's server.
      await agent.until(() => agent.output.includes('agent running!'), signal);
      return { agent, agentAddress: `http://127.0.0.1:${http}`, dnsPort };
    } catch (error) {
      await agent.stop();
      if (attempt === PORT_ATTEMPTS || !/EADDRINUSE|already in use/.test(agent.output)) throw error;
    }
  }
}

/** Another process can take these ports before the agent binds them. */
async function ephemeralPorts(count: number): Promise<number[]> {
  const listeners = Array.from({ length: count }, () =>
    createServer().listen({ port: 0, host: '127.0.0.1', exclusive: true }),
  );
  await Promise.all(listeners.map((listener) => once(listener, 'listening')));
  const ports = listeners.map((listener) => (listener.address() as AddressInfo).port);
  await Promise.all(listeners.map((listener) => once(listener.close(), 'close')));
  return ports;
}

async function seed(
  agent: TetheredProcess,
  client: Client,
  { kv = {}, services = [] }: ServerOptions,
  signal: AbortSignal,
): Promise<void> {
  const untilListed = (name: string, id: string) =>
    agent.until(
      async () => (await client.catalog.service(name, { signal })).some(({ ServiceID }) => ServiceID === id),
      signal,
    );
  await untilListed('consul', 'consul');
  for (const [key, value] of Object.entries(kv)) await client.kv.put(key, value, { signal });
  for (const service of services) await client.agent.services.register(service, { signal });
  for (const { Name = '', ID } of services) await untilListed(Name, ID || Name);
}
