/**
 * Runs nginx as a typical TCP load balancer: the stream module, round robin over the client agents' HTTP
 * ports.
 */

import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import net from 'node:net';
import { join, resolve as resolvePath } from 'node:path';
import { childrenOf } from './process-usage.ts';

const PROGRAM = process.env.NGINX ?? '/usr/sbin/nginx';
/** Debian and conda-forge ship the stream module separately. Elsewhere it is usually compiled in. */
const MODULE = resolvePath(PROGRAM, '../../lib/nginx/modules/ngx_stream_module.so');
const READY_WITHIN_MS = 10_000;

export interface Nginx {
  readonly url: URL;
  /** Master and workers. */
  pids(): readonly number[];
  stop(): Promise<void>;
}

export interface NginxOptions {
  readonly port: number;
  /** Ports of the agents on this machine. */
  readonly upstreamPorts: readonly number[];
  /** The directory for the configuration and log. */
  readonly folder: string;
  /** The maximum number of concurrent clients. Each uses two connections. */
  readonly maxClients: number;
}

export function isNginxInstalled(): boolean {
  return existsSync(PROGRAM);
}

/** @throws Error with the end of the log if nginx does not start listening */
export async function startNginx(options: NginxOptions): Promise<Nginx> {
  const { folder, port } = options;
  mkdirSync(folder, { recursive: true });
  const file = join(folder, 'nginx.conf');
  writeFileSync(file, configuration(options));
  const child = spawn(PROGRAM, ['-c', file, '-p', folder, '-e', join(folder, 'error.log')], {
    // nginx reads inherited sockets from a variable of this name.
    env: { ...process.env, NGINX: undefined },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  let stderr = '';
  let isOver = false;
  child.stderr.on('data', (text: Buffer) => {
    stderr += text.toString();
  });
  const exited = new Promise<void>((resolve) => {
    const over = () => {
      isOver = true;
      resolve();
    };
    child.once('exit', over).once('error', over);
  });
  const until = performance.now() + READY_WITHIN_MS;
  while (!(await listens(port))) {
    if (isOver || performance.now() > until)
      throw new Error(`nginx does not listen: ${stderr}${logTail(folder)}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  const { pid } = child;
  if (pid === undefined) throw new Error('nginx could not be started');
  return {
    url: new URL(`http://127.0.0.1:${port}`),
    pids: () => [pid, ...childrenOf(pid)],
    async stop() {
      if (!isOver) child.kill('SIGTERM');
      await exited;
    },
  };
}

function configuration({ port, upstreamPorts, folder, maxClients }: NginxOptions): string {
  const servers = upstreamPorts.map((upstream) => `    server 127.0.0.1:${upstream};`).join('\n');
  const load = existsSync(MODULE) ? `load_module ${MODULE};\n` : '';
  // Started by root, conda-forge's build switches to the group `nobody`, which Debian lacks.
  const user = process.getuid?.() === 0 ? 'user daemon;\n' : '';
  return `${load}${user}daemon off;
pid ${join(folder, 'nginx.pid')};
worker_processes auto;
events { worker_connections ${2 * maxClients + 512}; }
stream {
  upstream consul {
${servers}
  }
  server {
    listen 127.0.0.1:${port};
    proxy_pass consul;
  }
}
`;
}

function logTail(folder: string): string {
  const path = join(folder, 'error.log');
  return existsSync(path) ? readFileSync(path, 'utf8').slice(-2000) : '';
}

function listens(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect({ host: '127.0.0.1', port });
    const settle = (isOpen: boolean) => {
      socket.destroy();
      resolve(isOpen);
    };
    socket.once('connect', () => settle(true)).once('error', () => settle(false));
  });
}
