/**
 * Compares DNS answers with Consul's for a seeded catalog, over each record type, buffer size and transport.
 * `PROCONSUL_SEED` selects another catalog.
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consulFlags } from '../../../launch/consul.ts';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import type { LocalProcess } from '../../../launch/process.ts';
import { resolverOf } from '../../../shared/dns/testing/example-catalog.ts';
import {
  buildQuery,
  FakeCatalog,
  type PlainAnswer,
  plainAnswer,
} from '../../../shared/dns/testing/fake-catalog.ts';
import { randomInt, realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import { type DnsServer, startDnsServer } from '../../../shared/node/dns/dns-server.ts';
import { createRecursor } from '../../../shared/node/dns/recursor.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { startTestGateway } from '../../e2e/gateway-process.ts';
import { findConsul } from '../../e2e/tools.ts';
import { SEED } from '../../seed.ts';

const consul = findConsul();
const random = new SeededRandom(SEED);
const between = (min: number, max: number) => min + randomInt(random, max - min + 1);

const OPT_BYTES = 11;
/** The SRV and AAAA records of an IPv6 instance, with an uncompressed owner. */
const MAX_INSTANCE_BYTES = 150;
/** Host names beyond this number get no address records. docs/reference/compatibility.md lists the difference. */
const MAX_HOSTS_RESOLVED = 32;
const TYPES = ['A', 'AAAA', 'SRV', 'ANY', 'TXT', 'CNAME', 'MX'];

/** Names and addresses of one kind have the same length, so that the number that fits does not depend on the order. */
const NODES = Array.from({ length: 300 }, (_, i) => ({
  Node: `n${100 + i}`,
  Address: `10.0.${i >> 8}.${i & 255}`,
  NodeMeta: Object.fromEntries(
    Array.from({ length: between(0, 3) }, (_, k) => [`k${k}`, 'v'.repeat(between(0, 40))]),
  ),
}));

const ADDRESSES: Readonly<Record<string, (i: number) => string>> = {
  node: () => '',
  ipv4: (i) => `10.1.${i >> 8}.${i & 255}`,
  ipv6: (i) => `2001:db8::${100 + i}`,
  inzone: (i) => `n${100 + i}.node.consul`,
  foreign: (i) => `n${100 + i}.node.example`,
  mixed: (i) => Object.values(ADDRESSES)[between(0, 4)]?.(i) ?? '',
};

const SERVICES = Object.entries(ADDRESSES).flatMap(([kind, addressOf]) =>
  [
    1,
    between(2, 4),
    between(5, 12),
    between(13, 25),
    between(26, 120),
    ...(kind === 'foreign' ? [] : [300]),
  ].map((count) => ({
    name: `${kind}-${count}`,
    kind,
    instances: NODES.slice(0, count).map((node, i) => ({
      ...node,
      Service: {
        Service: `${kind}-${count}`,
        Address: addressOf(i),
        Port: between(1, 65_535),
        Weights: { Passing: between(1, 100), Warning: 1 },
      },
    })),
  })),
);

interface Question {
  readonly name: string;
  readonly type: string;
  readonly transport: 'udp' | 'tcp';
  readonly udpSize?: number;
}

type Server = (question: Question) => Promise<PlainAnswer>;

const client = createRecursor({ env: realEnv, log: silentLogger });

function serverAt(port: number | undefined): Server {
  return async (question) => {
    const query = buildQuery(question.name, question.type, question);
    return plainAnswer(await client.exchange(`127.0.0.1:${port}`, query, question.transport, 120_000));
  };
}

function dohServerAt(url: string): Server {
  return async (question) => {
    const body = buildQuery(question.name, question.type, question).slice();
    const headers = { 'Content-Type': 'application/dns-message' };
    const response = await fetch(`${url}/dns-query`, { method: 'POST', headers, body });
    return plainAnswer(new Uint8Array(await response.arrayBuffer()));
  };
}

