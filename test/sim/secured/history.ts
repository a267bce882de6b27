/** Generates histories of a secured cluster, runs them, and compares the cluster with the model after every step. */

import * as fc from 'fast-check';
import type { HealthEntry, Node } from '../../../shared/model/catalog.ts';
import { type Call, CLIENTS, MANAGEMENT, NODES, SERVERS, SecuredCluster } from './cluster.ts';
import { KeyModel, type KeyStep, keyStep } from './keys.ts';
import {
  type Actor,
  addressOf,
  apply,
  expectedAddresses,
  expectedCatalog,
  FLOATING_IDS,
  IDS,
  type Instance,
  type Model,
  type Operation,
  OWNER_NODES,
} from './model.ts';
import {
  createTeams,
  createToken,
  deleteToken,
  editPolicy,
  REVOCATION_MS,
  type Team,
  type Token,
} from './teams.ts';

const oneOf = fc.constantFrom;
const team = oneOf<Team[]>('a', 'b');

/** `owner` and `rival` are relative to the instance, so that most calls get past the first permission check. */
const request = (ids: readonly string[]) =>
  fc.record({
    verb: oneOf(
      'register',
      'register',
      'register',
      'pass',
      'fail',
      'fail',
      'drain',
      'undrain',
      'deregister',
      'deregister-check',
    ),
    id: oneOf(...ids),
    role: oneOf('owner', 'owner', 'owner', 'rival', 'rival', 'management', 'management', 'deleted'),
    team,
    via: oneOf('gateway', 'gateway', 'gateway', ...CLIENTS),
  });

const step = fc.oneof(
  { weight: 30, arbitrary: fc.record({ kind: oneOf('call'), request: request(IDS) }) },
  { weight: 3, arbitrary: fc.record({ kind: oneOf('rotate-token'), team }) },
  fc.record({ kind: oneOf('edit-policy'), team, mayWrite: fc.boolean() }),
  fc.record({ kind: oneOf('session'), team, destroyer: team, rotates: fc.boolean() }),
  fc.record({ kind: oneOf('race', 'abandon'), team }),
  { weight: 2, arbitrary: fc.record({ kind: oneOf('change-leader', 'save') }) },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: oneOf('restore'),
      loses: oneOf('nothing', 'nothing', 'servers', 'everything'),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: oneOf('replace'),
      node: oneOf(...CLIENTS, ...NODES),
      downMs: oneOf(0, 6000),
      meanwhile: fc.option(request(FLOATING_IDS)),
    }),
  },
);

type ValueOf<A> = A extends fc.Arbitrary<infer T> ? T : never;
type Step = ValueOf<typeof step>;
type Request = ValueOf<ReturnType<typeof request>>;

/** @throws Error with the failing history; its `cause` names the difference from the model */
export function checkHistories(
  parameters: fc.Parameters<[Step[], KeyStep[]]>,
  log?: (line: string) => void,
): Promise<void> {
  const list = <T>(item: fc.Arbitrary<T>, minLength = 0) =>
    fc.noBias(fc.array(item, { minLength, maxLength: 80, size: 'max' }));
  const property = fc.property(list(step), list(keyStep, 40), (steps, keySteps) =>
    SecuredCluster.run(async (cluster) => {
      const history = new History(cluster, await createTeams(cluster));
      await history.start();
      for (const [i, each] of steps.entries()) {
        log?.(JSON.stringify([each, keySteps[i]]));
        await history.run(each);
        if (keySteps[i] !== undefined) await history.useKey(keySteps[i]);
      }
    }, log),
  );
  return fc.assert(property, parameters);
}

const FLOATING = ['X-Proconsul-Floating', '1'];
const PATHS: Readonly<Record<Operation['verb'], string>> = {
  register: 'service/register',
  pass: 'check/pass/service:ID',
  fail: 'check/fail/service:ID',
  drain: 'service/maintenance/ID?enable=true',
  undrain: 'service/maintenance/ID?enable=false',
  deregister: 'service/deregister/ID',
  'deregister-check': 'check/deregister/service:ID',
};

/** The part of a history that a restore rolls back. */
interface State extends Model {
  readonly tokens: Record<Team, Token>;
  deletedSecret: string;
}

class History {
  readonly #cluster: SecuredCluster;
  readonly #keys: KeyModel;
  #state: State;
  #backup: { readonly archive: Uint8Array; readonly state: State } | undefined;
  /** By service ID: the node last seen in the catalog, and the secret last used to register. */
  readonly #nodes = new Map<string, string>();
  readonly #registeredWith = new Map<string, string>();

  constructor(cluster: SecuredCluster, tokens: Record<Team, Token>) {
    this.#cluster = cluster;
    this.#keys = new KeyModel(cluster);
    this.#state = { instances: new Map(), mayWrite: { a: true, b: true }, tokens, deletedSecret: 'unknown' };
  }

