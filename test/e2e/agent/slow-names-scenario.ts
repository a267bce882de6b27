/** Prints check results before, during and after the outage of a zone. It is its namespace's only name server. */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { grpcCheck } from '../../../node/agent/checks/grpc-check.ts';
import { h2pingCheck } from '../../../node/agent/checks/h2ping-check.ts';
import { httpCheck } from '../../../node/agent/checks/http-check.ts';
import { tcpCheck } from '../../../node/agent/checks/tcp-check.ts';
import { udpCheck } from '../../../node/agent/checks/udp-check.ts';
import { realEnv } from '../../../shared/env.ts';

/** An A record for the question's name, with the address 127.0.0.1. */
const ANSWER = Buffer.from('c00c000100010000000000047f000001', 'hex');
const NXDOMAIN = 3;
const WORKING = ['localhost', 'listed.dead.test', 'web.live.test', 'web'];

let withheld: (() => void)[] | undefined = [];
const nameServer = createSocket('udp4', (query, { address, port }) => {
  const nameEnd = query.indexOf(0, 12);
  const exists = query.includes('live') || query.includes('dead');
  const hasAnswer = exists && query.readUInt16BE(nameEnd + 1) === 1;
  const head = Buffer.from(query.subarray(0, nameEnd + 5));
  head.set([0x81, 0x80 | (exists ? 0 : NXDOMAIN), 0, 1, 0, Number(hasAnswer), 0, 0, 0, 0], 2);
  const respond = () => nameServer.send(hasAnswer ? [head, ANSWER] : head, port, address);
  if (withheld !== undefined && query.includes('dead')) withheld.push(respond);
  else respond();
}).bind(53, '127.0.0.1');
const target = createServer((socket) => socket.destroy()).listen(80, '127.0.0.1');
await Promise.all([once(nameServer, 'listening'), once(target, 'listening')]);

const { clock } = realEnv;
const { signal } = new AbortController();
const statusOf = async (host: string) =>
  (await tcpCheck({ clock, address: `${host}:80`, timeoutMs: 20_000 })(signal)).status;
const brief = { clock, timeoutMs: 200 };

const before = await Promise.all(WORKING.map(statusOf));
const slow = await Promise.all(
  [
    tcpCheck({ ...brief, address: 'tcp.dead.test:80' }),
    udpCheck({ ...brief, address: 'udp.dead.test:80' }),
    h2pingCheck({ ...brief, address: 'h2.dead.test:80' }),
    grpcCheck({ ...brief, target: 'grpc.dead.test:80' }),
    httpCheck({
      ...brief,
      url: 'http://http.dead.test/',
      method: '',
      header: {},
      body: '',
      followsRedirects: true,
      outputMaxSize: 4096,
      tls: { rejectUnauthorized: true, serverName: '' },
    }),
  ].map((probe) => probe(signal)),
);
const during = await Promise.all(WORKING.map(statusOf));
for (const respond of withheld) respond();
withheld = undefined;
console.log(JSON.stringify({ before, slow, during, after: await statusOf('tcp.dead.test') }));
nameServer.unref();
target.unref();
