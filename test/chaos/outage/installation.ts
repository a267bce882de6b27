/** The cluster that `proconsul init` configures: three servers, two client agents and a gateway, in namespaces. */

import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { AGENT_PROGRAM, GATEWAY_PROGRAM } from '../../../launch/pool.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { deadline } from '../../timing.ts';
import { type Network, serverAddress } from '../network.ts';

export const SERVERS = [0, 1, 2];
/** The servers, then the client agents. */
export const AGENTS = [...SERVERS, 3, 4];
/** The harness has its own network namespace, so the default ports are free. */
export const GATEWAY_URL = 'http://127.0.0.1:8500';
export const DNS_PORT = 8600;

export function nameOf(agent: number): string {
  return SERVERS.includes(agent) ? `server${agent + 1}` : `client${agent + 1 - SERVERS.length}`;
}

export class Installation {
  readonly #folder = mkdtempSync(join(tmpdir(), 'proconsul-outage-'));
  readonly #network: Network;
  readonly #logs: string | undefined;
  readonly #agents = new Map<number, LocalProcess>();
  readonly #https: Agent;
  readonly #otherGateways: LocalProcess[] = [];
  #gateway: LocalProcess | undefined;

  /** @param logs the directory for one log file per process */
  constructor(network: Network, logs: string | undefined) {
    this.#network = network;
    this.#logs = logs;
    if (logs !== undefined) mkdirSync(logs, { recursive: true });
    const addresses = SERVERS.map((server) => `-address=${serverAddress(server)}`);
    const folders = [`-out=${this.#folder}`, `-data-dir=${join(this.#folder, 'data')}`];
    execFileSync(process.execPath, [AGENT_PROGRAM, 'init', ...folders, ...addresses]);
    this.#https = new Agent({ connect: { ca: readFileSync(join(this.#folder, 'consul-agent-ca.pem')) } });
  }

  token(name: 'management' | 'discovery'): string {
    return readFileSync(join(this.#folder, `${name}.token`), 'utf8').trim();
  }

  startAgent(agent: number, ...flags: string[]): void {
    const isServer = SERVERS.includes(agent);
    const name = nameOf(agent);
    const args = [
      AGENT_PROGRAM,
      'agent',
      `-config-dir=${join(this.#folder, isServer ? name : 'client')}`,
      `-data-dir=${join(this.#folder, 'data', name)}`,
      `-node=${name}`,
      '-retry-interval=1s',
      ...flags,
    ];
    const wrapper = ['ip', 'netns', 'exec', this.#network.namespaceOf(agent)];
    this.#agents.set(agent, startProcess({ name, args, wrapper, onOutput: this.#logTo(name) }));
  }

  /** The recent log output of all processes. */
  output(): string {
    return [...this.#agents.values(), this.#gateway].map((each) => each?.output()).join('\n');
  }

  signalAgent(agent: number, signal: NodeJS.Signals): void {
    this.#agents.get(agent)?.kill(signal);
  }

  /** Adds to `gateway.env` only what Compose adds for DNS, and a second process. */
  startGateway(): void {
    this.#gateway = this.#startGateway('gateway', { GATEWAY_PROCESSES: '2' });
  }

  /** @param offset is added to the ports of the first gateway */
  startOtherGateway(offset: number, dnsConfig: string): void {
    const name = `gateway${offset + 1}`;
    const env = {
      GATEWAY_LISTEN: `127.0.0.1:${Number(new URL(GATEWAY_URL).port) + offset}`,
      GATEWAY_DNS_LISTEN: `127.0.0.1:${DNS_PORT + offset}`,
      GATEWAY_DNS_CONFIG: dnsConfig,
      GATEWAY_STATE_DIR: join(this.#folder, 'data', name),
    };
    this.#otherGateways.push(this.#startGateway(name, env));
  }

  /** Simulates a crash, so the gateway saves nothing on its way out. Its workers exit with the primary. */
  async killGateway(): Promise<void> {
    await this.#gateway?.stop('SIGKILL');
  }

  /** Returns the leader that a server reports, or undefined if it knows none or does not respond. */
  async leaderSeenBy(server: number): Promise<number | undefined> {
    const text = await request(`https://${serverAddress(server)}:8501/v1/status/leader`, {
      dispatcher: this.#https,
      signal: deadline(1000),
    }).then(
      ({ body }) => body.text(),
      () => '',
    );
    return SERVERS.find((each) => text.includes(`${serverAddress(each)}:`));
  }

  async stop(): Promise<void> {
    await Promise.all([
      this.killGateway(),
      ...[...this.#agents.values(), ...this.#otherGateways].map((each) => each.stop('SIGKILL')),
    ]);
    await this.#https.destroy();
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 3 });
  }

  #startGateway(name: string, env: Readonly<Record<string, string>>): LocalProcess {
    return startProcess({
      name,
      args: [GATEWAY_PROGRAM, '-config-file', join(this.#folder, 'gateway/gateway.env')],
      env: {
        GATEWAY_DNS_LISTEN: `127.0.0.1:${DNS_PORT}`,
        GATEWAY_DNS_TOKEN: this.token('discovery'),
        ...env,
      },
      onOutput: this.#logTo(name),
    });
  }

  #logTo(name: string): (text: string) => void {
    return (text) => this.#logs !== undefined && appendFileSync(join(this.#logs, `${name}.log`), text);
  }
}
