/** Costly requests that no schema describes: products of a request and the stored state, DNS, and several at once. */

import { connect } from 'node:net';
import type { Member } from '../../../launch/member.ts';
import { buildQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import { jwtOf, LOGIN_METHOD, NARROW_RULE } from './examples.ts';
import { FILLED, OWN } from './samples.ts';
import { type Request, type Target, TOKENS } from './target.ts';

type Scenario = (target: Target) => Promise<void>;

const AT_ONCE = 6;
const MAX_OPERATIONS = 128;

const times = <T>(count: number, item: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => item(i));
const put = (path: string, body: unknown): Request => ({
  method: 'PUT',
  target: `/v1/${path}`,
  body: JSON.stringify(body),
});
const get = (path: string): Request => ({ method: 'GET', target: `/v1/${path}` });
const kv = (Verb: string, Key: string) => ({ KV: { Verb, Key } });
const filtered = (filter: string) => get(`catalog/nodes?${new URLSearchParams({ filter })}`);
const optionalLetters = `^${times(490, (i) => `${String.fromCodePoint(256 + 2 * i)}?`).join('')}$`;
const trees = (count: number, key: string) => times(count, () => kv('get-tree', FILLED.tree + key));

/** The costliest requests that need no token. @param variant keeps identical requests from being coalesced */
export function anonymousRequests(variant: number): Request[] {
  const unique = kv('check-not-exists', `${OWN}/none/${variant}`);
  const other = kv('get-or-empty', `${variant}`);
  return [
    put('txn', [other, ...trees(MAX_OPERATIONS - 1, '')]),
    put('txn', [unique, kv('set', `${OWN}/written`), ...trees(MAX_OPERATIONS - 2, 'small/')]),
    put('txn', [other, ...times(MAX_OPERATIONS - 1, (i) => kv('get', `${FILLED.tree}large/${i % 50}`))]),
    filtered(times(10, () => `Node matches \`${optionalLetters}\``).join(' or ')),
    filtered(times(39, (i) => `Node matches \`^\\pL{${990 - variant - i}}$\``).join(' or ')),
    put('agent/service/register', {
      Name: OWN,
      Tags: times(3000, (i) => `${i}`.padEnd(600)),
      Checks: times(3000, () => ({ TTL: '1h' })),
    }),
    get(`kv/?recurse&${variant}`),
  ];
}

/** Sends several of each request at once, with each token. */
async function severalAtOnce(
  target: Target,
  requestsOf: (variant: number) => readonly Request[],
): Promise<void> {
  const variants = times(AT_ONCE, requestsOf);
  const { entrances } = target;
  for (const token of Object.values(TOKENS))
    for (const at of variants[0]?.keys() ?? [])
      await Promise.all(
        variants.map((requests, i) =>
          target.send(entrances[i % entrances.length] as Member, token, requests[at] as Request),
        ),
      );
}

/** Sends the requests in order at the gateway. They may be refused. */
async function inOrder(target: Target, requests: readonly Request[]): Promise<void> {
  for (const request of requests) await target.send(target.cluster.firstGateway, TOKENS.management, request);
}

/** @throws Error if a request is refused, since the scenario would then test nothing */
async function setUp(target: Target, requests: readonly Request[]): Promise<void> {
  for (const request of requests) {
    const { status, text } = await target.send(target.server, TOKENS.management, request);
    if (status !== 200) throw new Error(`${request.target.slice(0, 100)}: ${status} ${text}`);
  }
}

function queryOverTcp(port: number, query: Uint8Array): Promise<unknown> {
  const socket = connect(port, '127.0.0.1');
  socket.write(Buffer.concat([Buffer.of(query.length >> 8, query.length), query]));
  return new Promise((resolve) =>
    socket.once('data', resolve).on('error', resolve).on('close', resolve),
  ).finally(() => socket.destroy());
}

/** Asks for every kind of name, at each agent and at the gateway. */
async function askDns(target: Target, service: string, node: string): Promise<void> {
  const names = [
    `${service}.service.consul`,
    `${'a.'.repeat(100)}${service}.service.consul`,
    `_${service}._a.service.consul`,
    `${service}.query.consul`,
    `${node}.node.consul`,
    '1.0.2.10.in-addr.arpa',
  ];
  for (const name of names)
    for (const type of ['ANY', 'SRV', 'PTR']) {
      const body = new Uint8Array(buildQuery(`${name}.`, type, { udpSize: 65_535 }));
      const overHttp = { method: 'GET', target: `/dns-query?dns=${Buffer.from(body).toString('base64url')}` };
      await Promise.all([
        ...target.cluster.agents.map(({ ports }) => queryOverTcp(ports.dns, body)),
        ...Object.values(TOKENS).map((token) => target.send(target.cluster.firstGateway, token, overHttp)),
      ]);
    }
}

const LARGE_TEXT = 'a'.repeat(1_900_000);
/** The most that a body's 10,000 values allow. */
const MAX_CHECKS = 1900;
const post = (path: string, body: object): Request => ({ ...put(path, body), method: 'POST' });
const variable = (name: string) => `\${${name}}`;
const anyOf = (count: number, item: (i: number) => string) => times(count, item).join(' or ');
const SLOW_PATTERN = '(a?){500}a{400}\\b';

/** The last one destroys the filled state. */
export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  'the costliest requests that need no token': (target) => severalAtOnce(target, anonymousRequests),

  'transactions just below the limit on results': (target) =>
    severalAtOnce(target, (variant) => [
      put('txn', [kv('get-or-empty', `${variant}`), ...trees(1, 'small/')]),
      put('txn', [kv('set', `${OWN}/${variant}`), ...trees(1, 'small/')]),
      put(
        'txn',
        times(32, (i) => kv('get', `${FILLED.tree}large/${i + variant}`)),
      ),
    ]),

  'the most that one request to a gateway or a batch may name': (target) =>
    severalAtOnce(target, (variant) => {
      const each = (name: string, value: (i: number) => string) =>
        times(100, (i) => `${name}=${value(i)}`).join('&');
      const tree = (i: number) => `${FILLED.tree}small/${i + variant}`;
      return [
        get(`internal/proconsul/batch?recurse&${each('path', () => `/v1/kv/${FILLED.tree}`)}&${variant}`),
        get(
          `internal/proconsul/batch?${each('path', () => `/v1/health/service/${FILLED.service}`)}&${variant}`,
        ),
        { ...get(`watch?${each('kv', tree)}`), isEndless: true },
      ];
    }),

  async 'a long query that discovery repeats for each of many services'(target) {
    const pairs = times(1500, (i) => `service=s${i}&node-meta=k${i}:v`).join('&');
    await target.send(target.cluster.firstGateway, TOKENS.anonymous, get(`prometheus/sd?${pairs}`));
  },

  async 'DNS queries'(target) {
    await setUp(target, [
      post('query', { Name: FILLED.service, Service: { Service: FILLED.service, Near: '_ip' } }),
    ]);
    await askDns(target, FILLED.service, FILLED.node);
  },

  async 'a template that repeats a long name'(target) {
    const [Name, full] = [`${OWN}-template`, variable('name.full')];
    const Service = { Service: full.repeat(50_000), Tags: times(9000, () => full) };
    await setUp(target, [post('query', { Name, Template: { Type: 'name_prefix_match' }, Service })]);
    await inOrder(
      target,
      ['execute', 'explain'].map((verb) => get(`query/${Name}${'a'.repeat(60_000)}/${verb}`)),
    );
  },

  async 'a login with large claims and long binding rules'(target) {
    const BearerToken = jwtOf({ sub: 'a'.repeat(1_000_000), groups: times(50_000, String) });
    const rules = [
      { BindName: variable('value.sub').repeat(64) },
      { Selector: anyOf(1500, (i) => `a${i} in list.groups`) },
      // Slow to match, but far from the deadline for compiling, which depends on the machine.
      { Selector: anyOf(20, (i) => `value.sub matches \`(a?){30}a{30}\\b${i}\``) },
    ];
    for (const [i, rule] of rules.entries()) {
      const AuthMethod = `${OWN}-${i}`;
      await setUp(target, [
        put('acl/auth-method', { ...LOGIN_METHOD, Name: AuthMethod }),
        put('acl/binding-rule', { ...NARROW_RULE, AuthMethod, ...rule }),
      ]);
      await target.send(target.server, TOKENS.anonymous, post('acl/login', { AuthMethod, BearerToken }));
    }
  },

  async 'patterns over long texts'(target) {
    const Name = `${OWN}-text`;
    const texts = [LARGE_TEXT, ...times(8, () => 'a'.repeat(4000))];
    await setUp(
      target,
      texts.map((tag, i) =>
        put('agent/service/register', { ID: `${Name}${i}`, Name, Tags: [tag], Address: i === 0 ? '' : tag }),
      ),
    );
    const slow = (field: string) => new URLSearchParams({ filter: `${field} matches \`${SLOW_PATTERN}x\`` });
    await inOrder(target, [
      get(`agent/services?${slow('Address')}`),
      get(`catalog/services?${slow('ServiceAddress')}`),
      get(`catalog/node/${target.server.name}?${slow('Address')}`),
      put(`event/fire/${OWN}?${new URLSearchParams({ service: OWN, tag: `${SLOW_PATTERN}x` })}`, ''),
    ]);
    await setUp(
      target,
      texts.map((_, i) => put(`agent/service/deregister/${Name}${i}`, '')),
    );
  },

  async 'many tags in a query, and in each instance'(target) {
    const [Node, Tags] = [`${OWN}-tagged`, times(9000, (i) => `t${i}`)];
    const instance = (i: number) => ({ ID: `i${i}`, Service: OWN, Tags });
    await setUp(
      target,
      times(40, (i) => put('catalog/register', { Node, Address: '10.1.0.1', Service: instance(i) })),
    );
    const query = Tags.slice(-5000)
      .map((tag) => `tag=${tag}`)
      .join('&');
    await inOrder(
      target,
      [`health/service/${OWN}`, `catalog/service/${OWN}`, 'prometheus/sd'].map((path) =>
        get(`${path}?${query}`),
      ),
    );
    await setUp(target, [put('catalog/deregister', { Node })]);
  },

  async 'lists of large instances, whose text is six times larger in JSON'(target) {
    const ids = times(8, (i) => `${OWN}-escaped${i}`);
    const Tags = [LARGE_TEXT.replaceAll('a', '<')];
    await setUp(
      target,
      ids.map((ID) => put('agent/service/register', { ID, Name: OWN, Tags })),
    );
    const paths = [
      'agent/services',
      `health/service/${OWN}`,
      `catalog/node/${target.server.name}`,
      'internal/ui/nodes',
    ];
    for (const path of paths) await target.send(target.server, TOKENS.management, get(path));
    await setUp(
      target,
      ids.map((id) => put(`agent/service/deregister/${id}`, '')),
    );
  },

  async 'a large node that every instance of a service repeats'(target) {
    const Node = `${OWN}-large`;
    const instance = (i: number) => ({
      Service: { Verb: 'set', Node, Service: { ID: `i${i}`, Service: OWN } },
    });
    await setUp(target, [
      put('catalog/register', { Node, Address: '10.1.0.1', TaggedAddresses: { other: LARGE_TEXT } }),
      ...times(3, (batch) =>
        put(
          'txn',
          times(MAX_OPERATIONS, (i) => instance(batch * MAX_OPERATIONS + i)),
        ),
      ),
      post('query', { Name: OWN, Service: { Service: OWN } }),
    ]);
    const paths = [
      `health/service/${OWN}`,
      `health/service/${OWN}?cached`,
      `query/${OWN}/execute`,
      `prometheus/sd?service=${OWN}`,
    ];
    for (const via of target.entrances)
      for (const path of paths) await target.send(via, TOKENS.management, get(path));
    await Promise.all(
      target.cluster.agents.map(({ ports }) =>
        queryOverTcp(ports.dns, buildQuery(`${OWN}.service.consul.`, 'SRV')),
      ),
    );
    await setUp(target, [put('catalog/deregister', { Node })]);
  },

  'a long name of a node that every check repeats': (target) =>
    inOrder(target, [
      put('catalog/register', {
        Node: LARGE_TEXT,
        Address: '10.1.0.1',
        Checks: times(MAX_CHECKS, (i) => ({ CheckID: `c${i}` })),
      }),
    ]),

  async 'many changes of a node with many instances'(target) {
    const { node: Node } = FILLED;
    const check = (i: number, Status: string) => ({ CheckID: `c${i}`, Status });
    await setUp(target, [
      put(
        'txn',
        times(MAX_OPERATIONS, (i) => ({ Node: { Verb: 'set', Node: { Node, Address: `10.3.0.${i}` } } })),
      ),
      put(
        'txn',
        times(MAX_OPERATIONS, (i) => ({ Check: { Verb: 'set', Check: { Node, ...check(i, 'warning') } } })),
      ),
      put('catalog/register', {
        Node,
        SkipNodeUpdate: true,
        Checks: times(MAX_CHECKS, (i) => check(i, 'passing')),
      }),
    ]);
    const paths = [
      'ui/services',
      `ui/node/${Node}`,
      'ui/outages',
      'ui/unknown-health',
      'proconsul/definitions',
    ];
    await inOrder(target, [
      ...paths.map((path) => get(`internal/${path}`)),
      get('prometheus/health?service=s1'),
    ]);
  },

  async 'removing the largest objects'(target) {
    await setUp(target, [
      put(
        'txn',
        times(MAX_OPERATIONS, () => kv('delete-tree', `${FILLED.tree}medium/`)),
      ),
      put('catalog/deregister', { Node: FILLED.node }),
      { method: 'DELETE', target: `/v1/kv/${FILLED.tree}?recurse` },
    ]);
    await severalAtOnce(target, (variant) => [get(`undo?since=${variant + 1}h`)]);
  },
};
