/** A random but plausible fleet, which records its changes and renders itself as API responses. */

import type { SeededRandom } from '../../../../shared/testing/simulated-env.ts';

export const NOW_MS = Date.UTC(2026, 2, 12, 18, 40);

export interface Host {
  readonly name: string;
  readonly address: string;
  readonly zone: string;
  readonly rack: string;
  readonly machine: string;
  isAgentDown: boolean;
}

export interface Member {
  readonly id: string;
  readonly service: string;
  readonly team: string;
  readonly host: Host;
  readonly port?: number;
  version: string;
  /** Empty while its check passes. */
  output: string;
}

const NAMES =
  'auth cart catalog checkout billing mailer search orders ledger tax web media push reports stock reviews users geo'.split(
    ' ',
  );
/** Most services are small. */
const SIZES = [1, 2, 3, 3, 4, 6, 6, 8, 9, 12, 12, 18, 30];

export class GeneratedFleet {
  readonly hosts: readonly Host[];
  readonly services: Member[][];
  /** Each host has an agent whose node Meta has the zone. Otherwise the instances are floating. */
  readonly hasAgents: boolean;
  readonly zoneKey: string;
  /** Empty if the version is a tag. */
  readonly versionKey: string;
  readonly #random: SeededRandom;
  readonly #history: { readonly Index: number }[] = [];
  /** The items of `/v1/undo`. */
  readonly previous: object[] = [];

  /** @param hasNamePerHost each host has exporters with service names of their own */
  constructor(random: SeededRandom, hasNamePerHost = false) {
    this.#random = random;
    this.hasAgents = this.chance(0.35);
    this.zoneKey = this.pick(['zone', 'az', 'site', 'hall']);
    this.versionKey = this.pick(['version', 'version', 'app_version', 'image', 'artifact', '']);
    const zones = this.pick([2, 3, 3, 3, 4]);
    this.hosts = Array.from(
      { length: zones * (hasNamePerHost ? this.between(10, 30) : this.between(3, 14)) },
      (_, n) => ({
        name: `host-${n}`,
        address: `10.0.${n % zones}.${n + 1}`,
        zone: `eu-1${'abcd'[n % zones]}`,
        rack: `r${n % zones}${this.between(1, 3)}`,
        machine: this.pick(['m5', 'm5', 'm6', 'c6']),
        isAgentDown: false,
      }),
    );
    this.services = hasNamePerHost ? this.#exporters() : this.#replicatedServices();
  }

