/** `troubleshoot`: which ports of a host can be reached. */

import { connect } from 'node:net';
import { type CommandGroup, command as defineCommand, text } from '../command.ts';
import { NO_MESH } from './mesh.ts';

/** The ports of a server with all listeners enabled. */
const DEFAULT_PORTS = '8300,8301,8302,8500,8501,8502,8503,8600';
const TIMEOUT_MS = 5000;

const ports = defineCommand({
  synopsis: 'Tests which ports of a server are reachable',
  usage: `Usage: proconsul troubleshoot ports [options]

  Reports which TCP ports of a host accept connections.

      $ proconsul troubleshoot ports -host=10.0.0.5 -ports=8300,8500`,
  flags: {
    host: text('The host to connect to. Default: that of CONSUL_HTTP_ADDR, or localhost.'),
    ports: text(`Comma-separated ports. Default: ${DEFAULT_PORTS}.`, DEFAULT_PORTS),
  },
  async run({ flags, io }) {
    const agent = URL.parse(`http://${(io.env.CONSUL_HTTP_ADDR ?? '').replace(/^https?:\/\//, '')}`);
    const host = flags.host || agent?.hostname.replace(/^\[|\]$/g, '') || 'localhost';
    const lines = flags.ports.split(',').map(async (port) => {
      const state = (await isOpen(host, Number(port)))
        ? 'is open'
        : 'is closed, unreachable, or the connection timed out';
      return `TCP: Port ${port} on ${host} ${state}.\n`;
    });
    return (await Promise.all(lines)).join('');
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Tests connectivity to servers',
  usage: `Usage: proconsul troubleshoot <subcommand> [options]

  Tests whether a server's ports are reachable.
  ${NO_MESH}`,
  commands: { ports },
};

function isOpen(host: string, port: number): Promise<boolean> {
  if (!(port > 0 && port < 65_536)) return Promise.resolve(false);
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: TIMEOUT_MS });
    const settle = (isConnected: boolean) => {
      socket.destroy();
      resolve(isConnected);
    };
    socket.on('connect', () => settle(true));
    socket.on('timeout', () => settle(false));
    socket.on('error', () => settle(false));
  });
}
