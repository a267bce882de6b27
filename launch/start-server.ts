/** `proconsul/testing`: a real agent for an application's tests. */

/// <reference lib="es2022" preserve="true" />

import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createClient } from 'proconsul/client';
import type { ProconsulClient } from '../shared/client/client.ts';
import { type Resource, requirePositive, resource } from '../shared/client/resource.ts';
import type { ServiceRegistration } from '../shared/model/requests.ts';
import { type PortReservation, reservePorts } from '../shared/testing/ports.ts';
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
  /** Keeps the data in a temporary directory instead of in memory, so that it survives `stop()`. */
  readonly persistent?: boolean;
  /** Additional flags for `proconsul agent`. */
  readonly args?: readonly string[];
  /** Time limit for each start. Default: 60 s. */
  readonly timeoutMs?: number;
}

/**
 * The server that `startServer` returns.
 *
 * @example
 * await using server = await startServer({ persistent: true });
 * await server.stop();
 * await expect(server.client.kv.get('limit')).rejects.toThrow(RegistryUnavailableError);
 * await server.start();
 */
export interface TestServer extends Resource {
  /** The base URL of the gateway if there is one, or else of the agent. */
  readonly address: string;
  readonly agentAddress: string;
  /** The agent's DNS port on 127.0.0.1. */
  readonly dnsPort: number;
  /** The management token. Empty without ACLs. */
  readonly token: string;
  /** A client for `address` with the management token. */
  readonly client: ProconsulClient;
  /** The most recent log output. */
  logs(): string;
  /** Stops the agent and the gateway, if they are running. Their ports refuse connections, and stay reserved. */
  stop(): Promise<void>;
  /** Starts them again on the same ports, also after a crash. Unless the server is `persistent`, it has only the seed data. */
  start(): Promise<void>;
}

const PORT_ATTEMPTS = 5;
/** The settings of `-dev` that matter to tests. That mode cannot be combined with a data directory. */
const PERSISTENT_FLAGS = [...['-server', '-bootstrap', '-ui'], '-hcl=performance { raft_multiplier = 1 }'];

/**
 * Starts an agent on free loopback ports, and resolves once it is the leader and has the seed data. It stops when
 * closed, or when this process or worker thread ends for any reason.
 *
 * @throws Error with the agent's output if it does not start
 * @example
 * await using server = await startServer({ acl: true });
 * await server.client.kv.put('limit', '5');
 */
export async function startServer(options: ServerOptions = {}): Promise<TestServer> {
  const { acl = false, timeoutMs = 60_000 } = options;
  requirePositive({ timeoutMs });
  const token = typeof acl === 'object' ? acl.token : acl ? randomUUID() : '';
  const installation = new Installation(options, token, timeoutMs);
  let last = Promise.resolve();
  const inTurn = (step: () => Promise<void>) => {
    last = last.then(step, step);
    return last;
  };
  const server = resource(() => inTurn(() => installation.remove()));
  try {
    await installation.start();
  } catch (error) {
    await server.close();
    throw error;
  }
  const { address, agentAddress, dnsPort } = installation;
  return {
    ...server,
    address,
    agentAddress,
    dnsPort,
    token,
    client: createClient({ address, token }),
    logs: () => installation.logs(),
    stop: () => inTurn(() => installation.stop()),
    start: () => inTurn(() => installation.start()),
  };
}

/** An agent and its optional gateway. Invariant: the ports never change after the first start. */
class Installation {
  address = '';
  agentAddress = '';
  dnsPort = 0;
  readonly #options: ServerOptions;
  readonly #token: string;
  readonly #timeoutMs: number;
  readonly #directory: string | undefined;
  #state: 'stopped' | 'running' | 'removed' = 'stopped';
  #reservation: PortReservation | undefined;
  #gatewayPort = 0;
  #processes: TetheredProcess[] = [];

  constructor(options: ServerOptions, token: string, timeoutMs: number) {
    this.#options = options;
    this.#token = token;
    this.#timeoutMs = timeoutMs;
    this.#directory = options.persistent ? mkdtempSync(join(tmpdir(), 'proconsul-test-')) : undefined;
  }