  #exporters(): Member[][] {
    return this.hosts.flatMap((host, n) => {
      const kinds = [
        { name: 'node', port: 9100, team: this.pick(['red', 'green', 'blue']) },
        { name: 'mysql', port: 9104, team: 'db' },
      ];
      return kinds
        .slice(
          ...this.pick([
            [0, 1],
            [0, 1],
            [0, 1],
            [0, 2],
            [1, 2],
          ]),
        )
        .map(({ name, port, team }) => {
          const [id, version] = [`${name}-${n}`, `2.${this.between(10, 12)}.0`];
          return [{ id, service: id, team, port, host, version, output: '' }];
        });
    });
  }

  #replicatedServices(): Member[][] {
    return NAMES.slice(0, this.between(6, NAMES.length)).map((service) => {
      const [first, isSpread] = [this.between(0, 99), this.chance(0.6)];
      const [team, version] = [this.pick(['red', 'green', 'blue']), `2.${this.between(10, 14)}.0`];
      return Array.from({ length: this.pick(SIZES) }, (_, n) => {
        const host = (isSpread && this.hosts[(first + n) % this.hosts.length]) || this.pick(this.hosts);
        return { id: `${service}-${n}`, service, team, host, version, output: '' };
      });
    });
  }

  get members(): Member[] {
    return this.services.flat();
  }

  between(min: number, max: number): number {
    return min + Math.floor(this.#random.next() * (max - min + 1));
  }

  chance(probability: number): boolean {
    return this.#random.next() < probability;
  }

  pick<T>(items: readonly T[]): T {
    return items[this.between(0, items.length - 1)] as T;
  }

  record(secondsAgo: number, fields: object): number {
    const Index = (100_000 - secondsAgo) * 10_000 + this.#history.length;
    const entry = {
      Index,
      Time: new Date(NOW_MS - secondsAgo * 1000).toISOString(),
      Action: 'changed',
      ...fields,
    };
    this.#history.push(entry);
    return Index;
  }

  /** @param error a dial error, an HTTP status with a message, or '' for a recovery */
  report(member: Member, secondsAgo: number, error: string): void {
    const target = `${member.host.address}:80`;
    const body = JSON.stringify({ requestId: `r${this.between(0, 1e6)}`, message: error.slice(4) });
    const Detail = /^\d/.test(error)
      ? `HTTP GET http://${target}/: ${error.slice(0, 3)} Error Output: ${body}`
      : error && `Get "http://${target}/": dial tcp ${target}: ${error}`;
    const [From, To] = [member.output, Detail].map((output) => (output ? 'critical' : 'passing'));
    this.record(secondsAgo, { ...this.#names(member), Kind: 'health', CheckID: member.id, From, To, Detail });
    member.output = Detail;
  }

  deploy(member: Member, secondsAgo: number, version: string): void {
    const Before = { Instance: this.#instance(member) };
    member.version = version;
    const names = this.#names(member);
    const Index = this.record(secondsAgo, {
      ...names,
      Kind: 'service',
      Detail: this.versionKey ? 'Meta' : 'Tags, Meta',
    });
    const After = { Instance: this.#instance(member) };
    this.previous.push({ Index, Name: member.id, Service: member.service, Before, After });
  }

  responses() {
    const down = this.hosts.filter(({ isAgentDown }) => isAgentDown);
    const critical = [
      ...down.map(({ name }) => ({
        Node: name,
        CheckID: 'serfHealth',
        Output: 'Agent not live or unreachable',
      })),
      ...this.members
        .filter(({ output }) => output !== '')
        .map((each) => ({
          ...this.#names(each),
          CheckID: each.id,
          ServiceName: each.service,
          Output: each.output,
        })),
    ];
    return {
      critical: critical.map((check) => ({ ...check, Status: 'critical' })),
      services: this.services.map((all) => {
        const failing = all.filter(isFailing).length;
        return {
          Name: all[0]?.service,
          Nodes: all.map((each) => this.#names(each).Node),
          InstanceCount: all.length,
          InstanceStates: { critical: failing, passing: all.length - failing },
        };
      }),
      definitions: this.members.map((each) => this.#instance(each)),
      nodes: this.hosts.map((host) => ({ Node: host.name, Meta: this.#placement(host) })),
      history: this.#history.toSorted((a, b) => b.Index - a.Index),
    };
  }

  #names({ host, id, service }: Member) {
    return { Node: this.hasAgents ? host.name : `agent-${id.length % 3}`, Service: service, ServiceID: id };
  }

  #placement({ machine, rack, zone }: Host) {
    return { [this.zoneKey]: zone, rack, machine };
  }

  #instance(member: Member) {
    const { host, id, service, team, version } = member;
    const Meta = {
      ...{ team, env: 'prod', pod: `${id}-${version}`, shard: `${Number(id.split('-')[1]) % 5}` },
      ...(!this.hasAgents && this.#placement(host)),
      ...(this.versionKey !== '' && { [this.versionKey]: version }),
    };
    const Tags = [
      'http',
      id.endsWith('-0') ? 'primary' : 'replica',
      ...(this.versionKey ? [] : [`v${version}`]),
    ];
    return {
      Node: this.#names(member).Node,
      Source: this.hasAgents ? 'agent' : 'floating',
      State: isFailing(member) ? 'critical' : 'passing',
      Definition: { ID: id, Name: service, Address: host.address, Port: member.port, Meta, Tags },
    };
  }
}

export function isFailing({ host, output }: Member): boolean {
  return output !== '' || host.isAgentDown;
}