function questionsAbout(name: string, type: string): Question[] {
  const isSized = ['A', 'AAAA', 'SRV'].includes(type);
  const sizes = isSized ? [512, between(513, 1231), 1232, between(1233, 8192), 16_384, 65_535] : [1232];
  return [
    { name, type, transport: 'udp' },
    ...sizes.map((udpSize): Question => ({ name, type, transport: 'udp', udpSize })),
    { name, type, transport: 'tcp' },
  ];
}

const typeOf = (record: string) => record.split(' ')[2];
const ownerOf = (record: string) => record.split(' ')[0];
const targetOf = (record: string) => record.split(' ').at(-1);
const sorted = (records: readonly string[]) => [...records].sort().join('\n');
const withoutSerial = (records: readonly string[]) => sorted(records).replace(/ \d{10} /, ' ');
const isCut = ({ flags }: PlainAnswer) => flags.includes('TC');

/** Consul resolves a CNAME target to A records even for AAAA. docs/reference/compatibility.md lists the difference. */
function withoutUnaskedAddresses(answer: PlainAnswer, type: string): PlainAnswer {
  return { ...answer, answers: answer.answers.filter((record) => type !== 'AAAA' || typeOf(record) !== 'A') };
}

/**
 * Names the ways in which an answer differs from Consul's. Both servers shuffle, so a cut answer is compared by its
 * size and with `whole`, Consul's answer over TCP.
 *
 * @param isUniform whether all instances take the same number of bytes
 */
function differences(
  question: Question,
  ours: PlainAnswer,
  theirs: PlainAnswer,
  whole: PlainAnswer,
  isUniform: boolean,
): string[] {
  const maxBytes = question.transport === 'tcp' ? 65_535 : (question.udpSize ?? 512);
  const targets = new Set(ours.answers.filter((record) => typeOf(record) === 'SRV').map(targetOf));
  const hosts = [...targets].filter((target) => !/\.dc1\.consul\.$/.test(target ?? ''));
  const owners = new Set(ours.additional.filter((record) => typeOf(record) !== 'TXT').map(ownerOf));
  const unresolved = [...targets].filter((target) => !owners.has(target)).length;
  const isAlias = typeOf(theirs.answers[0] ?? '') === 'CNAME';
  // Consul 1.16 drops OPT from a cut answer, which can make room for one more record.
  const lacksOpt = question.udpSize !== undefined && theirs.message.edns === undefined;
  const fitsWithOpt = theirs.bytes.length + (lacksOpt ? OPT_BYTES : 0) <= maxBytes - (lacksOpt ? 0 : 3);
  // Consul 1.8 does not apply udp_answer_limit to node answers; 1.16 does.
  const cap = maxBytes === 512 ? 3 : Number.POSITIVE_INFINITY;
  const chainOf = (answer: PlainAnswer) =>
    withoutUnaskedAddresses(answer, question.type).answers.map(typeOf).join();
  // Both servers measure a capped answer without compression, where three of the largest instances do not fit.
  const isFull =
    maxBytes === 512 ? ours.answers.length >= 2 : ours.bytes.length > maxBytes - MAX_INSTANCE_BYTES;
  const checks = {
    rcode: ours.rcode === theirs.rcode,
    flags: ours.flags.replace('TC ', '') === theirs.flags.replace('TC ', ''),
    authority: withoutSerial(ours.authority) === withoutSerial(theirs.authority),
    opt: (ours.message.edns !== undefined) === (question.udpSize !== undefined),
    size: ours.bytes.length <= Math.max(maxBytes, theirs.bytes.length),
    truncation: isAlias || isCut(ours) === ours.answers.length < whole.answers.length,
    records: isAlias
      ? chainOf(ours) === chainOf(theirs)
      : ours.answers.every((record) => whole.answers.includes(record)),
    duplicates: new Set(ours.answers).size === ours.answers.length,
    count:
      isUniform || !isCut(theirs)
        ? ours.answers.length >= Math.min(theirs.answers.length, cap) - (fitsWithOpt ? 0 : 1)
        : !isCut(ours) || isFull,
    cap: ours.answers.length <= cap,
    addresses: unresolved <= Math.max(0, hosts.length - MAX_HOSTS_RESOLVED),
    additional:
      ours.additional.every((record) => whole.additional.includes(record)) &&
      (isCut(theirs) ||
        unresolved > 0 ||
        !fitsWithOpt ||
        theirs.additional.every((record) => ours.additional.includes(record))),
  };
  return Object.entries(checks).flatMap(([name, holds]) => (holds ? [] : name));
}

