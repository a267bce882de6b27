/**
 * Restarts while the gateway is down, and beyond the bounds of the quick probes. Each instance has a twin without crash
 * detection.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { critical, passing } from '../../../node/agent/checks/types.ts';
import { SecuredCluster } from '../secured/cluster.ts';
import { runReachability } from './world.ts';

const TTL = { TTL: '20s' };
const DIRECT = { via: 'client1' };

/** One process on port 80, registered as `app` and `twin`. Other ports refuse connections, or drop them. */
class Scene {
  cluster: SecuredCluster;
  isOpen = true;
  isReady = true;
  dropsOthers = false;
  probes = 0;
  via = 'gateway';

  async probe({ HTTP, TCP = '127.0.0.1:80' }) {
    this.probes++;
    const isOwn = TCP.endsWith(':80');
    if (!isOwn && this.dropsOthers) return this.cluster.sleep(1000).then(() => critical('timeout'));
    if (!isOwn || !this.isOpen) return { ...critical('closed'), isRefused: true };
    return HTTP === undefined || this.isReady ? passing('ok') : critical('warming up');
  }

  async start(Check, { via } = this) {
    this.via = via;
    await this.register(Check);
    await this.cluster.sleep(10_000);
    if (Check.TTL) await this.heartbeat();
  }

  async register(Check) {
    const { via } = this;
    for (const ID of ['app', 'twin']) {
      const Meta = { 'proconsul-crash-detection': String(ID === 'app') };
      const body = { ID, Name: 'a-app', Address: '127.0.0.1', Port: 80, Meta, Check };
      await this.cluster.ok('PUT', 'agent/service/register', { via, body });
    }
  }

  async heartbeat(verb = 'pass') {
    for (const id of ['app', 'twin'])
      await this.cluster.ok('PUT', `agent/check/${verb}/service:${id}`, { via: this.via });
    await this.cluster.sleep(100);
  }

  async crash() {
    this.isOpen = false;
    await this.cluster.ok('PUT', 'agent/service/recheck/app?hold=closed', { via: this.via });
    expect((await this.after(500))[0]).toBe('critical');
  }

  /** @returns the statuses of `app` and `twin` */
  async after(ms: number) {
    await this.cluster.sleep(ms);
    const checks = await this.cluster.ok('GET', 'health/checks/a-app', { via: 'server1' });
    return ['app', 'twin'].map((id) => checks.find(({ ServiceID }) => ServiceID === id).Status);
  }
}

function run(scenario, agentSettings = {}) {
  const scene = new Scene();
  const options = {
    agentSettings,
    probe: (_, check) => () => scene.probe(check),
    connection: () => async () => {},
  };
  return SecuredCluster.run(
    (cluster) => scenario(Object.assign(scene, { cluster }), cluster),
    undefined,
    options,
  );
}

test.each([
  ['pass', 3000, 'passing'],
  ['warn', 40_000, 'warning'],
  ['fail', 3000, 'critical'],
])('without its gateway, a restart restores the last heartbeat: %s, %i ms later', (verb, downMs, status) =>
  run(async (scene, cluster) => {
    await scene.start(TTL);
    await scene.heartbeat(verb);
    await scene.crash();
    cluster.gateway('gateway').end();
    expect(await scene.after(downMs)).toEqual(['critical', status]);
    scene.isOpen = true;
    expect(await scene.after(1000)).toEqual([status, status]);
    cluster.restartGateway('gateway');
    expect(await scene.after(22_000)).toEqual(['critical', 'critical']);
  }),
);

test('an open port restores nothing while the gateway is up, or after the TTL has expired', () =>
  run(async (scene, cluster) => {
    await scene.start(TTL);
    await scene.crash();
    Object.assign(scene, { isOpen: true, probes: 0 });
    expect(await scene.after(15_000)).toEqual(['critical', 'passing']);
    await cluster.sleep(6000);
    cluster.gateway('gateway').end();
    expect(await scene.after(10_000)).toEqual(['critical', 'critical']);
    expect(scene.probes).toBe(0);
  }));

test('a process that held a request before it listened returns within 3 s of losing its gateway', () =>
  run(async (scene, cluster) => {
    await scene.start(TTL);
    await scene.crash();
    await cluster.ok('PUT', 'agent/service/recheck/app?hold=opened');
    await cluster.sleep(2000);
    cluster.gateway('gateway').end();
    scene.isOpen = true;
    expect(await scene.after(3000)).toEqual(['passing', 'passing']);
  }));

