/** Failures of the registry's own components, which are no evidence against an instance. */

import { CLIENTS, NODES } from '../secured/cluster.ts';
import { between, type Fault, GATEWAYS, pick, type World } from './faults.ts';
import { TTL_MS } from './instances.ts';

/** Every application reconnects within a second. */
export const proxyReset: Fault = async ({ cluster, oracle, proxy, trace }) => {
  trace('the proxy resets every connection');
  oracle.unsettle(1500);
  proxy.reset();
  await cluster.sleep(1500);
};

/** Ends before a TTL does. The registry cannot tell a longer outage from the death of the applications. */
export const proxyOutage: Fault = async ({ cluster, oracle, proxy, random, trace }) => {
  const forMs = between(random, 1000, TTL_MS / 2);
  trace(`the proxy is down for ${Math.round(forMs)} ms`);
  oracle.unsettle(forMs + 1500);
  // Applications retry a heartbeat after a second.
  oracle.loseHeartbeatsSilently(forMs + 1000);
  proxy.isUp = false;
  proxy.reset();
  await cluster.sleep(forMs);
  proxy.isUp = true;
  await cluster.sleep(TTL_MS / 2);
};

export const gatewayCrash: Fault = (world) => {
  const { cluster, proxy, random } = world;
  const names = pick(random, [GATEWAYS, [pick(random, GATEWAYS)]]);
  return withoutPath(world, `${names} crash`, async (forMs) => {
    for (const name of names) {
      cluster.gateway(name).end();
      proxy.reset(name);
    }
    await cluster.sleep(forMs);
    if (names === GATEWAYS && forMs > TTL_MS + 1000) world.oracle.checkCurrency(false);
    for (const name of names) cluster.restartGateway(name);
  });
};

export const gatewayHang: Fault = (world) => {
  const name = pick(world.random, GATEWAYS);
  return withoutPath(world, `${name} hangs`, (forMs) => {
    world.cluster.gateway(name).host.pause(forMs);
    return world.cluster.sleep(forMs);
  });
};

/** The new agents of the services have never had a heartbeat. */
export const drainDuringCrash: Fault = (world) => {
  const { cluster, oracle, proxy, random } = world;
  const [name, node] = [pick(random, GATEWAYS), pick(random, CLIENTS)];
  return withoutPath(world, `${name} crashes and ${node} opts out`, async (forMs) => {
    oracle.disturb(forMs);
    cluster.gateway(name).end();
    proxy.reset(name);
    cluster.agent(node).local.setHostFloatingServices(false);
    await cluster.sleep(forMs);
    cluster.restartGateway(name);
  });
};

/** A firewall rejects or drops one agent's connections to the applications. */
export const firewall: Fault = async ({ cluster, instances, oracle, random, trace }) => {
  const [node, failure] = [
    pick(random, [...CLIENTS, ...NODES]),
    pick(random, ['refused', 'refused', 'dropped'] as const),
  ];
  const forMs = between(random, 15_000, 30_000);
  trace(`${node} cannot reach the applications: ${failure}`);
  oracle.unsettle(forMs);
  for (const { cuts, hasTtl } of instances) if (hasTtl) cuts.set(node, failure);
  await cluster.sleep(forMs);
  for (const { cuts } of instances) cuts.delete(node);
};

/** One agent's connections are rejected, and all others' time out, so that nothing confirms a refusal. */
export const firewalls: Fault = async ({ cluster, instances, oracle, random, trace }) => {
  const rejected = pick(random, CLIENTS);
  trace(`no agent reaches the applications, and ${rejected} is rejected`);
  oracle.unsettle(15_000);
  for (const { cuts, hasTtl } of instances)
    for (const node of hasTtl ? NODES : []) cuts.set(node, node === rejected ? 'refused' : 'dropped');
  await cluster.sleep(15_000);
  for (const { cuts } of instances) cuts.clear();
};

/** The snapshot returns services to an agent that has been drained since. */
export const restoreInMaintenance: Fault = async ({ cluster, oracle, random, trace }) => {
  const node = pick(random, CLIENTS);
  const archive = await cluster.save();
  trace(`${node} enters maintenance, and a snapshot is restored`);
  oracle.disturb(15_000);
  await cluster.ok('PUT', 'agent/maintenance?enable=true', { via: node });
  await cluster.sleep(between(random, 0, 5000));
  await cluster.restore(archive);
  await cluster.sleep(15_000);
  const checks = await cluster.ok<{ CheckID: string }[]>('GET', `health/node/${node}`);
  if (!checks.some(({ CheckID }) => CheckID === '_node_maintenance'))
    oracle.report(`${node} is not in maintenance`);
  await cluster.ok('PUT', 'agent/maintenance?enable=false', { via: node });
  await cluster.sleep(20_000);
};

async function withoutPath(
  { cluster, oracle, random, trace }: World,
  text: string,
  inject: (forMs: number) => Promise<void>,
): Promise<void> {
  const forMs = pick(random, [
    between(random, 1000, TTL_MS),
    between(random, TTL_MS, 40_000),
    between(random, TTL_MS, 40_000),
  ]);
  trace(`${text} for ${Math.round(forMs)} ms`);
  oracle.losePath(forMs);
  await inject(forMs);
  await cluster.sleep(TTL_MS / 2);
  oracle.checkCurrency(true);
}