  async start(): Promise<void> {
    if (this.#state === 'removed') throw new Error('the server is closed');
    if (this.#state === 'running' && this.#processes.every(({ isRunning }) => isRunning)) return;
    // One of the processes may have crashed or been killed.
    await this.stop();
    const signal = AbortSignal.timeout(this.#timeoutMs);
    const hasData = this.#directory !== undefined && this.#reservation !== undefined;
    this.#state = 'running';
    process.off('exit', this.#removeDirectory);
    try {
      const agent = await this.#startAgent(signal);
      const client = createClient({ address: this.agentAddress, token: this.#token });
      await seed(agent, client, hasData ? {} : this.#options, signal);
      this.address = this.#options.gateway ? await this.#startGateway(signal) : this.agentAddress;
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  async stop(): Promise<void> {
    if (this.#state !== 'running') return;
    await Promise.all(this.#processes.map((each) => each.stop()));
    this.#state = 'stopped';
    // A running agent removes the directory itself when its parent ends.
    if (this.#directory !== undefined) process.on('exit', this.#removeDirectory);
  }

  async remove(): Promise<void> {
    await this.stop();
    this.#state = 'removed';
    this.#reservation?.release();
    process.off('exit', this.#removeDirectory);
    this.#removeDirectory();
  }

  logs(): string {
    return this.#processes.map(({ output }) => output).join('');
  }

  readonly #removeDirectory = () => {
    if (this.#directory !== undefined)
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  };

  async #startAgent(signal: AbortSignal): Promise<TetheredProcess> {
    const secret = JSON.stringify(this.#token);
    const acl = `-hcl=acl { enabled = true, default_policy = "deny", tokens { initial_management = ${secret}, agent = ${secret} } }`;
    const directory = this.#directory;
    for (let attempt = 1; ; attempt++) {
      const reservation = this.#reservation ?? (await reservePorts(6));
      const [http, dnsPort = 0, server, lan, wan, gatewayPort = 0] = reservation.ports;
      const args = [
        'agent',
        ...(directory === undefined ? ['-dev'] : [...PERSISTENT_FLAGS, `-data-dir=${directory}`]),
        ...['-node=test', '-bind=127.0.0.1', '-log-level=info'],
        ...(this.#token === '' ? [] : [acl]),
        ...(this.#options.args ?? []),
        ...[`-http-port=${http}`, `-dns-port=${dnsPort}`, `-server-port=${server}`],
        ...[`-serf-lan-port=${lan}`, `-serf-wan-port=${wan}`, '-log-json=false'],
      ];
      const agent = new TetheredProcess('agent', args, { TETHERED_DIRECTORY: directory ?? '' });
      this.#processes = [agent];
      try {
        // Until this line, the port could belong to another program.
        await agent.until(() => agent.output.includes('agent running!'), signal);
        this.#reservation = reservation;
        this.#gatewayPort = gatewayPort;
        this.agentAddress = `http://127.0.0.1:${http}`;
        this.dnsPort = dnsPort;
        return agent;
      } catch (error) {
        await agent.stop();
        if (this.#reservation === undefined) reservation.release();
        if (attempt === PORT_ATTEMPTS || !/EADDRINUSE|already in use/.test(agent.output)) throw error;
        // Raft may already have stored the server's address.
        if (this.#reservation === undefined) this.#removeDirectory();
      }
    }
  }

  async #startGateway(signal: AbortSignal): Promise<string> {
    const env = { GATEWAY_TOKEN: this.#token, GATEWAY_PROCESSES: '1' };
    const listen = `127.0.0.1:${this.#gatewayPort}`;
    const gateway = new TetheredProcess('gateway', [`-nodes=${this.agentAddress}`, `-listen=${listen}`], env);
    this.#processes.push(gateway);
    const address = await gateway.until(
      () => /url=(http:\/\/127\.0\.0\.1:\d+)/.exec(gateway.output)?.[1],
      signal,
    );
    await gateway.until(async () => (await fetch(`${address}/ready`, { method: 'HEAD', signal })).ok, signal);
    return address;
  }
}

async function seed(
  agent: TetheredProcess,
  client: ProconsulClient,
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
