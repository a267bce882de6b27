/** Random changes of every kind to a small set of objects, so that each read is often affected. */

import { generateKeyPairSync } from 'node:crypto';
import { jsonOf, textOf } from '../../../gateway/http/message.ts';
import { type Random, randomInt, randomUuid } from '../../../shared/env.ts';
import { pick } from '../reachability/faults.ts';
import type { HttpRequestText } from '../world/gateways.ts';
import { buffered, type Deployment, GATEWAY, uncachedReads } from './deployment.ts';

export const NODES = ['n1', 'n2'];
export const SERVICES = ['web', 'db'];
export const TAGS = ['a', 'b'];
export const QUERIES = ['find-web', 'find-db'];
export const KEYS = ['app/a', 'app/b', 'app/large'];
export const FLOATING_SERVICE = 'floating';
export const READER = '00000000-0000-4000-8000-000000000900';
const READER_ACCESSOR = '00000000-0000-4000-8000-000000000901';

/** No two objects share an address, because the winner of a reverse lookup would be unspecified. */
export const nodeAddresses = (node: string): string[] => [1, 2].map((i) => `192.0.2.${node.at(-1)}${i}`);
export const serviceAddresses = (node: string, service: string): string[] =>
  [1, 2].map((i) => `198.51.${node.at(-1)}.${SERVICES.indexOf(service) + 1}${i}`);

/** Large enough to be compressed, shared among connections and confirmed by its digest. */
const LARGE_VALUE_BYTES = 4096;
const rule = (kind: string, prefix: string): string => `${kind}_prefix "${prefix}" { policy = "read" }`;
const RULES = [
  [rule('node', ''), rule('service', ''), rule('key', ''), rule('session', ''), rule('query', '')],
  [rule('node', ''), rule('service', 'w'), rule('key', 'app/a')],
  [rule('node', 'n1'), rule('service', ''), rule('key', ''), rule('session', 'n1')],
].map((rules) => rules.join('\n'));

type Write = (method: HttpRequestText['method'], path: string, body?: unknown) => Promise<string>;

export class Changes {
  /** The latest ID of each object whose ID the cluster assigns. */
  readonly ids = new Map([['accessor', READER_ACCESSOR]]);
  readonly #deployment: Deployment;
  readonly #random: Random;
  readonly #trace: (line: string) => void;

  constructor(deployment: Deployment, random: Random, trace: (line: string) => void) {
    this.#deployment = deployment;
    this.#random = random;
    this.#trace = trace;
  }

