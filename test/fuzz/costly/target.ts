/** A filled default-deny cluster whose processes have the heap of a 512 MiB container, and report long turns. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember, Member } from '../../../launch/member.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { deadline } from '../../timing.ts';
import { GOSSIP_KEY, OTHER_HOSTS, UNEXPECTED } from '../target.ts';
import { LOGIN_METHOD, NARROW_RULE } from './examples.ts';
import { FILLED, OWN } from './samples.ts';

const MANAGEMENT = '5ec7e700-0000-0000-0000-000000000000';
const NARROW = '5ec7e700-0000-0000-0000-000000000001';
/** By what they permit, most first. */
export const TOKENS = { management: MANAGEMENT, narrow: NARROW, anonymous: '' } as const;

export const MEMORY_BYTES = 512 * 2 ** 20;
export const SMALL_HEAP = '--max-old-space-size=256';
const MAX_TURN_MS = 1000;
/** Only a hang takes this long. */
const REQUEST_LIMIT_MS = 240_000;
/** Enough of an endless stream, or of a response that is a product of what it lists. */
const MAX_READ_BYTES = 64 * 2 ** 20;

export interface Request {
  readonly method: string;
  /** Path and query. */
  readonly target: string;
  readonly body?: string | Uint8Array<ArrayBuffer> | undefined;
  /** Only the response's head is awaited. */
  readonly isEndless?: boolean | undefined;
}

export interface Reply {
  /** 0 if the connection failed. */
  readonly status: number;
  /** The beginning of the body. */
  readonly text: string;
}

export class Target implements AsyncDisposable {
  readonly cluster: LocalCluster;
  readonly #findings: string[];
  #filled = new Uint8Array(0);

  private constructor(cluster: LocalCluster, findings: string[]) {
    this.cluster = cluster;
    this.#findings = findings;
  }

