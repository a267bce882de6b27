/** Keeps an update or an added check from describing the machine of the agent that has the instance. */

import { NOTHING_CHANGED } from '../../../../shared/http/write-outcome.ts';
import { checkKind } from '../../../../shared/instances/check-kinds.ts';
import { isLocalAddress } from '../../../../shared/instances/local-checks.ts';
import { examinesOwnMachine, isOneMachine, machineAt } from '../../../../shared/instances/machine-checks.ts';
import { quoted } from '../../../../shared/instances/passwords.ts';
import { type CheckDefinition, checksOf } from '../../../../shared/model/definitions.ts';
import { isRecord, jsonOf, textResponse, type UpstreamResponse } from '../../../http/message.ts';
import type { PoolNode } from '../../../upstream/node-pool.ts';
import { LOCAL_TIMEOUT_MS } from '../agents.ts';
import { agentEntry, readFor } from './agents.ts';
import type { Context, IdCall } from './call.ts';
import { instanceOf } from './holder-descriptions.ts';
import { holdersOf, type Location } from './lookup.ts';
import { agentUnavailable } from './messages.ts';
import { checkOutline, partsOf } from './registration-body.ts';

/** One instance as a request describes it. An added check has no address. */
interface Part {
  readonly id: string;
  readonly Address?: string;
  readonly Port?: number;
  readonly checks: readonly CheckDefinition[];
}

/** @returns the refusal, or undefined to let the write proceed */
export async function guardMachine(
  context: Context,
  call: IdCall,
  location: Location,
): Promise<UpstreamResponse | undefined> {
  const { addedCheck, body, id } = call;
  if ((body ?? addedCheck) === undefined) return undefined;
  const machines = context.pool.nodes().filter(({ address }) => address !== '');
  const node = holdersOf(location).find((holder) => machines.includes(holder));
  if (node === undefined || isOneMachine(machines)) return undefined;
  const parts: Part[] =
    body === undefined
      ? [{ id, checks: [checkOutline(addedCheck)] }]
      : partsOf(body).map((part, i) => ({
          ...part,
          id: i === 0 ? id : `${id}-sidecar-proxy`,
          checks: checksOf(part),
        }));
  for (const part of parts) {
    const response = await refusalOf(context, { ...call, id: part.id }, node, part);
    if (response !== undefined) return response;
  }
  return undefined;
}

async function refusalOf(context: Context, call: IdCall, node: PoolNode, part: Part) {
  const isElsewhere = (address: string) =>
    address !== '' && !isLocalAddress(address) && machineAt(address) !== node.address;
  const own = (address: string) => part.checks.filter((check) => examinesOwnMachine(check, address));
  const losesAddress = part.Address === '' && Boolean(part.Port);
  if (part.Address && !isElsewhere(part.Address)) return undefined;
  if (!losesAddress && own(part.Address ?? '').length === 0) return undefined;

  const entry = await agentEntry(context.sendTo, node, call);
  if (entry === undefined) return agentUnavailable(call);
  const former = instanceOf(entry ?? {}).Address;
  const address = part.Address || former;
  if (!isElsewhere(address)) return undefined;
  const refuse = (problem: string, remedy: string) =>
    textResponse(
      400,
      `The service would describe the wrong machine: ${problem} the agent that has it, and not ${quoted(address)}. ${remedy}, or name that agent in the header X-Proconsul-Node if you mean its machine. ${NOTHING_CHANGED}`,
    );
  if (losesAddress) return refuse('a port without an address would resolve to', 'Set Address');
  const kept = address === former ? await ownCheckKinds(context, call, node, address) : [];
  if (kept === undefined) return agentUnavailable(call);
  if (own(address).every((check) => kept.includes(checkKind(check)))) return undefined;
  return refuse(
    'a check of localhost, or a script, Docker or systemd check, would examine',
    "Probe the service's address, or pass it to the script as an argument",
  );
}

/**
 * The kinds of the instance's checks that may examine the agent's machine already, and therefore stay valid. Consul reports a
 * check's target only in its output. Undefined if the agent fails.
 */
async function ownCheckKinds(context: Context, call: IdCall, node: PoolNode, address: string) {
  const request = readFor(call, '/v1/agent/checks');
  const checks = jsonOf(await context.sendTo(node, request, LOCAL_TIMEOUT_MS));
  if (!isRecord(checks)) return undefined;
  const probesAddress = (output: unknown) => String(output).split(' Output: ')[0]?.includes(address);
  return Object.values(checks)
    .filter(isRecord)
    .filter(({ ServiceID }) => ServiceID === call.id)
    .filter(({ Output, Type }) => Type === 'script' || Type === 'docker' || !probesAddress(Output))
    .map(({ Type }) => Type);
}