  /** Creates at least one object of every kind. */
  async populate(): Promise<void> {
    const write = this.#write;
    await write('PUT', 'kv-versioning/app/', {});
    for (const node of NODES) for (const service of SERVICES) await this.#register(node, service);
    for (const key of KEYS) await this.#setKey(key);
    for (const name of QUERIES) await this.#setQuery(name);
    await this.#setCoordinate('n1');
    await this.#setDefaults();
    await this.#setGateway();
    await this.#createSession();
    this.ids.set('policy', await write('PUT', 'acl/policy', { Name: 'reader', Rules: RULES[0] }));
    this.ids.set('role', await write('PUT', 'acl/role', { Name: 'reader', Policies: [{ Name: 'reader' }] }));
    await this.#createReader();
    const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const Config = {
      JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })],
      JWTSupportedAlgs: ['ES256'],
    };
    await write('PUT', 'acl/auth-method', { Name: 'reader', Type: 'jwt', Config });
    this.ids.set('rule', await write('PUT', 'acl/binding-rule', this.#bindingRule()));
    this.ids.set('intention', await write('POST', 'connect/intentions', this.#intention()));
    const Check = { TTL: '1h', Status: 'passing' };
    await this.#send(GATEWAY, 'PUT', 'agent/service/register', { Name: FLOATING_SERVICE, Check });
  }

  /** Makes one random change to anything but permissions. */
  async changeState(): Promise<void> {
    const [node, service, key] = [this.#pick(NODES), this.#pick(SERVICES), this.#pick(KEYS)];
    const write = this.#write;
    await this.#pick<() => Promise<unknown>>([
      () => this.#register(node, service),
      () => this.#register(node, service),
      () => this.#register(node, service),
      () => this.#setHealth(node, service),
      () => this.#setHealth(node, service),
      () => this.#setHealth(node, undefined),
      () => write('PUT', 'catalog/deregister', { Node: node, ServiceID: this.#pick([service, service, '']) }),
      () => this.#setKey(key),
      () => this.#setKey(key),
      () => write('DELETE', `kv/${this.#pick([key, key, 'app/?recurse'])}`),
      () => this.#setCoordinate(node),
      () => this.#createSession(),
      () => write('PUT', `session/destroy/${this.ids.get('session')}`),
      () => this.#setQuery(this.#pick(QUERIES)),
      () => this.#deleteQuery(this.#pick(QUERIES)),
      () => this.#pick([this.#setDefaults, this.#setGateway]).call(this),
      () => write('DELETE', `config/${this.#pick(['service-defaults/web', 'ingress-gateway/edge'])}`),
      () => write('PUT', `connect/intentions/${this.ids.get('intention')}`, this.#intention()),
      () => write('PUT', `acl/binding-rule/${this.ids.get('rule')}`, this.#bindingRule()),
    ])();
  }

  /** Changes what the token `READER` may read. */
  async changePermissions(): Promise<void> {
    const { status } = await this.#read(`acl/token/${READER_ACCESSOR}`);
    if (status !== 200) return this.#createReader();
    const Policies = this.#pick([[], [{ Name: 'reader' }], [{ Name: 'reader' }]]);
    const write = this.#write;
    const editPolicy = () =>
      write('PUT', `acl/policy/${this.ids.get('policy')}`, { Name: 'reader', Rules: this.#pick(RULES) });
    await this.#pick([
      editPolicy,
      editPolicy,
      () => write('PUT', `acl/role/${this.ids.get('role')}`, { Name: 'reader', Policies }),
      () => write('DELETE', `acl/token/${READER_ACCESSOR}`),
    ])();
  }

  async #createReader(): Promise<void> {
    const token = { AccessorID: READER_ACCESSOR, SecretID: READER, Roles: [{ Name: 'reader' }] };
    await this.#write('PUT', 'acl/token', token);
  }

  async #register(node: string, service: string): Promise<void> {
    await this.#write('PUT', 'catalog/register', {
      Node: node,
      Address: this.#pick(nodeAddresses(node)),
      NodeMeta: { rack: this.#pick(['1', '2']) },
      Service: {
        Service: service,
        Address: this.#pick(['', ...serviceAddresses(node, service)]),
        Port: 1000 + randomInt(this.#random, 1000),
        Tags: TAGS.filter(() => this.#random.next() < 0.7),
        Connect: { Native: this.#random.next() < 0.7 },
      },
      Check: { CheckID: service, Name: service, ServiceID: service, Status: 'passing' },
    });
  }

  /** @param service undefined changes a check of the node */
  async #setHealth(node: string, service: string | undefined): Promise<void> {
    if (!(await this.#finds(`catalog/node/${node}`, service ?? node)))
      return this.#register(node, service ?? 'web');
    const Status = this.#pick(
      service ? ['passing', 'warning', 'critical', 'critical'] : ['passing', 'passing', 'critical'],
    );
    const Check = { CheckID: service ?? 'disk', Name: service ?? 'disk', ServiceID: service, Status };
    await this.#write('PUT', 'catalog/register', { Node: node, SkipNodeUpdate: true, Check });
  }

  async #setCoordinate(Node: string): Promise<void> {
    const Coord = { Vec: Array(8).fill(this.#random.next()), Error: 1, Adjustment: 0, Height: 0 };
    await this.#write('PUT', 'coordinate/update', { Node, Coord });
  }

  async #setKey(key: string): Promise<void> {
    const value = randomUuid(this.#random);
    await this.#write('PUT', `kv/${key}`, key.endsWith('large') ? value.padEnd(LARGE_VALUE_BYTES) : value);
  }

  async #createSession(): Promise<void> {
    // The node of a killed server leaves the catalog.
    const Node = this.#deployment.exits().includes('server1') ? 'server1' : 'server2';
    const id = await this.#write('PUT', 'session/create', { Node, LockDelay: '0s' });
    this.ids.set('session', id);
    await this.#write('PUT', `kv/app/a?acquire=${id}`, 'locked');
  }

  async #setQuery(Name: string): Promise<void> {
    const Service = this.#pick([Name.slice('find-'.length), this.#pick(SERVICES)]);
    const body = {
      Name,
      Service: { Service, OnlyPassing: this.#pick([true, false]), Tags: this.#pick([[], [], ['a']]) },
    };
    const id = await this.#queryId(Name);
    if (id === undefined) this.ids.set(Name, await this.#write('POST', 'query', body));
    else await this.#write('PUT', `query/${id}`, body);
  }

  async #deleteQuery(name: string): Promise<void> {
    const id = await this.#queryId(name);
    await (id === undefined ? this.#setQuery(name) : this.#write('DELETE', `query/${id}`));
  }

  async #queryId(name: string): Promise<string | undefined> {
    const queries = jsonOf(await this.#read('query')) as { ID: string; Name: string }[];
    return queries.find(({ Name }) => Name === name)?.ID;
  }

  async #setDefaults(): Promise<void> {
    await this.#write('PUT', 'config', {
      Kind: 'service-defaults',
      Name: 'web',
      Meta: { id: randomUuid(this.#random) },
    });
  }

  async #setGateway(): Promise<void> {
    const Listeners = [{ Port: 8080, Protocol: 'tcp', Services: [{ Name: this.#pick(SERVICES) }] }];
    await this.#write('PUT', 'config', { Kind: 'ingress-gateway', Name: 'edge', Listeners });
    const Service = { Kind: 'ingress-gateway', Service: 'edge', Port: 8080 };
    await this.#write('PUT', 'catalog/register', { Node: 'border', Address: '192.0.2.99', Service });
  }

  #intention(): object {
    return { SourceName: 'web', DestinationName: 'db', Action: this.#pick(['allow', 'deny']) };
  }

  #bindingRule(): object {
    return { AuthMethod: 'reader', BindType: 'service', BindName: this.#pick(SERVICES) };
  }

  async #finds(path: string, name: string): Promise<boolean> {
    return textOf(await this.#read(path)).includes(`"${name}"`);
  }

  /** Past the caches, so that a fault in one is reported as a wrong answer and does not derail the changes. */
  #read(path: string) {
    return uncachedReads(this.#deployment, this.#deployment.managementToken)(`/v1/${path}`);
  }

  #pick<T>(items: readonly T[]): T {
    return pick(this.#random, items);
  }

  readonly #write: Write = (method, path, body) => this.#send(undefined, method, path, body);

  /**
   * @param via undefined is the leader
   * @returns the ID in the response, if any
   * @throws Error unless the status is 200
   */
  async #send(via: string | undefined, ...[method, path, body]: Parameters<Write>): Promise<string> {
    const deployment = this.#deployment;
    const headers = ['X-Consul-Token', deployment.managementToken];
    const request = { method, target: `/v1/${path}`, headers, body: JSON.stringify(body) };
    const response = await buffered(deployment.send(via ?? (await deployment.leader()), request));
    this.#trace(`${method} ${path} ${JSON.stringify(body)?.slice(0, 300) ?? ''}`);
    if (response.status !== 200) throw new Error(`${method} ${path}: ${response.status} ${textOf(response)}`);
    return (jsonOf(response) as { ID?: string } | undefined)?.ID ?? '';
  }
}
