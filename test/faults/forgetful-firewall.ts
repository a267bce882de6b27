/**
 * Holds watches behind a firewall that forgets idle connections, and prints what each received as JSON.
 * Run it in a network namespace of its own, whose firewall it changes.
 */

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import http from 'node:http';
import http2 from 'node:http2';
import { connect, createServer, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { startCluster } from '../../launch/local-cluster.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { runFor } from '../timing.ts';

/** Above the 15 s after which agents and gateways send a TCP keep-alive probe. */
const FORGET_AFTER_S = 20;
/** The firewall filters only this client address, so that the cluster's own connections are unaffected. */
const CLIENT = '127.0.0.77';
const ARRIVAL_MS = 20_000;
/** Several per protocol, so that each process of a gateway gets one. */
const WATCHES = 2;

type Watch = (socket: Socket, path: string, headers: Record<string, string>) => Promise<string>;

/** Like Python's clients, neither enables TCP keep-alive or sends pings. */
const PROTOCOLS: Readonly<Record<string, Watch>> = {
  'HTTP/1.1': async (socket, path, headers) => {
    const [response] = await once(http.get({ createConnection: () => socket, path, headers }), 'response');
    return text(response);
  },
  'HTTP/2': (socket, path, headers) => {
    const session = http2.connect('http://localhost', { createConnection: () => socket });
    return text(session.on('error', () => undefined).request({ ':path': path, ...headers }));
  },
};

function startFirewall(): void {
  if (Object.keys(networkInterfaces()).join() !== 'lo') throw new Error('not in a namespace of its own');
  const rules = ['saddr', 'daddr'].map((side) => `ip ${side} ${CLIENT} ct state invalid drop`).join('\n');
  const input = `table inet forgetful {\nchain input {\ntype filter hook input priority 0\n${rules}\n}\n}\n`;
  execFileSync('nft', ['-f', '-'], { input });
  // Without the second setting, any packet would make the firewall adopt a forgotten connection again.
  writeFileSync('/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established', `${FORGET_AFTER_S}`);
  writeFileSync('/proc/sys/net/netfilter/nf_conntrack_tcp_loose', '0');
}

async function dial(port: number, protocol?: string): Promise<Socket> {
  const socket = connect({ host: '127.0.0.1', port, localAddress: CLIENT });
  await once(socket, 'connect');
  if (protocol === undefined) return socket;
  const ALPNProtocols = [protocol === 'HTTP/2' ? 'h2' : 'http/1.1'];
  const secure = connectTls({ socket, ALPNProtocols, rejectUnauthorized: false });
  await once(secure, 'secureConnect');
  return secure;
}

/** Shows that the firewall works: a server without keep-alive. */
async function openControl(): Promise<{ readonly received: Promise<string>; send(): void }> {
  const server = createServer().listen(1, '127.0.0.1');
  await once(server, 'listening');
  const [[accepted], client] = await Promise.all([once(server, 'connection'), dial(1)]);
  return { received: text(client), send: () => accepted.end('"new"') };
}

async function run(): Promise<Record<string, string>> {
  startFirewall();
  await using cluster = await startCluster({ servers: 1, hasGateway: false, isSecured: true });
  const file = (name: string) => join(cluster.folder, 'init/client', name);
  const tls = { GATEWAY_TLS_CERT: file('cert.pem'), GATEWAY_TLS_KEY: file('key.pem') };
  const agent = await cluster.leader();
  await cluster.call(agent, 'kv/watched', 'old');
  const index = (await cluster.fetch(agent, 'kv/watched')).headers.get('x-consul-index');
  const headers = { 'x-consul-token': cluster.token };
  const watches = new Map<string, Promise<string>>();
  for (const GATEWAY_PROCESSES of ['1', '2'])
    for (const isTls of [false, true]) {
      const name = `${GATEWAY_PROCESSES}-${isTls ? 'tls' : 'plain'}`;
      const gateway = await cluster.gateway(name, { GATEWAY_PROCESSES, ...(isTls && tls) });
      gateway.start();
      for (const [protocol, watch] of Object.entries(PROTOCOLS)) {
        const open = () => dial(gateway.port, isTls ? protocol : undefined);
        await eventually(async () => (await watch(await open(), '/ready', {})) === 'ready\n', name);
        for (let i = 0; i < WATCHES; i++) {
          const pending = watch(await open(), `/v1/kv/watched?raw&index=${index}&wait=10m`, headers);
          watches.set(`${name} ${protocol} ${i}`, pending.catch(String));
        }
      }
    }
  const control = await openControl();
  watches.set('control', control.received.catch(String));

  await runFor((FORGET_AFTER_S + 5) * 1000);
  control.send();
  await cluster.call(agent, 'kv/watched', 'new');
  const nothing = runFor(ARRIVAL_MS).then(() => 'nothing');
  const results: Record<string, string> = {};
  // The control comes last, and has had as much time as the slowest watch.
  for (const [name, watch] of watches)
    results[name] = await Promise.race([
      watch,
      name === 'control' ? runFor(1000).then(() => 'nothing') : nothing,
    ]);
  return results;
}

console.log(JSON.stringify(await run()));
process.exit();
