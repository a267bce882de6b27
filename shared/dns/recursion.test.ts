import { describe, expect, it } from 'vitest';
import { silentLogger } from '../log.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { DEFAULT_DNS_CONFIG, type DnsConfig } from './config.ts';
import { decodeMessage, type ResourceRecord } from './message.ts';
import { MessageWriter } from './message-writer.ts';
import { type Name, nameFromText, presentName } from './name.ts';
import { addressRecord, cnameRecord, txtRecord } from './records.ts';
import type { Recursor } from './recursion.ts';
import { createResolver, type DnsResolver } from './resolver.ts';
import { buildQuery, FakeCatalog, sendQuery } from './testing/fake-catalog.ts';

type Upstream = 'dead' | number | ((question: string, type: number) => readonly ResourceRecord[]);

/**
 * Fake upstream servers that are unreachable, return a response code or return records. Queries are recorded.
 */
class FakeRecursor implements Recursor {
  readonly queries: string[] = [];
  readonly #upstreams: Readonly<Record<string, Upstream>>;

  constructor(upstreams: Readonly<Record<string, Upstream>>) {
    this.#upstreams = upstreams;
  }

  async exchange(
    server: string,
    query: Uint8Array,
    transport: string,
    timeoutMs: number,
  ): Promise<Uint8Array> {
    const { id, questions } = decodeMessage(query);
    const question = questions[0];
    if (question === undefined) throw new Error('no question');
    const text = presentName(question.name.wire);
    this.queries.push(`${server} ${transport} ${timeoutMs} ${text} ${question.type}`);
    const upstream = this.#upstreams[server];
    if (upstream === undefined || upstream === 'dead') throw new Error('i/o timeout');
    const records = typeof upstream === 'number' ? [] : upstream(text, question.type);
    const writer = new MessageWriter();
    const bytes = Uint8Array.from([...question.name.wire, 0, question.type, 0, 1]);
    writer.begin(
      id,
      0x8180 | (typeof upstream === 'number' ? upstream : 0),
      { bytes, name: question.name },
      true,
    );
    writer.setCounts(records.length, 0, 0);
    for (const record of records) writer.record(record);
    return writer.finish();
  }
}

const name = (text: string): Name => {
  const parsed = nameFromText(text);
  if (parsed === undefined) throw new Error(text);
  return parsed;
};
const ip = (last: number) => Uint8Array.of(192, 0, 2, last);

function resolverWith(recursor: Recursor, recursors: string[], config: Partial<DnsConfig> = {}): DnsResolver {
  const catalog = new FakeCatalog()
    .addNode({ name: 'n1', address: '10.0.0.1' })
    .addNode({ name: 'h', address: 'www.example.com' })
    .addInstance({ node: 'n1', service: 'ext', port: 443, address: 'www.example.com' });
  return createResolver({ ...DEFAULT_DNS_CONFIG, recursors, recursorTimeoutMs: 1500, ...config }, catalog, {
    env: simulatedEnv(3),
    log: silentLogger,
    recursor,
  });
}

describe('names outside the served zones', () => {
  const good: Upstream = () => [addressRecord(undefined, 60, ip(1))];

  it("are forwarded unchanged over the client's transport", async () => {
    const recursor = new FakeRecursor({ '192.0.2.53': good });
    const resolver = resolverWith(recursor, ['192.0.2.53']);
    const udp = await sendQuery(resolver, 'example.com', 'A');
    expect(udp.answers).toEqual(['example.com. 60 A 192.0.2.1']);
    expect(udp.flags).toBe('RD RA');
    expect(udp.message.id).toBe(0x1234);
    await sendQuery(resolver, 'example.com', 'A', { transport: 'tcp' });
    await sendQuery(resolver, '9.9.9.9.in-addr.arpa', 'PTR', { transport: 'https' });
    expect(recursor.queries).toEqual([
      '192.0.2.53 udp 1500 example.com. 1',
      '192.0.2.53 tcp 1500 example.com. 1',
      '192.0.2.53 tcp 1500 9.9.9.9.in-addr.arpa. 12',
    ]);
  });

  it('fail over to the next upstream, and finally return SERVFAIL with RA set', async () => {
    const recursor = new FakeRecursor({ a: 'dead', b: 2, c: 5, d: 3 });
    const absent = await sendQuery(resolverWith(recursor, ['a', 'b', 'c', 'd']), 'example.com', 'A');
    expect([absent.rcode, recursor.queries.length]).toEqual(['NXDOMAIN', 4]);
    const failed = await sendQuery(resolverWith(recursor, ['a', 'b', 'c']), 'example.com', 'A', {
      udpSize: 1232,
    });
    expect([failed.rcode, failed.flags, failed.message.edns?.udpSize]).toEqual(['SERVFAIL', 'RD RA', 1232]);
  });

  it('are refused if no recursors are configured', async () => {
    const recursor = new FakeRecursor({ a: good });
    expect((await sendQuery(resolverWith(recursor, []), 'example.com', 'A')).flags).toBe('RD');
    expect(recursor.queries).toEqual([]);
  });

  it('start at varying upstreams with the random strategy', async () => {
    const recursor = new FakeRecursor({ a: good, b: good, c: good });
    const resolver = resolverWith(recursor, ['a', 'b', 'c'], { recursorStrategy: 'random' });
    for (let i = 0; i < 30; i++) await sendQuery(resolver, 'example.com', 'A');
    expect(new Set(recursor.queries.map((line) => line[0]))).toEqual(new Set(['a', 'b', 'c']));
  });

  it('enabling recursion changes only the RA flag of authoritative answers', async () => {
    const resolver = resolverWith(new FakeRecursor({ a: good }), ['a']);
    expect((await sendQuery(resolver, 'n1.node.consul', 'A')).flags).toBe('AA RD RA');
    expect((await sendQuery(resolver, '1.0.0.10.in-addr.arpa', 'PTR')).flags).toBe('AA RD RA');
    expect((await sendQuery(resolver, 'nope.service.consul', 'A')).rcode).toBe('NXDOMAIN');
  });
});

