/** Applications that use crash detection: with heartbeats and a held request, with `recheck`, or with the Meta key. */

import { between, GATEWAYS, pick, type World } from './faults.ts';
import { type Instance, TTL_MS } from './instances.ts';
import type { Hold } from './proxy.ts';

const RETRY_MS = 1000;
/** From the kill, and from the first request of the new process. */
const DETECTION_MS = 300;
/** From the end of a warm-up. */
const RETURN_MS = 1000;
const CRASHES = 3;

export async function runApplication(world: World, instance: Instance, token: string): Promise<void> {
  const { cluster, random, trace } = world;
  const { behaviour, id } = instance;
  const gateway = pick(random, GATEWAYS);
  let running = new Process(world, instance, gateway, token);
  if (behaviour === 'hanging') {
    await cluster.sleep(between(random, 5000, 60_000));
    trace(`${id} hangs`);
    running.hang();
  }
  if (behaviour === 'vanishing') {
    await cluster.sleep(between(random, 5000, 60_000));
    trace(`${id} vanishes`);
    // Its last packets close its connections, or are lost.
    if (random.next() < 0.7) running.kill(false);
    else running.hang();
  }
  for (let crashes = 0; behaviour === 'crashing' && crashes < CRASHES; crashes++) {
    await cluster.sleep(between(random, 5000, 15_000));
    trace(`${id} is killed`);
    running.kill();
    void expectWithin(world, instance, 'critical', `killed ${id} is still in discovery`);
    await cluster.sleep(between(random, 3000, 25_000));
    trace(`${id} restarts`);
    running = new Process(world, instance, gateway, token);
    await expectWithin(world, instance, 'passing', `restarted ${id} is not back`);
  }
}

/** Restarts each `rolling` application as soon as the one before it is back. */
export async function restartInTurn(world: World, token: string): Promise<void> {
  const { cluster, instances, random, trace } = world;
  const start = (instance: Instance, warmUpMs = 0) =>
    new Process(world, instance, pick(random, GATEWAYS), token, warmUpMs);
  const rolling = instances.filter(({ behaviour }) => behaviour === 'rolling');
  const processes = new Map(rolling.map((instance) => [instance, start(instance)]));
  await cluster.sleep(15_000);
  for (const instance of [...rolling, ...rolling]) {
    trace(`${instance.id} is restarted`);
    processes.get(instance)?.kill(false);
    await expectWithin(world, instance, 'critical', `killed ${instance.id} is still in discovery`);
    await cluster.sleep(between(random, 0, pick(random, [500, 12_000])));
    const warmUpMs = between(random, 0, pick(random, [0, 3000, 20_000]));
    processes.set(instance, start(instance, warmUpMs));
    await cluster.sleep(warmUpMs + RETURN_MS - DETECTION_MS);
    await expectWithin(world, instance, 'passing', `restarted ${instance.id} is not back`);
  }
}

/** Applies only while nothing else is wrong. The oracle has longer bounds for the other times. */
async function expectWithin(
  { cluster, oracle }: World,
  instance: Instance,
  status: string,
  text: string,
): Promise<void> {
  await cluster.sleep(DETECTION_MS);
  if (oracle.isCalm(DETECTION_MS) && oracle.of(instance)?.status !== status) oracle.report(text);
}

class Process {
  readonly #world: World;
  readonly #instance: Instance;
  readonly #call: { readonly via: string; readonly token: string };
  #hold: Hold | undefined;
  #isRunning = true;

  constructor(world: World, instance: Instance, via: string, token: string, warmUpMs = 0) {
    this.#world = world;
    this.#instance = instance;
    this.#call = { via, token };
    if (!instance.isUp) instance.set(true, world.cluster.nowMs);
    instance.readyMs = world.cluster.nowMs + warmUpMs;
    if (instance.hasTtl) void this.#run(warmUpMs);
    else if (!instance.isHttp) void this.#recheck();
  }

  hang(): void {
    this.#isRunning = false;
    this.#instance.set(false, this.#world.cluster.nowMs);
  }

  /** The listener may outlive the held request, and a heartbeat may still be on its way. */
  kill(hasLateHeartbeat = true): void {
    const { cluster, random } = this.#world;
    this.hang();
    this.#instance.listenerClosesMs = cluster.nowMs + pick(random, [0, 40]);
    this.#hold?.close();
    if (this.#instance.isHttp) this.#instance.server.closeAll();
    else if (!this.#instance.hasTtl) void this.#recheck();
    else if (hasLateHeartbeat) void cluster.sleep(between(random, 0, 1500)).then(() => this.#heartbeat());
  }

  /** Unless a link is cut, a process opens its held request late, so that its heartbeat alone has to restore it. */
  async #run(warmUpMs: number): Promise<void> {
    const { cluster } = this.#world;
    void cluster.sleep(this.#instance.cuts.size > 0 ? 0 : RETRY_MS).then(() => this.#keepHolding());
    await cluster.sleep(warmUpMs);
    while (this.#isRunning) await cluster.sleep((await this.#heartbeat()) ? TTL_MS / 3 : RETRY_MS);
  }

  async #keepHolding(): Promise<void> {
    const { cluster, proxy, random } = this.#world;
    while (this.#isRunning) {
      this.#hold = await proxy.hold(this.#instance.id, this.#call.via, this.#call.token);
      if (!this.#instance.isUp && this.#instance.restarts) this.#hold?.close();
      await this.#hold?.ended;
      await cluster.sleep(between(random, 100, RETRY_MS));
    }
  }

  async #heartbeat(): Promise<boolean> {
    const { cluster, proxy } = this.#world;
    const path = `agent/check/pass/service:${this.#instance.id}?watch-port`;
    void proxy.put(`agent/check/pass/service:${this.#instance.twinId}`, this.#call, TTL_MS / 3);
    const isDelivered = await proxy.put(path, this.#call, TTL_MS / 3);
    if (isDelivered) this.#instance.heartbeatMs = cluster.nowMs;
    return isDelivered;
  }

  #recheck(): Promise<boolean> {
    return this.#world.proxy.put(`agent/service/recheck/${this.#instance.id}`, this.#call, TTL_MS);
  }
}
