/** Generates valid and corrupted DNS queries for UDP, TCP and HTTPS. */

import { createSocket } from 'node:dgram';
import { encodeQuery } from '../../shared/dns/message.ts';
import { nameFromLabels } from '../../shared/dns/name.ts';
import type { Dice } from './dice.ts';
import { sendTcp } from './http-inputs.ts';
import type { Input } from './input.ts';
import { randomText } from './values.ts';

const KEYWORDS = [
  'service',
  'node',
  'query',
  'connect',
  'ingress',
  'virtual',
  'addr',
  'dc1',
  'consul',
  'arpa',
  'in-addr',
  'ip6',
];
const TYPES = [1, 2, 5, 6, 10, 12, 16, 28, 33, 41, 251, 252, 255, 256, 65_535];
const socket = createSocket('udp4').unref();

/** @param gateway the gateway's URL */
export function dnsInput(dice: Dice, port: number, gateway: string): Input {
  const labels = Array.from({ length: dice.below(8) + 1 }, () =>
    Buffer.from(dice.chance(0.5) ? dice.one(KEYWORDS) : `${dice.one(['', '_'])}${randomText(dice)}`).subarray(
      0,
      63,
    ),
  );
  const end = dice.one([['consul'], ['service', 'consul'], ['query', 'consul'], ['in-addr', 'arpa'], []]);
  const name = nameFromLabels(
    [...labels, ...end.map((label) => Buffer.from(label))].filter(({ length }) => length > 0),
  );
  const query = encodeQuery({
    id: dice.below(65_536),
    name: name ?? { wire: dice.bytes(20), suffixes: [], starts: [], folded: '' },
    type: dice.one(TYPES),
    questionClass: dice.one([1, 1, 1, 255, 3]),
    opcode: dice.one([0, 0, 0, 5]),
    ...(dice.chance(0.5) && {
      edns: { udpSize: dice.one([0, 512, 4096, 65_535]), isDnssecOk: dice.chance(0.5) },
    }),
  });
  const bytes = dice.chance(0.3) ? dice.damaged(query) : query;
  const [transport, send] = dice.one<readonly [string, () => Promise<string>]>([
    ['UDP', () => new Promise((resolve) => socket.send(bytes, port, '127.0.0.1', () => resolve('')))],
    ['TCP', () => sendTcp(port, Buffer.concat([Buffer.of(bytes.length >> 8, bytes.length), bytes]))],
    ['HTTPS', () => queryOverHttp(`${gateway}/dns-query?dns=${Buffer.from(bytes).toString('base64url')}`)],
  ]);
  return { what: `DNS over ${transport} ${Buffer.from(bytes).toString('latin1')}`, send };
}

async function queryOverHttp(url: string): Promise<string> {
  const response = await fetch(url);
  const text = await response.text();
  return response.status === 500 ? text : '';
}
