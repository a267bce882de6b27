/** DNS on a wildcard address replies from the address that was queried. `dig` discards any other reply. */

import { execFile, execFileSync } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { canUseNamespaces, hasTool } from '../../e2e/tools.ts';

const HOST = `pc-dns-${process.pid}`;
const CLIENT = `${HOST}-client`;

const LISTENERS = [
  { name: 'an agent on 0.0.0.0', port: 8600, args: agentArgs(0, '0.0.0.0') },
  { name: 'an agent on ::', port: 8601, args: agentArgs(1, '::') },
  { name: 'a gateway on 0.0.0.0', port: 8602, args: gatewayArgs(2, '0.0.0.0', 1) },
  { name: 'two gateway processes on ::', port: 8603, args: gatewayArgs(3, '[::]', 2) },
];

function agentArgs(i: number, address: string): string[] {
  const ports = `ports { http = 850${i} dns = 860${i} server = 830${i} serf_lan = 831${i} serf_wan = 832${i} }`;
  const hcl = `${ports} addresses { dns = "${address}" }`;
  return [AGENT_PROGRAM, 'agent', '-dev', '-node=n1', '-bind=127.0.0.1', `-hcl=${hcl}`];
}

function gatewayArgs(i: number, address: string, processes: number): string[] {
  const listeners = [`-listen=127.0.0.1:850${i}`, `-dns-listen=${address}:860${i}`];
  return [GATEWAY_PROGRAM, '-nodes=http://127.0.0.1:8500', `-processes=${processes}`, ...listeners];
}

function ip(namespace: string, ...commands: string[]): void {
  execFileSync('ip', ['-n', namespace, '-batch', '-'], { input: commands.join('\n') });
}

async function run(namespace: string, ...command: string[]): Promise<string> {
  return (await promisify(execFile)('ip', ['netns', 'exec', namespace, ...command])).stdout.trim();
}

/** Sends a single query to each listener, so that a lost first reply fails the test. */
async function expectAnswers(namespace: string, address: string): Promise<void> {
  for (const { name, port } of LISTENERS) {
    const dig = ['dig', '+short', '+tries=1', '+time=60', `@${address}`, '-p', `${port}`, 'n1.node.consul'];
    expect(await run(namespace, ...dig), name).toBe('127.0.0.1');
  }
}

describe.runIf(canUseNamespaces() && hasTool('dig'))('a wildcard listener', () => {
  const processes: LocalProcess[] = [];

  beforeAll(async () => {
    for (const name of [HOST, CLIENT]) execFileSync('ip', ['netns', 'add', name]);
    ip(
      HOST,
      `link add eth0 type veth peer name eth0 netns ${CLIENT}`,
      // Its peer stays down, so it has no carrier.
      'link add idle0 type veth peer name idle1',
      ...['lo', 'eth0', 'idle0'].map((link) => `link set ${link} up`),
      ...['10.9.0.1/24', '10.9.0.3/24'].map((address) => `address add ${address} dev eth0`),
      ...['fd09::1/64', 'fd09::ff00/64'].map((address) => `address add ${address} dev eth0 nodad`),
      ...['fe80::1/64', 'fe80::ff00/64'].map((address) => `address add ${address} dev eth0 nodad`),
      'address add 10.8.0.1/32 dev idle0',
      'address add fd08::1/128 dev idle0 nodad',
    );
    ip(
      CLIENT,
      'link set eth0 up',
      'address add 10.9.0.2/24 dev eth0',
      ...['fd09::2/64', 'fe80::2/64'].map((address) => `address add ${address} dev eth0 nodad`),
      'route add default via 10.9.0.1',
      'route add default via fd09::1',
    );
    for (const { name, args, port } of LISTENERS) {
      const started = startProcess({ name, args, wrapper: ['ip', 'netns', 'exec', HOST] });
      processes.push(started);
      const dig = ['dig', '+short', '@127.0.0.1', '-p', `${port}`, 'n1.node.consul'];
      await eventually(async () => (await run(HOST, ...dig).catch(() => '')) === '127.0.0.1', name);
    }
    await eventually(() => processes[3]?.output().split('DNS is listening').length === 3, 'both processes');
  });

  afterAll(async () => {
    await Promise.all(processes.map((each) => each.stop()));
    for (const name of [HOST, CLIENT]) execFileSync('ip', ['netns', 'del', name]);
  });

  test.each([
    ['the primary address', '10.9.0.1'],
    ['a secondary address', '10.9.0.3'],
    ['an interface without a carrier', '10.8.0.1'],
    ['one IPv6 address', 'fd09::1'],
    ['another IPv6 address', 'fd09::ff00'],
    ['an IPv6 interface without a carrier', 'fd08::1'],
    ['one link-local address', 'fe80::1%eth0'],
    ['another link-local address', 'fe80::ff00%eth0'],
  ])('replies from %s', (_, address) => expectAnswers(CLIENT, address));

  test.each([
    ['a virtual IP', '10.9.0.100', '/32 dev eth0'],
    ['an IPv6 virtual IP', 'fd07::1', '/128 dev eth0 nodad'],
    ['an address without a carrier', '10.8.0.2', '/32 dev idle0'],
  ])('replies from %s that is added later, and again after it returns', async (_, address, device) => {
    for (let round = 0; round < 2; round++) {
      ip(HOST, `address add ${address}${device}`);
      await expectAnswers(CLIENT, address);
      await expectAnswers(CLIENT, address);
      ip(HOST, `address del ${address}${device}`);
    }
  });

  test('replies from loopback addresses that no interface lists', async () => {
    for (const address of ['127.0.31.2', '127.0.0.53', '127.0.31.2']) await expectAnswers(HOST, address);
  });

  test('closes the socket of a removed address', async () => {
    const sockets = () => run(HOST, 'ss', '-Huln', 'src', '10.9.0.3');
    expect(await sockets()).toContain('10.9.0.3:8600');
    ip(HOST, 'address del 10.9.0.3/24 dev eth0');
    await expect.poll(sockets, { interval: 1000 }).toBe('');
  });

  test('refuses a port that another agent holds, and warns about nothing', async () => {
    const args = [...agentArgs(4, '0.0.0.0'), '-hcl=ports { dns = 8600 }'];
    const second = startProcess({ name: 'second', args, wrapper: ['ip', 'netns', 'exec', HOST] });
    processes.push(second);
    expect(await second.exited).toMatchObject({ code: 1 });
    expect(second.output()).toContain('address already in use');
    expect(processes.map((each) => each.output()).join('')).not.toContain('wrong address');
  });
});
