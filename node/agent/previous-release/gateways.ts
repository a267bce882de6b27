/**
 * Serves the gateways of 0.11.0, which look an ID up themselves and have an agent make the write. The same writes serve while
 * a server of 0.11.0 remains. Delete this folder when `MIN_PEER_LEVEL` becomes 11.
 */

import { invalidPort, isPortInRange } from '../../../shared/catalog/service-ports.ts';
import type { Env } from '../../../shared/env.ts';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { idOf } from '../../../shared/instances/canonical-definition.ts';
import type { Machine } from '../../../shared/instances/machine-checks.ts';
import {
  checkMistakes,
  floatingRefusal,
  mayReferToMachine,
  mistakesOf,
  patchWarnings,
} from '../../../shared/instances/mistakes.ts';
import {
  admittedCheck,
  movesInstance,
  newMistakes,
  requireChecksToFollow,
  withBoundChecks,
} from '../../../shared/instances/right-machine.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { CLAIM_REFUSED, mayReturn } from '../../../shared/model/floating.ts';
import type { Mistake } from '../../../shared/model/instance-definition.ts';
import type { AgentApi, HasHeaders, PreviousRelease } from '../../http/agent-api.ts';
import { explainKeyRefusal } from '../../http/meta-key-hint.ts';
import { type Reply, textReply } from '../../http/reply.ts';
import { done, gatewayOf, unreachableAgentOf } from '../../http/routes/parts.ts';
import type { Backend, ReadOptions } from '../../rpc/backend.ts';
import { catalogDefinitions, catalogHolders } from '../../rpc/endpoints.ts';
import type { PoolMember } from '../../rpc/server-members.ts';
import { SCRIPTS_TAG } from '../../rpc/server-members.ts';
import type { PlaceService } from './place-service.ts';
import type { PlacementProgress } from './placement-progress.ts';

/** The gateway has not looked the ID up. It does so after `CLAIM_REFUSED`. */
const CLAIM_HEADER = 'x-proconsul-claim';
/** The servers are to decide between simultaneous registrations of a check ID. */
const UNIQUE_CHECKS_HEADER = 'x-proconsul-unique-checks';
/** In an agent's list: the index up to which it has applied its placements. In a request: the index to reach first. */
const APPLIED_HEADER = 'x-proconsul-placements-applied';
/** In an agent's list: the index by which a service has recently moved to or from it, or 0. */
const MOVED_HEADER = 'x-proconsul-placements-moved';

const LOOK_IT_UP = textReply(CLAIM_REFUSED.status, CLAIM_REFUSED.text);

interface Parts {
  readonly local: Pick<AgentApi, 'patchService' | 'registerCheck' | 'services'>;
  readonly place: PlaceService;
  readonly progress: PlacementProgress;
  readonly backend: Backend;
  readonly env: Env;
  readonly datacenter: string;
  readonly address: () => string;
  readonly members: () => readonly PoolMember[];
}

