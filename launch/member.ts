/** The agents and gateways of a local cluster. Each keeps its address and data across restarts. */

import { writeFileSync } from 'node:fs';
import type { LocalProcess, ProcessOptions } from './process.ts';
import { AGENT_PROGRAM, type AgentPorts, GATEWAY_PROGRAM, portFlags } from './programs.ts';

/** Entry points to run with Node, such as those of an earlier release (test/releases.ts). */
export interface Build {
  readonly agent: string;
  readonly gateway: string;
}

export const CURRENT: Build = { agent: AGENT_PROGRAM, gateway: GATEWAY_PROGRAM };
export const LOOPBACK = '127.0.0.1';

/** The command line of one of a build's programs. PROCONSUL_EXECUTABLE names a single executable that replaces `dist/`. */
export function commandOf(
  build: Build,
  part: keyof Build,
  args: readonly string[],
): { program: string; args: readonly string[] } {
  const executable = build === CURRENT ? process.env.PROCONSUL_EXECUTABLE : undefined;
  if (executable === undefined) return { program: process.execPath, args: [build[part], ...args] };
  return { program: executable, args: part === 'gateway' ? ['gateway', ...args] : args };
}

export interface Host {
  readonly address: string;
  /** Defaults to Consul's standard ports. */
  readonly ports?: AgentPorts;
  /** The name of a network namespace. */
  readonly namespace?: string;
}

/** The cluster settings and operations with which a member starts its process. */
export interface Launcher {
  readonly build: Build;
  /** The Consul binary that agents run instead of `build`. */
  readonly consul: string | undefined;
  spawn(options: ProcessOptions): LocalProcess;
  waitForAgents(): Promise<void>;
}

const STANDARD_PORTS: AgentPorts = { http: 8500, dns: 8600, server: 8300, serfLan: 8301, serfWan: 8302 };
const SHUTDOWN_GRACE_MS = 60_000;

export abstract class Member {
  readonly name: string;
  protected readonly launcher: Launcher;
  #build: Build;
  #process: LocalProcess | undefined;

  constructor(name: string, launcher: Launcher) {
    this.name = name;
    this.launcher = launcher;
    this.#build = launcher.build;
  }

  abstract get url(): string;

  /** The latest process. @throws Error before the first start */
  get process(): LocalProcess {
    if (this.#process === undefined) throw new Error(`${this.name} was never started`);
    return this.#process;
  }

  isRunning(): boolean {
    return this.#process?.isRunning() ?? false;
  }

  /** Starts the build that last ran, without waiting for readiness. @param flags apply to this run only */
  start(flags: readonly string[] = [], overrides: Pick<ProcessOptions, 'wrapper'> = {}): void {
    this.#process = this.launcher.spawn({
      name: this.name,
      ...this.command(this.#build, flags),
      ...overrides,
    });
  }

  /** Stops the running process, if any, and starts this build. */
  async run(build: Build, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    await this.#process?.stop(signal, SHUTDOWN_GRACE_MS);
    await this.beforeRun?.();
    this.#build = build;
    this.start();
  }

  /** Sends SIGKILL and waits for the exit. */
  async crash(): Promise<void> {
    await this.#process?.stop('SIGKILL');
  }

  protected abstract command(build: Build, flags: readonly string[]): Omit<ProcessOptions, 'name'>;
  protected beforeRun?(): Promise<void>;
}

interface AgentSpec {
  readonly host: Host;
  readonly configFile: string;
  readonly settings: Record<string, unknown>;
  readonly flags: readonly string[];
  /** False leaves addresses and ports to the settings. */
  readonly hasAddressFlags: boolean;
}

/** Changes to `address` and `ports` take effect at the next start. */
export class AgentMember extends Member {
  address: string;
  ports: AgentPorts;
  /** Written to `NAME.json` in the cluster's folder at the first start. After that, edit the file. */
  readonly settings: Record<string, unknown>;
  readonly #spec: AgentSpec;
  #hasConfigFile = false;

  constructor(name: string, launcher: Launcher, spec: AgentSpec) {
    super(name, launcher);
    this.address = spec.host.address;
    this.ports = spec.host.ports ?? STANDARD_PORTS;
    this.settings = spec.settings;
    this.#spec = spec;
  }

  get url(): string {
    return `http://${this.address}:${this.ports.http}`;
  }

  get gossipAddress(): string {
    return `${this.address}:${this.ports.serfLan}`;
  }

  get rpcAddress(): string {
    return `${this.address}:${this.ports.server}`;
  }

  get role(): 'server' | 'client' {
    return this.settings.server === true ? 'server' : 'client';
  }

  get dataDir(): string {
    return String(this.settings.data_dir);
  }

  protected command(build: Build, moreFlags: readonly string[]) {
    const { configFile, flags, hasAddressFlags, host } = this.#spec;
    const { consul } = this.launcher;
    if (!this.#hasConfigFile) writeFileSync(configFile, JSON.stringify(this.settings));
    this.#hasConfigFile = true;
    const args = [
      'agent',
      `-config-file=${configFile}`,
      ...(hasAddressFlags ? portFlags(this.ports, this.address) : []),
      ...(hasAddressFlags && this.address !== LOOPBACK ? [`-client=${this.address}`] : []),
      ...flags,
      ...moreFlags,
    ];
    return {
      ...(consul === undefined ? commandOf(build, 'agent', args) : { program: consul, args }),
      wrapper: host.namespace === undefined ? [] : ['ip', 'netns', 'exec', host.namespace],
    };
  }
}

export class GatewayMember extends Member {
  readonly port: number;
  readonly env: Readonly<Record<string, string>>;

  constructor(name: string, launcher: Launcher, env: Readonly<Record<string, string>>) {
    super(name, launcher);
    this.port = Number(env.GATEWAY_LISTEN?.split(':').at(-1));
    this.env = env;
  }

  get url(): string {
    return `${this.env.GATEWAY_TLS_CERT ? 'https' : 'http'}://${LOOPBACK}:${this.port}`;
  }

  protected command(build: Build, flags: readonly string[]) {
    return { ...commandOf(build, 'gateway', flags), env: this.env };
  }

  /** Lets the gateway's first poll find the agents. */
  protected override beforeRun(): Promise<void> {
    return this.launcher.waitForAgents();
  }
}