test.each(['isOpen', 'isReady'])('after the quick runs have ended, %s takes effect at the interval', (flag) =>
  run(async (scene, cluster) => {
    await scene.start({ HTTP: 'http://127.0.0.1:80/', Interval: '5s' }, DIRECT);
    await scene.crash();
    Object.assign(scene, { isOpen: true, [flag]: false });
    await cluster.sleep(610_000);
    scene.probes = 0;
    expect(await scene.after(10_000)).toEqual(['critical', 'critical']);
    expect(scene.probes).toBe(4);
    scene[flag] = true;
    expect(await scene.after(5500)).toEqual(['passing', 'passing']);
  }),
);

test('a heartbeat long after the crash waits for the port', () =>
  run(async (scene, cluster) => {
    await scene.start(TTL, DIRECT);
    await scene.crash();
    await cluster.sleep(630_000);
    await scene.heartbeat();
    await cluster.sleep(3000);
    scene.isOpen = true;
    expect(await scene.after(1000)).toEqual(['passing', 'passing']);
  }));

test('a heartbeat does not wait behind the probes of other crashed instances', () =>
  run(async (scene, cluster) => {
    await scene.start(TTL, DIRECT);
    await scene.crash();
    const crashOther = async (Port) => {
      const body = {
        Name: `other${Port}`,
        Address: '127.0.0.1',
        Port,
        Check: { TCP: `127.0.0.1:${Port}`, Interval: '1h' },
      };
      await cluster.ok('PUT', 'agent/service/register', { ...DIRECT, body });
      await cluster.ok('PUT', `agent/service/recheck/${body.Name}?hold=closed`, DIRECT);
    };
    await Promise.all(Array.from({ length: 800 }, (_, n) => crashOther(1000 + n)));
    await cluster.sleep(1000);
    scene.dropsOthers = true;
    await cluster.sleep(15_000);
    scene.isOpen = true;
    await scene.heartbeat();
    expect(await scene.after(1000)).toEqual(['passing', 'passing']);
  }));

describe('with resume_ttl_on_listen', () => {
  const resuming = (scenario) => run(scenario, { resumeTtlOnListen: true });
  const nodeOf = async (cluster) =>
    (await cluster.ok('GET', 'catalog/service/a-app', { via: 'server1' })).find(
      ({ ServiceID }) => ServiceID === 'app',
    ).Node;
  const moveBy =
    (cause, forMs) =>
    async ({ cluster }) => {
      const node = await nodeOf(cluster);
      cause(cluster.agent(node));
      await cluster.sleep(forMs);
      expect(await nodeOf(cluster)).not.toBe(node);
    };
  const EVENTS = {
    nothing: () => {},
    'a new registration': (scene) => scene.register({ TTL: '61s' }),
    'a drain': moveBy((agent) => agent.local.setHostFloatingServices(false), 5000),
    "its agent's failure": moveBy((agent) => agent.host.pause(120_000), 30_000),
  };

  test.each([
    ['gateway', 'pass', 'nothing', 'passing'],
    ['gateway', 'fail', 'a drain', 'critical'],
    ['gateway', 'warn', 'a drain', 'warning'],
    ['gateway', 'pass', "its agent's failure", 'passing'],
    ['gateway', 'pass', 'a new registration', 'passing'],
    ['client1', 'pass', 'a new registration', 'passing'],
  ])('through %s, an open port restores the last heartbeat (%s) after %s', (via, verb, event, status) =>
    resuming(async (scene) => {
      await scene.start({ TTL: '60s' }, { via });
      await scene.heartbeat(verb);
      await scene.crash();
      await EVENTS[event](scene);
      expect(await scene.after(1000)).toEqual(['critical', status]);
      scene.isOpen = true;
      expect(await scene.after(1000)).toEqual([status, status]);
      expect(await scene.after(62_000)).toEqual(['critical', 'critical']);
    }),
  );

  test.each(['nothing', "its agent's failure"])(
    'an expired check stays critical and unprobed after %s',
    (event) =>
      resuming(async (scene) => {
        await scene.start(TTL);
        await scene.crash();
        expect(await scene.after(21_000)).toEqual(['critical', 'critical']);
        await EVENTS[event](scene);
        Object.assign(scene, { isOpen: true, probes: 0 });
        expect(await scene.after(5000)).toEqual(['critical', 'critical']);
        expect(scene.probes).toBe(0);
      }),
  );

  test.each([9, 10, 11, 15, 27])(
    'seed %i: no lost or late heartbeat hides an application for longer than its twin',
    async (seed) => {
      expect((await runReachability(seed, undefined, true)).violations).toEqual([]);
    },
  );
});

test('a reported failure is removed on time, although the agent has had its leader for less than one TTL', () =>
  run(async (scene, cluster) => {
    await scene.start({ TTL: '1h', DeregisterCriticalServiceAfter: '1m' });
    await scene.heartbeat('fail');
    await cluster.sleep(100_000);
    expect(await cluster.ok('GET', 'catalog/service/a-app')).toEqual([]);
  }));
