/** Agents and gateways on loopback that can each be restarted on any release, keeping their ports and data. */

import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import { AGENT_PROGRAM, type AgentPorts, GATEWAY_PROGRAM, portFlags } from '../../launch/pool.ts';
import { type LocalProcess, startProcess } from '../../launch/process.ts';
import { readArchive } from '../../node/server/snapshot/archive-reader.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import type { ReleaseBuild } from '../releases.ts';

type Build = Pick<ReleaseBuild, 'agent' | 'gateway'>;

export const CURRENT: Build = { agent: AGENT_PROGRAM, gateway: GATEWAY_PROGRAM };

export interface Machine {
  readonly name: string;
  readonly url: string;
  /** Undefined for a gateway. */
  ports?: AgentPorts;
  process?: LocalProcess;
  /** Stops the running process, if any, and starts this build. */
  run(build: Build, signal?: NodeJS.Signals): Promise<void>;
}

const ALIVE = 1;
const openClusters = new Set<ReleaseCluster>();

/** Stops the clusters of tests that timed out, whose `await using` scopes never end. */
export async function disposeOpenClusters(): Promise<void> {
  await Promise.all([...openClusters].map((cluster) => cluster[Symbol.asyncDispose]()));
}

export class ReleaseCluster {
  readonly folder = mkdtempSync(join(tmpdir(), 'proconsul-releases-'));
  /** The management token; empty on an open cluster. */
  token = '';
  readonly #machines: Machine[] = [];
  readonly #agents: Machine[] = [];
  readonly #gossipAddresses: string[] = [];
  readonly #httpsUrls: string[] = [];

  constructor() {
    openClusters.add(this);
  }

