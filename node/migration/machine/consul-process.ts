/** Finds the command line of a running Consul agent in Linux's `/proc`. Its API reports only some of the flags. */

import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { isIPv4 } from 'node:net';

export interface CommandLine {
  readonly program: string;
  /** The arguments after `agent`. */
  readonly args: readonly string[];
  /** The working directory. */
  readonly folder: string;
}

const LISTEN = '0A';

/**
 * @param address where the agent listens for gossip, which tells it from other agents on the machine
 * @returns undefined if `/proc` does not show exactly one such agent to this user
 */
export function findCommandLine(address: string, port: number): CommandLine | undefined {
  const sockets = listeningSockets(address, port);
  const found = (orUnknown(() => readdirSync('/proc')) ?? [])
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => orUnknown(() => commandLineOf(`/proc/${pid}`, sockets)) ?? []);
  return found.length === 1 ? found[0] : undefined;
}

/** @returns the sockets as they appear in `/proc/PID/fd` */
function listeningSockets(address: string, port: number): ReadonlySet<string> {
  const onPort = ['tcp', 'tcp6']
    .flatMap((table) => orUnknown(() => readFileSync(`/proc/net/${table}`, 'utf8').split('\n')) ?? [])
    .flatMap((line) => {
      const [, local = '', , state, , , , , , inode] = line.trim().split(/\s+/);
      const [host, hexPort = ''] = local.split(':');
      return state === LISTEN && Number.parseInt(hexPort, 16) === port ? { host, inode } : [];
    });
  const hex = isIPv4(address) && Buffer.from(address.split('.').map(Number).reverse()).toString('hex');
  const exact = onPort.filter(({ host }) => host?.toLowerCase() === hex);
  return new Set((exact.length > 0 ? exact : onPort).map(({ inode }) => `socket:[${inode}]`));
}

function commandLineOf(process: string, sockets: ReadonlySet<string>): CommandLine | undefined {
  const [, command, ...args] = readFileSync(`${process}/cmdline`, 'utf8').split('\0').slice(0, -1);
  const isListener = (fd: string) => sockets.has(orUnknown(() => readlinkSync(`${process}/fd/${fd}`)) ?? '');
  if (command !== 'agent' || !readdirSync(`${process}/fd`).some(isListener)) return undefined;
  // The kernel adds this suffix once a package upgrade has replaced the file.
  const program = readlinkSync(`${process}/exe`).replace(/ \(deleted\)$/, '');
  return { program, args, folder: readlinkSync(`${process}/cwd`) };
}

function orUnknown<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    // The process has ended or belongs to another user, or there is no /proc. The caller reports an unknown agent.
    return undefined;
  }
}
