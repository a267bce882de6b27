/** Keeps a service that relies on its agent's machine from getting a floating copy while that agent is absent. */

import { ConsulError } from '../../shared/errors.ts';
import { NOTHING_CHANGED } from '../../shared/http/write-outcome.ts';
import { isOneMachine, machineAt } from '../../shared/instances/machine-checks.ts';
import { mayReferToMachine } from '../../shared/instances/mistakes.ts';
import { storedDefinition } from '../../shared/instances/stored-definition.ts';
import { itemKey } from '../../shared/model/final-removals.ts';
import type { FloatingRegistration } from '../../shared/model/floating.ts';
import { departuresOf } from '../state/catalog/absent-items.ts';
import { SERF_HEALTH } from '../state/catalog/checks.ts';
import { compoundKey, keysUnder, nameKey } from '../state/collections/byte-text.ts';
import type { Tables } from '../state/tables.ts';

/**
 * The copy would outlast the agent's return, and describe the wrong machine or make every later update ambiguous.
 * The leader decides, because any agent or gateway may pass such a registration on.
 *
 * @throws ConsulError 503
 */
export function requireNoCopy(tables: Tables, { cas, node, parts }: FloatingRegistration): void {
  const [main] = parts;
  // Restoring a stored service sends `cas`.
  if (main === undefined || cas !== undefined) return;
  const { Address, ID, Port, Service } = main.service;
  if (tables.floatingByService.get(nameKey(ID)) !== undefined || machineAt(Address) === node.Address) return;
  const hasOriginal = namesakes(tables, ID, node.Node).some(
    (each) => each.ID === ID && each.Service === Service && each.Address === Address && each.Port === Port,
  );
  if (!hasOriginal || !mayReferToMachine(storedDefinition(main))) return;
  const agents = tables.nodes.values().filter((each) => hasAgent(tables, nameKey(each.node.Node)));
  if (isOneMachine(agents.map((each) => ({ address: each.node.Address })))) return;
  const text = `Service ${JSON.stringify(ID)} relies on the machine of another agent, which is unavailable. Retry when that agent is back, or deregister the service first. ${NOTHING_CHANGED}`;
  throw new ConsulError('refused', 503, text, { applied: 'no' });
}

/** The instances that other nodes have with this ID, or had when they left. */
function namesakes(tables: Tables, id: string, host: string) {
  const listed = tables.nodesByServiceId
    .values(keysUnder(nameKey(id)))
    .filter((key) => key !== nameKey(host))
    .flatMap((key) => tables.instances.get(compoundKey(key, nameKey(id)))?.service ?? []);
  const departed = departuresOf(tables, itemKey('service', id));
  return [...listed, ...departed.filter(({ Node }) => nameKey(Node) !== nameKey(host))];
}

function hasAgent(tables: Tables, nodeKey: string): boolean {
  return tables.checks.get(compoundKey(nodeKey, nameKey(SERF_HEALTH))) !== undefined;
}