export function previousRelease(parts: Parts): PreviousRelease {
  const { local, place, progress } = parts;
  return {
    isItsGateway: (request) => needsUniqueChecks(request) || unreachableAgentOf(request) !== undefined,
    refuseClaim: (request) => (request.header(CLAIM_HEADER) === '1' ? LOOK_IT_UP : undefined),

    async register(request, caller, { cas, definition, isRestored, replacesChecks }) {
      const present = local.services().get(idOf(definition));
      const mistakes = mayReferToMachine(definition) ? await mistakesIn(parts, caller.token, definition) : [];
      const hasValidPort =
        isPortInRange(definition.Port) ||
        isRestored ||
        (await storedFloating(parts, caller.token, idOf(definition)))?.Port === definition.Port;
      if (!hasValidPort) throw invalidPort(definition.Port);
      if (mistakes.length > 0 && !isRestored)
        throw await registrationRefusal(parts, caller.token, definition, mistakes);
      const bound = mayReferToMachine(definition)
        ? withBoundChecks(definition, machinesOf(parts))
        : definition;
      const placed = place({ ...caller, needsUniqueChecks: needsUniqueChecks(request) }, bound, {
        replacesChecks,
        cas,
        isRelayed: unreachableAgentOf(request) !== undefined,
        gateway: gatewayOf(request),
      });
      const warnings = [
        ...mistakesOf(definition, cas === undefined ? present?.Address : undefined),
        ...mistakes,
      ];
      return done(
        placed,
        warnings.map(({ Text }) => Text),
      ).catch(explainKeyRefusal);
    },

    async addCheck(request, caller, check) {
      const { Address = '', ID = '' } = local.services().get(check.ServiceID ?? '') ?? {};
      const isSuspect = mayReferToMachine({ Name: '', Address, Check: check });
      const admitted = isSuspect
        ? admittedCheck(check, Address, await storedFloating(parts, caller.token, ID), machinesOf(parts))
        : check;
      return done(
        local.registerCheck({ ...caller, needsUniqueChecks: needsUniqueChecks(request) }, admitted),
        checkMistakes(check),
      );
    },

    async patch(caller, update) {
      const before = movesInstance(update.patch)
        ? await storedFloating(parts, caller.token, update.id)
        : undefined;
      if (before !== undefined)
        requireChecksToFollow(before, update.patch, parts.address(), machinesOf(parts));
      return done(local.patchService(caller, update), patchWarnings(update.patch));
    },

    // The gateway merges the agents' lists, and has to detect the effect of a move.
    async list(request, render): Promise<Reply> {
      const wanted = request.header(APPLIED_HEADER);
      if (wanted === undefined) return render();
      await progress.catchUp(Number(wanted) || 0);
      // The list reflects at least the first index, and no move after the second.
      const { applied } = progress.indexes();
      const reply = await render();
      const { moved } = progress.indexes();
      return {
        ...reply,
        headers: [...reply.headers, APPLIED_HEADER, `${applied}`, MOVED_HEADER, `${moved}`],
      };
    },
  };
}

function needsUniqueChecks(request: HasHeaders): boolean {
  return request.header(UNIQUE_CHECKS_HEADER) === '1';
}

async function mistakesIn(parts: Parts, token: string, definition: ServiceDefinition): Promise<Mistake[]> {
  const machines = machinesOf(parts);
  if (newMistakes(definition, undefined, machines).length === 0) return [];
  return newMistakes(definition, await storedFloating(parts, token, idOf(definition)), machines);
}

/** 400, or 503 if the registration may be an update of a restarting agent's own service, which is valid once that agent is back. */
async function registrationRefusal(
  parts: Parts,
  token: string,
  definition: ServiceDefinition,
  mistakes: readonly Mistake[],
): Promise<ConsulError> {
  const { backend, env } = parts;
  const refusal = floatingRefusal(mistakes);
  const query = { kind: 'service', id: idOf(definition) } as const;
  const { Departed = [] } = (await backend.read(catalogHolders, query, leaderRead(parts, token))).value;
  // Gossip forgets an agent that does not return.
  const members = parts.members();
  if (
    !Departed.some(
      (each) => mayReturn(each, env.clock.nowMs()) && members.some(({ name }) => name === each.Node),
    )
  )
    return badRequest(refusal);
  const text = `An agent that has left may have this ID. If so, retry when it is back. ${NOTHING_CHANGED} Otherwise, correct the registration. ${refusal}`;
  return new ConsulError('refused', 503, text, { applied: 'no' });
}

function machinesOf(parts: Parts): Machine[] {
  return parts.members().map(({ address, tags }) => ({ address, runsScripts: SCRIPTS_TAG in tags }));
}

async function storedFloating(
  parts: Parts,
  token: string,
  id: string,
): Promise<ServiceDefinition | undefined> {
  const { backend } = parts;
  const { value } = await backend.read(catalogDefinitions, { id, name: '' }, leaderRead(parts, token));
  return value.find(({ Source }) => Source === 'floating')?.Definition;
}

function leaderRead(parts: Parts, token: string): ReadOptions {
  return { datacenter: parts.datacenter, token, consistency: 'default' };
}
