/** Random histories of hosts that share IDs. The oracle: once everything has settled, exactly the running hosts pass. */

import { critical, passing } from '../../../node/agent/checks/types.ts';
import { type Random, sleep } from '../../../shared/env.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { pick } from '../reachability/faults.ts';
import { CLIENTS, SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';
import { Agents } from './agents.ts';
import { HEARTBEAT_MS, INTERVAL_MS, TIMEOUT_MS, TTL_MS } from './instance.ts';
import { JUDGED_AFTER_MS } from './oracle.ts';
import { GATEWAYS } from './steps.ts';

/** How an application names its instance and its check. With `fixed`, each new host succeeds the last. */
const STYLES = {
  omitted: () => ({}),
  spring: (name: string) => ({ ID: `${name}-80` }),
  'constant-check': (name: string, address: string) => ({
    ID: `${name}-${address}`,
    CheckID: `${name}-alive`,
  }),
  fixed: (name: string) => ({ ID: `${name}-only` }),
};

interface App {
  readonly name: string;
  readonly style: keyof typeof STYLES;
  readonly hasTtl: boolean;
  /** All of its hosts call from one address. */
  readonly isBehindNat: boolean;
  readonly running: Host[];
}

interface Host {
  readonly address: string;
  readonly id: string;
  readonly checkId: string;
  readonly definition: object;
}

const ROUNDS = 4;
const NAT = '198.51.100.1';

/** @returns the violations */
export async function runSharedIds(seed: number): Promise<string[]> {
  const up = new Set<string>();
  let world: SecuredCluster;
  const probe =
    (_: string, { TCP = '' }: CheckDefinition) =>
    async () => {
      const isUp = up.has(TCP.replace(/:80$/, ''));
      await world.sleep(isUp ? 1 : TIMEOUT_MS);
      return isUp ? passing('connected') : critical('timeout');
    };
  const connection = () => async (signal: AbortSignal) => {
    await sleep(world.clock, TIMEOUT_MS, signal);
    throw new Error('timeout');
  };
  const violations: string[] = [];
  const gatewaySettings = { GATEWAY_TRUSTED_PROXIES: '10.0.0.0/8' };
  await SecuredCluster.run(
    async (cluster) => {
      world = cluster;
      const token = (await createTeams(cluster)).a.SecretID;
      await new History(cluster, new SeededRandom(seed), token, up, violations).run();
    },
    undefined,
    { seed, hasSecondGateway: true, hasDataDirs: true, probe, connection, gatewaySettings },
  );
  return violations;
}

class History {
  readonly #cluster: SecuredCluster;
  readonly #random: Random;
  readonly #token: string;
  readonly #up: Set<string>;
  readonly #violations: string[];
  #starts = 0;

  constructor(cluster: SecuredCluster, random: Random, token: string, up: Set<string>, violations: string[]) {
    this.#cluster = cluster;
    this.#random = random;
    this.#token = token;
    this.#up = up;
    this.#violations = violations;
  }

  async run(): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    const agents = new Agents(cluster);
    const apps = (Object.keys(STYLES) as App['style'][]).flatMap((style) =>
      [true, false].map((hasTtl): App => {
        // The other two styles mean the same caller's instance there, which is replaced.
        const isBehindNat = (style === 'omitted' || style === 'constant-check') && random.next() < 0.4;
        return { name: `a-${style}-${hasTtl ? 'ttl' : 'tcp'}`, style, hasTtl, isBehindNat, running: [] };
      }),
    );
    for (let round = 0; round < ROUNDS; round++) {
      const agent = pick(random, CLIENTS);
      const fault = pick(random, ['cut-off', 'kill', 'leave', 'leader', 'none'] as const);
      if (fault === 'leader') void agents.changeLeader();
      else if (fault !== 'none') await agents.apply({ kind: fault, agent });
      await Promise.all(apps.map((app) => this.#steps(app)));
      await agents.apply({ kind: 'return', agent });
      await cluster.sleep(JUDGED_AFTER_MS);
      for (const app of apps) await this.#judge(app);
    }
  }

  async #steps(app: App): Promise<void> {
    const random = this.#random;
    // Nothing tells the heartbeats of several hosts behind one address apart.
    const isSingle = app.style === 'fixed' || (app.hasTtl && app.isBehindNat);
    for (let step = 0; step < 3; step++) {
      const host = app.running.length > 0 ? pick(random, app.running) : undefined;
      const action = pick(random, ['add', 'add', 'restart', 'roll', 'crash', 'stop', 'repeat'] as const);
      if (host === undefined || (action === 'add' && !isSingle)) await this.#start(app);
      else if (action === 'repeat') await this.#register(app, host);
      else if (action === 'roll' || action === 'add') {
        await this.#start(app);
        await this.#cluster.sleep(pick(random, [0, 2000, 20_000]));
        await this.#stop(app, host, app.style === 'fixed' ? 404 : 200);
      } else if (action === 'stop') await this.#stop(app, host, 200);
      else {
        this.#crash(app, host);
        if (action === 'restart') await this.#start(app);
      }
      await this.#cluster.sleep(pick(random, [0, 500, 6000]));
    }
  }

  async #start(app: App): Promise<void> {
    const address = `192.0.2.${++this.#starts}`;
    const { CheckID, ID }: { CheckID?: string; ID?: string } = STYLES[app.style](app.name, address);
    const check = app.hasTtl
      ? { TTL: `${TTL_MS}ms` }
      : { TCP: `${address}:80`, Interval: `${INTERVAL_MS}ms`, Timeout: `${TIMEOUT_MS}ms` };
    const id = ID ?? app.name;
    const definition = { ID, Name: app.name, Address: address, Port: 80, Check: { ...check, CheckID } };
    const host = { address, id, checkId: CheckID ?? `service:${id}`, definition };
    app.running.push(host);
    this.#up.add(address);
    await this.#register(app, host);
    if (app.hasTtl) void this.#beat(app, host);
  }

  async #register(app: App, host: Host): Promise<void> {
    const { status, text } = await this.#send(app, host, 'service/register', host.definition);
    if (status !== 200)
      this.#violations.push(`${app.name} at ${host.address}: registration gets ${status} ${text}`);
  }

  /** A host does not register again after a 404, which would hide a lost registration. */
  async #beat(app: App, host: Host): Promise<void> {
    while (this.#up.has(host.address)) {
      void this.#send(app, host, `check/pass/${host.checkId}`).catch(() => undefined);
      await this.#cluster.sleep(HEARTBEAT_MS);
    }
  }

  #crash(app: App, host: Host): void {
    this.#up.delete(host.address);
    app.running.splice(app.running.indexOf(host), 1);
  }

  async #stop(app: App, host: Host, expected: number): Promise<void> {
    this.#crash(app, host);
    const { status, text } = await this.#send(app, host, `service/deregister/${host.id}`);
    const mayFitSeveral = app.isBehindNat && app.style === 'omitted' && status === 400;
    if (status !== expected && !mayFitSeveral)
      this.#violations.push(`${app.name} at ${host.address}: shutdown hook gets ${status} ${text}`);
  }

  #send(app: App, { address }: Host, path: string, body?: object) {
    const headers = ['X-Forwarded-For', app.isBehindNat ? NAT : address];
    return this.#cluster.call('PUT', `agent/${path}`, {
      via: pick(this.#random, GATEWAYS),
      token: this.#token,
      headers,
      body,
    });
  }

  async #judge({ name, running }: App): Promise<void> {
    const [found, expected] = [
      await this.#cluster.resolve(name),
      running.map(({ address }) => address).sort(),
    ];
    const listed = await this.#cluster.ok<{ Service: { Address: string } }[]>(
      'GET',
      `health/service/${name}?passing`,
    );
    const passing = listed.map(({ Service }) => Service.Address).sort();
    if (`${found}` !== `${expected}` || `${passing}` !== `${expected}`)
      this.#violations.push(`${name}: [${expected}] run, but [${passing}] pass, and DNS has [${found}]`);
  }
}