  /** Generates the files of a secured cluster with this build's `init`. */
  async init(build: Build, servers: number): Promise<void> {
    const addresses = Array.from({ length: servers }, (_, i) => `-address=127.0.0.${i + 1}`);
    const args = ['init', `-out=${this.#initPath()}`, `-servers=${servers}`, ...addresses];
    const { code, output } = await this.cli({ url: '' }, args, build);
    if (code !== 0) throw new Error(output);
    this.token = readFileSync(this.#initPath('management.token'), 'utf8').trim();
  }

  /** @param role the `init` folder to take the configuration from, on a secured cluster */
  async agent(
    name: string,
    settings: object = {},
    role = name,
    moreFlags: readonly string[] = [],
  ): Promise<Machine> {
    const [http = 0, https = 0, dns = 0, server = 0, serfLan = 0, serfWan = 0] = await freePorts(6);
    const secured = this.token !== '' && {
      ...JSON.parse(readFileSync(this.#initPath(role, 'agent.json'), 'utf8')),
      addresses: {},
      ports: { https },
    };
    const file = join(this.folder, `${name}.json`);
    const own = { node_name: name, data_dir: join(this.folder, name), retry_interval: '1s' };
    writeFileSync(
      file,
      JSON.stringify({ ...secured, ...own, retry_join: this.#gossipAddresses, ...settings }),
    );
    this.#gossipAddresses.push(`127.0.0.1:${serfLan}`);
    this.#httpsUrls.push(`https://127.0.0.1:${https}`);
    const ports = { http, dns, server, serfLan, serfWan };
    const flags = [`-config-file=${file}`, ...portFlags(ports)];
    const agent = this.#machine(name, http, (build) =>
      startProcess({ name, args: [build.agent, 'agent', ...flags, ...moreFlags] }),
    );
    agent.ports = ports;
    this.#agents.push(agent);
    return agent;
  }

  /** A gateway in front of the secured agents added so far. It starts once they are ready, so its first poll finds them. */
  async gateway(name: string, settings: Readonly<Record<string, string>> = {}): Promise<Machine> {
    const [port = 0] = await freePorts(1);
    const env = {
      ...parseEnv(readFileSync(this.#initPath('gateway/gateway.env'), 'utf8')),
      GATEWAY_STATE_DIR: join(this.folder, 'gateway-state'),
      GATEWAY_NODES: this.#httpsUrls.join(','),
      GATEWAY_LISTEN: `127.0.0.1:${port}`,
      GATEWAY_PROCESSES: '1',
      ...settings,
    };
    return this.#machine(
      name,
      port,
      (build) => startProcess({ name, args: [build.gateway], env }),
      () => this.waitForAgents(),
    );
  }

  /** Waits until every running agent serves requests and sees the others in gossip and in the catalog. */
  async waitForAgents(): Promise<void> {
    const running = this.#agents.filter((agent) => agent.process?.isRunning());
    for (const agent of running)
      await eventually(async () => {
        const members = (await this.call(agent, 'agent/members')) as { Name: string; Status: number }[];
        const checks = (await this.call(agent, 'health/state/passing')) as {
          Node: string;
          CheckID: string;
        }[];
        return running.every(
          ({ name }) =>
            members.some(({ Name, Status }) => Name === name && Status === ALIVE) &&
            checks.some(({ Node, CheckID }) => Node === name && CheckID === 'serfHealth'),
        );
      }, `${agent.name} to see all agents`);
  }

  /** The latest process of each machine that has been started. */
  processes(): LocalProcess[] {
    return this.#machines.flatMap(({ process }) => process ?? []);
  }

  fetch({ url }: Machine, path: string, init: RequestInit = {}): Promise<Response> {
    return fetch(`${url}/v1/${path}`, { headers: { 'X-Consul-Token': this.token }, ...init });
  }

  /** GET, or PUT when there is a body. @returns the parsed response @throws Error unless the status is 200 */
  async call(machine: Machine, path: string, body?: unknown, method = 'PUT'): Promise<unknown> {
    const response = await this.fetch(
      machine,
      path,
      body === undefined ? {} : { method, body: JSON.stringify(body) },
    );
    const text = await response.text();
    if (response.status !== 200) throw new Error(`${machine.name} ${path}: ${response.status} ${text}`);
    return text === '' ? null : JSON.parse(text);
  }

  async transferLeader(server: Machine): Promise<void> {
    await eventually(async () => {
      const { Config, Stats } = (await this.call(server, 'agent/self')) as {
        Config: { NodeID: string };
        Stats: { consul: { leader: string } };
      };
      if (Stats.consul.leader === 'true') return true;
      await this.call(server, `operator/raft/transfer-leader?id=${Config.NodeID}`, {}, 'POST');
      return false;
    });
  }

  /** The server's own copy of the state, uncompressed. */
  async stateOf(server: Machine): Promise<Buffer> {
    const chunks: Buffer[] = [];
    const { body } = await this.fetch(server, 'snapshot?stale');
    if (body === null) throw new Error(`${server.name} sent no snapshot`);
    await readArchive(body, async (chunk) => void chunks.push(Buffer.from(chunk)));
    return Buffer.concat(chunks);
  }

  cli(
    { url }: Pick<Machine, 'url'>,
    args: readonly string[],
    build = CURRENT,
  ): Promise<{ code: number; output: string }> {
    const env = { ...process.env, CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: this.token };
    return new Promise((resolve) => {
      execFile(process.execPath, [build.agent, ...args], { env }, (error, stdout, stderr) =>
        resolve({ code: error === null ? 0 : Number(error.code), output: stdout + stderr }),
      );
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    openClusters.delete(this);
    await Promise.all(this.#machines.map((machine) => machine.process?.stop('SIGKILL')));
    rmSync(this.folder, { recursive: true, force: true });
  }

  #initPath(...parts: string[]): string {
    return join(this.folder, 'init', ...parts);
  }

  #machine(
    name: string,
    port: number,
    start: (build: Build) => LocalProcess,
    beforeStart?: () => Promise<void>,
  ): Machine {
    const machine: Machine = {
      name,
      url: `http://127.0.0.1:${port}`,
      run: async (build, signal = 'SIGTERM') => {
        await machine.process?.stop(signal, 60_000);
        await beforeStart?.();
        if (!openClusters.has(this)) throw new Error(`the cluster of ${name} has been disposed`);
        machine.process = start(build);
      },
    };
    this.#machines.push(machine);
    return machine;
  }
}
