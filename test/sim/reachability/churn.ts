/** Registers, edits and deregisters short-lived services, and checks that every acknowledged request lasts. */

import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { NODES } from '../secured/cluster.ts';
import { between, GATEWAYS, pick, type World } from './faults.ts';

const SERVICE = 'a-churn';

/** One application. After a request with an unknown outcome it continues with a new ID. */
export async function churn(world: World, name: string, token: string, endMs: number): Promise<void> {
  const { cluster, oracle, random } = world;
  let [generation, isRegistered] = [0, false];
  while (cluster.nowMs < endMs) {
    const id = `${name}-${generation}`;
    const verb: Verb = isRegistered ? pick(random, VERBS) : 'register';
    const { body, path } = requestOf(world, verb, id);
    const { status } = await cluster.call('PUT', path, { token, body, via: pick(random, GATEWAYS) });
    await cluster.sleep(between(random, 20, 2000));
    if (status !== 200) {
      [generation, isRegistered] = [generation + 1, false];
      continue;
    }
    isRegistered = verb !== 'deregister';
    const read = await cluster.call('GET', `health/service/${SERVICE}?consistent`);
    if (read.status !== 200) continue;
    const count = (JSON.parse(read.text) as HealthEntry[]).filter(({ Service }) => Service.ID === id).length;
    if (count > 1) oracle.report(`${id} is registered twice`);
    else if (isRegistered && count === 0) oracle.report(`registered ${id} was lost`);
    else if (!isRegistered && count === 1) oracle.report(`deregistered ${id} is back`);
  }
}

const VERBS = ['register', 'deregister', 'deregister', 'update', 'update', 'add-check'] as const;
type Verb = (typeof VERBS)[number];

function requestOf({ random }: World, verb: Verb, id: string): { path: string; body?: object } {
  const Check = { TTL: '1h', Status: 'passing' };
  switch (verb) {
    case 'register':
      return {
        path: 'agent/service/register',
        body: { ID: id, Name: SERVICE, Port: pick(random, [1, 2, 3]), Check },
      };
    case 'deregister':
      return { path: `agent/service/deregister/${id}` };
    case 'update':
      return { path: `agent/check/${pick(random, ['pass', 'warn'])}/service:${id}` };
    case 'add-check':
      return { path: 'agent/check/register', body: { ...Check, Name: `${id}-extra`, ServiceID: id } };
  }
}

/** After the faults, each agent has exactly the services and check statuses that the catalog lists for its node. */
export async function checkAgentsMatchCatalog({ cluster, oracle }: World): Promise<void> {
  const entries = await cluster.ok<HealthEntry[]>('GET', `health/service/${SERVICE}`);
  for (const node of NODES) {
    const { local } = cluster.agent(node);
    const listed = entries
      .filter(({ Node }) => Node.Node === node)
      .map(({ Checks, Service }) => describe(Service.ID, Checks));
    const held = [...local.services().values()]
      .filter(({ Service }) => Service === SERVICE)
      .map(({ ID }) => describe(ID, [...local.checks().values()]));
    if (listed.sort().join() !== held.sort().join())
      oracle.report(`${node} has [${held}], but the catalog lists [${listed}]`);
  }
}

function describe(id: string, checks: HealthEntry['Checks']): string {
  const own = checks.filter(({ ServiceID }) => ServiceID === id);
  return [id, ...own.map(({ CheckID, Status }) => `${CheckID}=${Status}`).sort()].join(' ');
}