  async start(): Promise<void> {
    // The interval is too long for the script ever to run.
    const Address = '192.0.2.99';
    const body = {
      Name: 'job',
      Address,
      Check: { Args: ['true', Address], Interval: '1000000h', Status: 'passing' },
    };
    await this.#cluster.ok('PUT', 'agent/service/register', { via: 'client1', headers: FLOATING, body });
    for (const [i, id] of IDS.entries())
      await this.#call({
        verb: 'register',
        id,
        role: 'owner',
        team: i % 2 === 0 ? 'a' : 'b',
        via: 'gateway',
      });
    await this.run({ kind: 'save' });
  }

  async run(step: Step): Promise<void> {
    await this.#perform(step);
    await this.#cluster.sleep(300);
    await this.#cluster.eventually(() => this.#compare());
  }

  useKey(step: KeyStep): Promise<void> {
    const { a, b } = this.#state.tokens;
    return this.#keys.run(step, { a: a.SecretID, b: b.SecretID, management: MANAGEMENT });
  }

  async #perform(step: Step): Promise<void> {
    const cluster = this.#cluster;
    switch (step.kind) {
      case 'call':
        return this.#call(step.request);
      case 'rotate-token':
        return this.#rotate(step.team);
      case 'edit-policy':
        this.#state.mayWrite[step.team] = step.mayWrite;
        return editPolicy(cluster, step.team, step.mayWrite);
      case 'session':
        return this.#session(step);
      case 'race':
        return this.#race();
      case 'abandon':
        return this.#abandon(step.team);
      case 'change-leader':
        return cluster.changeLeader();
      case 'save':
        this.#backup = { archive: await cluster.save(), state: structuredClone(this.#state) };
        return;
      case 'restore':
        return this.#restore({ nothing: [], servers: SERVERS, everything: NODES }[step.loses]);
      case 'replace':
        this.#kill(step.node);
        if (step.meanwhile !== null) await this.#call({ ...step.meanwhile, via: 'gateway' });
        await cluster.sleep(step.downMs);
        await cluster.replace(step.node);
        return cluster.untilRouted();
      default:
        step satisfies never;
    }
  }

  async #call(request: Request): Promise<void> {
    const { id, role, verb } = request;
    const owner = this.#state.instances.get(id)?.team ?? request.team;
    const rival = owner === 'a' ? 'b' : 'a';
    const actor = role === 'owner' ? owner : role === 'rival' ? rival : role;
    const team = actor === 'a' || actor === 'b' ? actor : request.team;
    const route = this.#route(request);
    const expected = apply(this.#state, { verb, id, actor, team, isDirect: route.via !== 'gateway' });
    const definition = {
      ID: id,
      Name: `${team}-web`,
      Address: addressOf(id),
      Check: { TTL: '24h', Status: 'passing' },
    };
    const token = this.#secretOf(actor);
    const call = { ...route, token, body: verb === 'register' ? definition : undefined };
    const { status, text } = await this.#cluster.call('PUT', `agent/${PATHS[verb].replace('ID', id)}`, call);
    expectEqual(`status of ${verb} ${id} by ${role} via ${route.via} (${text})`, status, expected);
    if (verb === 'register' && status === 200) this.#registeredWith.set(id, token);
  }

  /** Any agent registers or deregisters a floating service; other direct calls go to the agent that has the service. */
  #route({ id, role, verb, via }: Request): Call {
    const ownerNode = OWNER_NODES[id];
    // The gateway makes a new floating service of an ID that the caller cannot see.
    const wouldFloat = verb === 'register' && (role === 'rival' || !this.#state.instances.has(id));
    if (ownerNode !== undefined) return { via: via === 'gateway' && !wouldFloat ? via : ownerNode };
    if (via === 'gateway') return { via };
    return verb === 'register' || verb === 'deregister'
      ? { via, headers: FLOATING }
      : { via: this.#nodes.get(id) ?? via };
  }

  #secretOf(actor: Actor): string {
    if (actor === 'management') return MANAGEMENT;
    return actor === 'deleted' ? this.#state.deletedSecret : this.#state.tokens[actor].SecretID;
  }

  async #rotate(team: Team): Promise<void> {
    const old = this.#state.tokens[team];
    this.#state.tokens[team] = await createToken(this.#cluster, team);
    this.#state.deletedSecret = old.SecretID;
    await deleteToken(this.#cluster, old);
  }

  async #session({ destroyer, rotates, team }: Extract<Step, { kind: 'session' }>): Promise<void> {
    const { ID } = await this.#cluster.ok<{ ID: string }>('PUT', 'session/create', {
      token: this.#secretOf(team),
    });
    if (rotates) await this.#rotate(team);
    const { status } = await this.#cluster.call('PUT', `session/destroy/${ID}`, {
      token: this.#secretOf(destroyer),
    });
    expectEqual('status of session destroy', status, destroyer === team ? 200 : 403);
  }

  /** Both teams register the same new ID at once. */
  async #race(): Promise<void> {
    const teams = (['a', 'b'] as const).filter((each) => this.#state.mayWrite[each]);
    const responses = await Promise.all(
      teams.map((each) =>
        this.#cluster.call('PUT', 'agent/service/register', {
          token: this.#secretOf(each),
          body: { ID: 'raced', Name: `${each}-raced` },
        }),
      ),
    );
    expectEqual(
      'statuses of a race',
      responses.map(({ status }) => status).sort(),
      [200, 403].slice(0, teams.length),
    );
    if (teams.length > 0) await this.#cluster.ok('PUT', 'agent/service/deregister/raced');
  }

  /** An application dies and its token is deleted. */
  async #abandon(team: Team): Promise<void> {
    if (!this.#state.mayWrite[team]) return;
    const body = {
      Name: `${team}-dead`,
      Check: { TTL: '5s', Status: 'passing', DeregisterCriticalServiceAfter: '1m' },
    };
    await this.#cluster.ok('PUT', 'agent/service/register', { token: this.#secretOf(team), body });
    await this.#rotate(team);
    await this.#cluster.sleep(60_000);
    await this.#cluster.eventually(async () =>
      expectEqual('abandoned instances', (await this.#health(body.Name)).length, 0),
    );
  }

  #kill(node: string): void {
    this.#cluster.kill(node);
    for (const [id, ownerNode] of Object.entries(OWNER_NODES))
      if (ownerNode === node) this.#state.instances.delete(id);
  }

  async #restore(lost: readonly string[]): Promise<void> {
    if (this.#backup === undefined) throw new Error('no backup');
    const cluster = this.#cluster;
    for (const node of lost) this.#kill(node);
    if (lost.length > 0) this.#keys.forget();
    await cluster.replace(...lost);
    await cluster.restore(this.#backup.archive);
    // Agents remain the authority on their own services.
    const restored = structuredClone(this.#backup.state);
    const instances = new Map([
      ...[...restored.instances].filter(([id]) => !(id in OWNER_NODES)),
      ...[...this.#state.instances].filter(([id]) => id in OWNER_NODES),
    ]);
    this.#state = { ...restored, instances };
    await cluster.sleep(REVOCATION_MS);
    await cluster.untilRouted();
    for (const [id, { status, team }] of [...instances]) {
      const request = { id, team, role: 'management' } as const;
      const valid = [MANAGEMENT, restored.mayWrite[team] && restored.tokens[team].SecretID];
      // Without a valid token, an agent brings back the status of its own service and nothing else.
      const isRedefined = definitionOf(restored.instances.get(id)) !== definitionOf(instances.get(id));
      if (id in OWNER_NODES && isRedefined && !valid.includes(this.#registeredWith.get(id) ?? ''))
        await this.#call({ ...request, verb: 'register', via: 'client1' });
      // A floating check has its saved status or a newer one, until the next heartbeat.
      if (!(id in OWNER_NODES) && status !== undefined)
        await this.#call({ ...request, verb: status === 'passing' ? 'pass' : 'fail', via: 'gateway' });
    }
  }

  async #compare(): Promise<void> {
    const cluster = this.#cluster;
    const nodes = await cluster.ok<Node[]>('GET', 'catalog/nodes');
    expectEqual(
      'nodes',
      nodes.map(({ Address, ID }) => [ID, Address]),
      NODES.map((node) => [cluster.agent(node).nodeId, cluster.agent(node).host.ip]),
    );
    for (const team of ['a', 'b'] as const) {
      const entries = await this.#health(`${team}-web`);
      for (const { Node, Service } of entries) this.#nodes.set(Service.ID, Node.Node);
      expectEqual(
        `catalog of ${team}-web`,
        entries.map(describeEntry).sort(),
        expectedCatalog(this.#state, team),
      );
      expectEqual(
        `DNS of ${team}-web`,
        await cluster.resolve(`${team}-web`),
        expectedAddresses(this.#state, team),
      );
    }
    const jobs = await this.#health('job');
    if (jobs[0]?.Node.Node !== 'client1')
      expectEqual('script check', jobs.map(describeEntry), ['job script=critical']);
  }

  #health(service: string): Promise<HealthEntry[]> {
    return this.#cluster.ok('GET', `health/service/${service}`);
  }
}

function definitionOf(instance: Instance | undefined): string {
  return [instance?.team, instance?.status !== undefined, instance?.isInMaintenance].join();
}

function describeEntry({ Checks, Service }: HealthEntry): string {
  const checks = Checks.filter(({ ServiceID }) => ServiceID !== '').map(
    ({ Status, Type }) => `${Type}=${Status}`,
  );
  return [Service.ID, ...checks.sort()].join(' ');
}

function expectEqual(what: string, actual: unknown, expected: unknown): void {
  const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (got !== wanted) throw new Error(`${what}: expected ${wanted}, got ${got}`);
}
