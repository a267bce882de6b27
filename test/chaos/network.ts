/**
 * A private network for a run: one namespace with a bridge for the harness and gateway, and one namespace per
 * server.
 *
 * A partition maps the destination's IP to an unused MAC address in the sender's neighbour table. Packets are
 * then dropped silently and in one direction, without affecting other links. It requires only iproute2.
 */

import { execFileSync, spawnSync } from 'node:child_process';

/**
 * The address of the harness and gateway. Servers start at .1. These addresses exist only in the namespaces.
 */
export const HUB_ADDRESS = '10.254.77.254';
const UNUSED_MAC = '02:00:00:00:00:01';

export function serverAddress(server: number): string {
  return `10.254.77.${server + 1}`;
}

/** Tests whether this process may create namespaces and links, by creating and removing one. */
export function canMakeNamespaces(): boolean {
  const name = `pc-chaos-${process.pid}-try`;
  if (spawnSync('ip', ['netns', 'add', name]).status !== 0) return false;
  const make = (...link: string[]) => spawnSync('ip', ['-n', name, 'link', 'add', ...link]).status === 0;
  const isDone = make('br0', 'type', 'bridge') && make('v0', 'type', 'veth', 'peer', 'name', 'v1');
  spawnSync('ip', ['netns', 'del', name]);
  return isDone;
}

/** Namespace names contain the creator's PID, so that a later run can detect abandoned ones. */
export class Network implements Disposable {
  readonly hub: string;
  readonly #servers: readonly string[];
  #tables = 0;

  /** @param hub the hub namespace from an earlier `create`, possibly in another process */
  constructor(hub: string, servers: number) {
    this.hub = hub;
    this.#servers = Array.from({ length: servers }, (_, i) => `${hub}-s${i}`);
  }

  /** @throws Error with the output of `ip`, after cleaning up */
  static create(servers: number): Network {
    removeAbandoned();
    const network = new Network(`pc-chaos-${process.pid}`, servers);
    try {
      network.#build();
    } catch (error) {
      network[Symbol.dispose]();
      throw error;
    }
    return network;
  }

  namespaceOf(server: number): string {
    const name = this.#servers[server];
    if (name === undefined) throw new Error(`there is no server ${server}`);
    return name;
  }

  /** Drops packets from `from` to `to`. -1 denotes the harness. */
  cut(from: number, to: number): void {
    this.#ip(
      from,
      'neigh',
      'replace',
      addressOf(to),
      'lladdr',
      UNUSED_MAC,
      'dev',
      'eth0',
      'nud',
      'permanent',
    );
  }

  heal(from: number, to: number): void {
    // Deleting the entry restores ARP resolution. Failure is ignored, because the entry may have disappeared
    // with its link.
    spawnSync('ip', ['-n', this.#spaceOf(from), 'neigh', 'del', addressOf(to), 'dev', 'eth0']);
  }

  /**
   * Drops a server's packets that match an nftables expression. Requires `nft`.
   *
   * @returns the repair
   */
  drop(server: number, hook: 'input' | 'output', match: string, verdict = 'drop'): () => void {
    const nft = (input: string) =>
      execFileSync('ip', ['netns', 'exec', this.namespaceOf(server), 'nft', '-f', '-'], { input });
    const table = `table ip cut${++this.#tables}`;
    nft(`${table} {\nchain ${hook} {\ntype filter hook ${hook} priority 0\n${match} ${verdict}\n}\n}\n`);
    return () => void nft(`delete ${table}\n`);
  }

  /** Sets the server's link up or down. Unlike a partition, a link that is down fails immediately. */
  plug(server: number, isIn: boolean): void {
    execIp('-n', this.hub, 'link', 'set', `s${server}`, isIn ? 'up' : 'down');
  }

  /** Kills the processes in the namespaces and removes the namespaces. */
  [Symbol.dispose](): void {
    for (const name of [...this.#servers, this.hub]) removeNamespace(name);
  }

  #build(): void {
    execIp('netns', 'add', this.hub);
    execIp('-n', this.hub, 'link', 'set', 'lo', 'up');
    execIp('-n', this.hub, 'link', 'add', 'eth0', 'type', 'bridge');
    execIp('-n', this.hub, 'address', 'add', `${HUB_ADDRESS}/24`, 'dev', 'eth0');
    execIp('-n', this.hub, 'link', 'set', 'eth0', 'up');
    this.#servers.forEach((name, server) => {
      const port = `s${server}`;
      execIp('netns', 'add', name);
      execIp('-n', this.hub, 'link', 'add', port, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name);
      execIp('-n', this.hub, 'link', 'set', port, 'master', 'eth0');
      execIp('-n', this.hub, 'link', 'set', port, 'up');
      execIp('-n', name, 'link', 'set', 'lo', 'up');
      execIp('-n', name, 'address', 'add', `${serverAddress(server)}/24`, 'dev', 'eth0');
      execIp('-n', name, 'link', 'set', 'eth0', 'up');
    });
  }

  #ip(server: number, ...args: string[]): void {
    execIp('-n', this.#spaceOf(server), ...args);
  }

  #spaceOf(server: number): string {
    return server < 0 ? this.hub : this.namespaceOf(server);
  }
}

function addressOf(server: number): string {
  return server < 0 ? HUB_ADDRESS : serverAddress(server);
}

function execIp(...args: string[]): void {
  execFileSync('ip', args, { stdio: ['ignore', 'ignore', 'pipe'] });
}

/** Removes the namespaces of harnesses that were killed before they could clean up. */
function removeAbandoned(): void {
  const { stdout } = spawnSync('ip', ['netns', 'list'], { encoding: 'utf8' });
  for (const [name, pid] of stdout.matchAll(/^pc-chaos-(\d+)[-\w]*/gm)) {
    if (!isAlive(Number(pid))) removeNamespace(name);
  }
}

function removeNamespace(name: string): void {
  const { stdout, status } = spawnSync('ip', ['netns', 'pids', name], { encoding: 'utf8' });
  // Only a harness starts processes in these namespaces.
  if (status === 0) for (const pid of stdout.split('\n')) if (pid !== '') tryKill(Number(pid));
  spawnSync('ip', ['netns', 'del', name]);
}

function tryKill(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // The process has already exited.
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