  /** @param onTurn receives the notable turns, also those within the limit */
  static async start(onTurn?: (name: string, tookMs: number) => void): Promise<Target> {
    const findings: string[] = [];
    const tokens = { initial_management: MANAGEMENT, agent: MANAGEMENT, dns: MANAGEMENT };
    const cluster = await startCluster({
      servers: 1,
      clients: 1,
      token: MANAGEMENT,
      settings: {
        encrypt: GOSSIP_KEY.toString('base64'),
        acl: { enabled: true, default_policy: 'deny', tokens },
        check_denied_networks: OTHER_HOSTS,
        connect: { enabled: true },
        limits: { memory_max_bytes: MEMORY_BYTES },
        telemetry: { prometheus_retention_time: '1m' },
        undo_window: '1h',
      },
      env: {
        NODE_OPTIONS: `${SMALL_HEAP} --import=${import.meta.resolve('./turn-probe.ts')}`,
      },
      gatewayEnv: {
        GATEWAY_TOKEN: MANAGEMENT,
        GATEWAY_MEMORY_LIMIT: `${MEMORY_BYTES}`,
        GATEWAY_PROCESSES: '1',
      },
      onOutput(name, text) {
        for (const [, ms] of text.matchAll(/^turn probe: (\d+) ms$/gm)) {
          onTurn?.(name, Number(ms));
          if (Number(ms) >= MAX_TURN_MS) findings.push(`a turn of ${name} took ${ms} ms of CPU time`);
        }
        const error = UNEXPECTED.exec(text);
        if (error)
          findings.push(`${name} logged ${text.slice(Math.max(0, error.index - 200), error.index + 300)}`);
      },
    });
    const target = new Target(cluster, findings);
    try {
      await target.#fill();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return target;
  }

  get server(): AgentMember {
    return this.cluster.servers[0] as AgentMember;
  }

  /** One of each kind. */
  get entrances(): readonly Member[] {
    return [this.server, ...this.cluster.clients, this.cluster.firstGateway];
  }

  /** Never rejects, except for a hang. */
  async send({ url }: Member, token: string, { method, target, body, isEndless }: Request): Promise<Reply> {
    // The others would wait for it.
    if (!this.server.isRunning() && method !== 'OPTIONS') return { status: 0, text: 'the server has ended' };
    const signal = deadline(REQUEST_LIMIT_MS);
    try {
      const headers = { 'X-Consul-Token': token, 'Accept-Encoding': 'identity' };
      const response = await fetch(url + target, { method, headers, signal, ...(body && { body }) });
      let [text, bytes] = ['', 0];
      if (isEndless && response.ok) await response.body?.cancel();
      else
        for await (const chunk of response.body ?? []) {
          text ||= Buffer.from(chunk.subarray(0, 2000)).toString();
          bytes += chunk.length;
          if (bytes > MAX_READ_BYTES) break;
        }
      if (response.status === 500 && UNEXPECTED.test(text))
        this.#findings.push(`it got 500 ${text.slice(0, 300)}`);
      return { status: response.status, text };
    } catch (error) {
      if (signal.aborted) throw new Error(`no response to ${method} ${target.slice(0, 200)}`);
      return { status: 0, text: String(Object(error).cause ?? error) };
    }
  }

  /**
   * Waits until every process has responded or ended. The cluster is then reset if necessary.
   *
   * @returns what went wrong since the last call
   */
  async inspect(): Promise<string[]> {
    const members = [...this.cluster.agents, this.cluster.firstGateway];
    for (const member of members)
      await eventually(async () => {
        const { status } = await this.send(member, '', { method: 'OPTIONS', target: '/v1/status/leader' });
        return status > 0 || !member.isRunning();
      }, `a response from ${member.name}`);
    const ended = members.filter((member) => !member.isRunning());
    for (const { name, process } of ended)
      this.#findings.push(
        `${name} ended: ${/FATAL ERROR.*/.exec(process.output()) ?? process.output().slice(-1000)}`,
      );
    if (ended.length > 0 || (await this.#usedShare()) > 0.95) await this.reset();
    return this.#findings.splice(0);
  }

  /** Kills and restarts every process, which replays the log, and then returns to the filled state. */
  async reset(): Promise<void> {
    const members = [...this.cluster.agents, this.cluster.firstGateway];
    await Promise.all(members.map((member) => member.crash()));
    for (const { dataDir } of this.cluster.agents)
      for (const name of ['services', 'checks', 'manifest'])
        rmSync(join(dataDir, name), { recursive: true, force: true });
    for (const member of members) member.start();
    await eventually(async () => {
      const dead = members.find((member) => !member.isRunning());
      if (dead)
        throw new AbortPolling(`${dead.name} does not restart:\n${dead.process.output().slice(-3000)}`);
      const restore = { method: 'PUT', target: '/v1/snapshot/exact', body: this.#filled };
      return (await this.send(this.server, MANAGEMENT, restore)).status === 200;
    }, 'a restore');
    await this.cluster.waitUntilReady();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster.stop();
  }

  async #usedShare(): Promise<number> {
    const metrics = await (await this.cluster.fetch(this.server, 'agent/metrics?format=prometheus')).text();
    const gauge = (name: string) => Number(new RegExp(`^consul_\\w*${name} (\\S+)`, 'm').exec(metrics)?.[1]);
    return gauge('state_bytes') / gauge('state_max_bytes');
  }

  async #fill(): Promise<void> {
    await fill(this.cluster, this.server);
    const resources = ['agent', 'event', 'key', 'node', 'query', 'service', 'session'];
    const Rules = resources.map((resource) => `${resource}_prefix "${OWN}" { policy = "write" }`).join('\n');
    const Policies = [{ Name: 'narrow' }];
    await this.cluster.call(this.server, 'acl/policy', { Name: 'narrow', Rules });
    await this.cluster.call(this.server, 'acl/role', { Name: 'narrow', Policies });
    await this.cluster.call(this.server, 'acl/token', { SecretID: NARROW, Policies });
    await this.cluster.call(this.server, 'acl/auth-method', LOGIN_METHOD);
    await this.cluster.call(this.server, 'acl/binding-rule', NARROW_RULE);
    const floating = { Name: FILLED.floating, Address: '10.1.0.1', Port: 1 };
    await this.cluster.fetch(this.cluster.firstGateway, 'agent/service/register', {
      method: 'PUT',
      body: JSON.stringify(floating),
    });
    const share = await this.#usedShare();
    if (!(share > 0.6 && share < 0.8)) throw new Error(`the state takes ${share} of the quota`);
    this.#filled = await (await this.cluster.fetch(this.server, 'snapshot')).bytes();
  }
}

/** Two thirds of the storage quota: many keys, large keys, one large service, and one node with many services. */
export async function fill(cluster: LocalCluster, server: Member): Promise<void> {
  const transact = async (count: number, perRequest: number, operationsOf: (i: number) => object[]) => {
    const requests = Array.from({ length: count / perRequest }, (_, request) => request * perRequest);
    const send = async () => {
      for (let first = requests.pop(); first !== undefined; first = requests.pop())
        await cluster.call(
          server,
          'txn',
          Array.from({ length: perRequest }, (_, i) => operationsOf(first + i)).flat(),
        );
    };
    await Promise.all([send(), send(), send(), send()]);
  };
  const key = (Key: string, bytes: number) => ({ KV: { Verb: 'set', Key, Value: btoa('v'.repeat(bytes)) } });
  const node = (Node: string, i: number) => ({
    Node: { Verb: 'set', Node: { Node, Address: `10.2.${i >> 8}.${i & 255}` } },
  });
  const instance = (Node: string, ID: string, name: string) => [
    { Service: { Verb: 'set', Node, Service: { ID, Service: name, Port: 80, Tags: ['a', ID] } } },
    { Check: { Verb: 'set', Check: { Node, CheckID: ID, Name: ID, ServiceID: ID, Status: 'passing' } } },
  ];
  await transact(60_000, 125, (i) => [key(`${FILLED.tree}small/${i}`, 50)]);
  await transact(12_000, 125, (i) => [key(`${FILLED.tree}medium/${i}`, 1000)]);
  await transact(50, 1, (i) => [key(`${FILLED.tree}large/${i}`, 380_000)]);
  await transact(4000, 40, (i) => [
    node(`n${i}`, i),
    ...instance(`n${i}`, `${FILLED.service}-${i}`, FILLED.service),
  ]);
  await transact(1, 1, () => [node(FILLED.node, 0)]);
  await transact(2000, 50, (i) => instance(FILLED.node, `s${i}`, `s${i}`));
}