describe('CNAME targets', () => {
  const chained: Upstream = (question) => [
    cnameRecord(undefined, 300, name('edge.example.net')),
    ...[1, 2, 3, 4, 5, 6].map((last) => addressRecord(name('edge.example.net'), 60, ip(last))),
    txtRecord(name('edge.example.net'), 60, question),
  ];

  it("are resolved over UDP with failover, and limited to the service's TTL, record types and count", async () => {
    const recursor = new FakeRecursor({ dead: 'dead', unwilling: 5, up: chained });
    const resolver = resolverWith(recursor, ['dead', 'unwilling', 'up'], { serviceTtlMs: { ext: 9000 } });
    const plain = await sendQuery(resolver, 'ext.service.consul', 'A', { transport: 'tcp' });
    expect(plain.answers).toEqual([
      'ext.service.consul. 9 CNAME www.example.com.',
      'www.example.com. 9 CNAME edge.example.net.',
      ...[1, 2, 3, 4].map((last) => `edge.example.net. 9 A 192.0.2.${last}`),
    ]);
    expect(recursor.queries).toEqual(
      ['dead', 'unwilling', 'up'].map((server) => `${server} udp 1500 www.example.com. 1`),
    );
    const edns = await sendQuery(resolver, 'ext.service.consul', 'A', { udpSize: 4096 });
    expect(edns.answers.length).toBe(8);
    const capped = await sendQuery(resolver, 'ext.service.consul', 'A');
    expect(capped.answers.length).toBe(3);
    const srv = await sendQuery(resolver, 'ext.service.consul', 'SRV');
    expect(srv.answers).toEqual(['ext.service.consul. 9 SRV 1 1 443 www.example.com.']);
    expect(srv.additional.length).toBe(5);
  });

  it('resolve to IPv6 for AAAA, and for SRV if there is no IPv4 address', async () => {
    const v6 = Uint8Array.of(0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1);
    const recursor = new FakeRecursor({
      up: (_, type) => (type === 28 ? [addressRecord(undefined, 60, v6)] : []),
    });
    const resolver = resolverWith(recursor, ['up']);
    const asked = await sendQuery(resolver, 'ext.service.consul', 'AAAA');
    expect(asked.answers[1]).toBe('www.example.com. 0 AAAA 2001:db8::1');
    const srv = await sendQuery(resolver, 'ext.service.consul', 'SRV');
    expect(srv.additional).toEqual(['www.example.com. 0 AAAA 2001:db8::1']);
  });

  it('are used unchanged for nodes', async () => {
    const resolver = resolverWith(new FakeRecursor({ up: chained }), ['up'], { nodeTtlMs: 30_000 });
    const { answers } = await sendQuery(resolver, 'h.node.consul', 'A', { udpSize: 4096 });
    expect(answers[0]).toBe('h.node.consul. 30 CNAME www.example.com.');
    expect(answers[1]).toBe('www.example.com. 300 CNAME edge.example.net.');
    expect(answers.length).toBe(9);
  });

  it('yield only the CNAME if they cannot be resolved', async () => {
    const resolver = resolverWith(new FakeRecursor({ up: 'dead' }), ['up']);
    expect((await sendQuery(resolver, 'ext.service.consul', 'A')).answers).toEqual([
      'ext.service.consul. 0 CNAME www.example.com.',
    ]);
  });

  it('are looked up for a bounded number of instances', async () => {
    const recursor = new FakeRecursor({ up: chained });
    const catalog = new FakeCatalog().addNode({ name: 'n', address: '10.0.0.1' });
    for (let i = 0; i < 100; i++)
      catalog.addInstance({ node: 'n', service: 'many', id: `${i}`, address: `h${i}.example.com`, port: i });
    const resolver = createResolver({ ...DEFAULT_DNS_CONFIG, recursors: ['up'] }, catalog, {
      env: simulatedEnv(3),
      log: silentLogger,
      recursor,
    });
    const { answers } = await sendQuery(resolver, 'many.service.consul', 'SRV', { transport: 'tcp' });
    expect([answers.length, recursor.queries.length]).toEqual([100, 32]);
  });
});

it('survives a recursor that answers garbage', async () => {
  const garbage: Recursor = { exchange: async () => Uint8Array.of(1, 2, 3) };
  const resolver = resolverWith(garbage, ['a', 'b']);
  expect((await sendQuery(resolver, 'example.com', 'A')).rcode).toBe('SERVFAIL');
  expect((await sendQuery(resolver, 'ext.service.consul', 'A')).answers.length).toBe(1);
  expect(buildQuery('example.com', 'A').length).toBe(29);
});
