/**
 * Sends the same random requests to one Consul agent and to a gateway with three client agents, whose services move in
 * between. `PROCONSUL_SEED` selects other requests, and `PROCONSUL_STEPS` their number.
 */

import { expect, onTestFailed, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../../launch/local-cluster.ts';
import { eventually } from '../../../../shared/testing/eventually.ts';
import { SeededRandom } from '../../../../shared/testing/simulated-env.ts';
import { findConsul } from '../../../e2e/tools.ts';
import { SEED } from '../../../seed.ts';
import { startConsul } from './consul.ts';
import { CONSUL_1_8, CONSUL_1_16 } from './differences.ts';
import { ConsulRegistry, isSettled, type Outcome, Registry, type State } from './registry.ts';
import { type ApiRequest, type Step, stepGenerator } from './requests.ts';
import { startTargets } from './targets.ts';

const program = findConsul();
const STEPS = Number(process.env.PROCONSUL_STEPS ?? 150);
const LIST: ApiRequest = { method: 'GET', path: 'agent/services' };

test.runIf(program)(`a gateway behaves like one Consul agent (seed ${SEED})`, async () => {
  const { env, probes } = await startTargets();
  const { isOld, url } = await startConsul(program, env);
  const differences = isOld ? CONSUL_1_8 : CONSUL_1_16;
  const settings = { enable_script_checks: true };
  await using cluster = await startCluster({ servers: 1, clients: 3, isSecured: true, settings, env });
  const consul = new ConsulRegistry(differences, url);
  const gateway = new Registry(differences, cluster.firstGateway.url, cluster.token);
  const nextStep = stepGenerator(new SeededRandom(SEED), probes);
  const trace: string[] = [];
  onTestFailed(() => void process.stderr.write(`${trace.join('\n')}\n`));
  const seen = new Set<string>();

  let state = await consul.state();
  while (trace.length < STEPS) {
    const ttls = Object.values(state.checks).filter(({ Type }) => Type === 'ttl');
    const step = nextStep(new Map(ttls.map(({ CheckID, ServiceID }) => [CheckID, ServiceID])));
    const what = `step ${trace.length}: ${JSON.stringify(step)}`;
    trace.push(what);
    if (step.kind === 'move') {
      if (await move(cluster, gateway, step.service)) seen.add('move');
    } else if (step.kind === 'request' && takesOtherCheck(step, state)) continue;
    else if (step.kind === 'request' && step.isForNode) {
      expect(await gateway.send(step), what).toEqual({
        status: 400,
        body: expect.stringMatching(/^Ambiguous/),
      });
      seen.add('refusal');
    } else if (step.kind === 'request' && isOld && removesUnknownId(step, state))
      expect(await gateway.send(step), what).toEqual({ status: 'unknown ID' });
    else expect(await perform(gateway, step), what).toEqual(await perform(consul, step));
    expect(await gateway.send(LIST), what).toEqual(await consul.send(LIST));
    const before = state;
    state = await eventually(async () => {
      const current = await consul.state();
      return isSettled(current) && current;
    }, `Consul to settle after ${what}`);
    const raced = 'claims' in step ? lostWithoutFailure(before, state) : [];
    const expected = { ...state, locks: [...state.locks, ...raced].sort() };
    await expect.poll(() => gateway.state(), { message: what }).toEqual(expected);
    for (const key of raced) await gateway.unlock(key);
    for (const { Type } of state.catalog) seen.add(Type);
    if (state.locks.length > 0) seen.add('lock');
  }
  if (SEED === 1)
    expect([...seen].sort().join(' ')).toBe(
      'alias docker grpc h2ping http lock maintenance move os_service refusal script tcp ttl udp',
    );
});

/** Consul moves such a check, whereas the gateway derives another ID, as docs/reference/compatibility.md says. */
function takesOtherCheck({ claims, isForNode }: ApiRequest, { checks }: State): boolean {
  if (isForNode !== undefined || claims === undefined) return false;
  return claims.checks.some((id) => id in checks && checks[id].ServiceID !== claims.service);
}

/** Consul 1.8 responds with 200, and 1.16 with 404. */
function removesUnknownId({ path }: ApiRequest, { services, checks }: State): boolean {
  const [, id] = path.split('/deregister/');
  return id !== undefined && !(id in services || id in checks);
}

/** Consul can sync a replaced check's initial status before it restores the former one. The gateway must keep these locks. */
function lostWithoutFailure(before: State, { checks, locks }: State): string[] {
  return before.locks.filter(
    (key) => !locks.includes(key) && (checks[key.split('/')[2]]?.Status ?? 'critical') !== 'critical',
  );
}

function perform(registry: Registry, step: Exclude<Step, { kind: 'move' }>): Promise<Outcome> {
  if (step.kind === 'lock') return registry.lock(step.check);
  return step.kind === 'session' ? registry.session(step.action, step.age) : registry.send(step);
}

/** Drains the service's agent. @returns false if there is no such service */
async function move(cluster: LocalCluster, gateway: Registry, id: string): Promise<boolean> {
  const nodeOf = async () =>
    (await cluster.call(cluster.firstGateway, `internal/proconsul/holders/service/${id}`)).Carrier;
  const node = await nodeOf();
  if (node === null) return false;
  const maintain = (enable: boolean) =>
    gateway.send({ method: 'PUT', path: `agent/maintenance?enable=${enable}` }, { 'X-Proconsul-Node': node });
  const services = await gateway.send(LIST);
  let isDraining = true;
  const drained = maintain(true).finally(() => {
    isDraining = false;
  });
  while (isDraining) expect(await gateway.send(LIST), `the list while ${id} moves`).toEqual(services);
  expect((await drained).status).toBe(200);
  await eventually(async () => (await nodeOf()) !== node, `${id} to leave ${node}`);
  expect((await maintain(false)).status).toBe(200);
  return true;
}