describe.runIf(consul !== undefined)('DNS beside Consul', () => {
  const processes: LocalProcess[] = [];
  const servers: Record<string, Server> = {};
  let upstream: DnsServer;
  let reference: Server;

  async function start(hcl: string, program?: string): Promise<DevAgent> {
    const common = `disable_update_check = true log_level = "warn" dns_config { enable_truncate = true recursor_timeout = "60s" }`;
    const recursor = `-recursor=127.0.0.1:${upstream.addresses[0]?.port}`;
    const agent = await startDevAgent(
      {},
      [`-hcl=${common} ${hcl}`, recursor, ...(program ? consulFlags(program) : [])],
      program,
    );
    processes.push(agent.process);
    const instances = SERVICES.flatMap((service) => service.instances);
    for (let i = 0; i < instances.length; i += 25)
      await Promise.all(
        instances.slice(i, i + 25).map(async (instance) => {
          const request = { method: 'PUT', body: JSON.stringify(instance) };
          expect(await (await fetch(`${agent.url}/v1/catalog/register`, request)).json()).toBe(true);
        }),
      );
    return agent;
  }

  beforeAll(async () => {
    const hosts = new FakeCatalog();
    for (const { Node, Address } of NODES) hosts.addNode({ name: Node, address: Address });
    const resolver = resolverOf(hosts, { domain: 'example.' });
    upstream = await startDnsServer({
      addresses: ['127.0.0.1'],
      port: 0,
      resolver,
      env: realEnv,
      log: silentLogger,
    });
    reference = serverAt((await start('', consul)).dnsPort);
    const plain = await start('');
    const [port] = await freePorts(1);
    const gateway = await startTestGateway(plain.url, {
      GATEWAY_DNS_LISTEN: `127.0.0.1:${port}`,
      GATEWAY_DNS_CONFIG: '{"enable_truncate":true,"recursor_timeout":"60s"}',
      GATEWAY_DNS_RECURSORS: `127.0.0.1:${upstream.addresses[0]?.port}`,
    });
    processes.push(gateway.process);
    servers.agent = serverAt(plain.dnsPort);
    servers.gateway = serverAt(port);
    servers.https = dohServerAt(gateway.url);
  });

  afterAll(async () => {
    await Promise.all(processes.map((each) => each.stop('SIGKILL')));
    await upstream?.close();
  });

  async function compare(name: string, kind: string): Promise<string[]> {
    const found: string[] = [];
    for (const type of TYPES) {
      const whole = await reference({ name, type, transport: 'tcp' });
      for (const question of questionsAbout(name, type)) {
        const theirs = withoutUnaskedAddresses(await reference(question), type);
        for (const [via, server] of Object.entries(servers)) {
          // DNS over HTTPS has the limits of TCP, and no recursors.
          if (via === 'https' && (question.transport === 'udp' || kind === 'foreign' || kind === 'mixed'))
            continue;
          const ours = await server(question);
          const flags = via === 'https' ? `${ours.flags} RA` : ours.flags;
          const kinds = differences(question, { ...ours, flags }, theirs, whole, kind !== 'mixed');
          const sizes = [ours, theirs].map(
            (each) => `${each.answers.length}+${each.additional.length} in ${each.bytes.length} B`,
          );
          if (kinds.length > 0)
            found.push(
              `${via} ${type} ${question.transport} ${question.udpSize}: ${kinds}; ${sizes.join(', Consul ')}`,
            );
        }
      }
    }
    return found;
  }

  test.each(SERVICES)('answers for the service $name', async ({ name, kind }) => {
    expect(await compare(`${name}.service.consul`, kind)).toEqual([]);
  });

  test.each(['n100.node', 'n101.node', 'n102.node', 'n103.node.dc1', 'none.node', 'none.service'])(
    'answers for %s',
    async (name) => {
      expect(await compare(`${name}.consul`, 'node')).toEqual([]);
    },
  );
});
