/** Faults that the model test must find. Each undoes one safeguard while the source is loaded. */

import type { Edit } from '../bugs.ts';

export interface Revert {
  readonly name: string;
  /** The difference from the model that it causes. */
  readonly caughtBy: RegExp;
  /** How many histories of seed 1 to skip, to save time. */
  readonly skip: number;
  readonly edits: readonly Edit[];
}

const edit = (file: string, find: string, replace: string): Edit => ({ file, find, replace });
const REGISTRAR = 'node/agent/registrar/registrar.ts';
const CHECKS = 'node/agent/registrar/check-registrar.ts';
const RECONCILER = 'node/agent/floating/placement-reconciler.ts';
const SYNC = 'node/agent/anti-entropy/catalog-requests.ts';
const NEEDS = 'node/rpc/required-permissions.ts';

export const REVERTS: readonly Revert[] = [
  {
    name: 'takeover',
    caughtBy: /^status of register p\d by rival.*got 200/,
    skip: 1,
    edits: [
      edit(NEEDS, '...facts.placedServices(service.ID)', ''),
      edit(
        'node/server/virtual-agent/copies.ts',
        "authorizationError(caller, [takingId('service', holder)])",
        'undefined',
      ),
    ],
  },
  {
    name: 'racing-takeover',
    caughtBy: /^statuses of a race/,
    skip: 6,
    edits: [edit('node/server/writes/keyed-queue.ts', 'earlier.length > 0', 'false')],
  },
  {
    name: 'anonymous-floating-maintenance',
    caughtBy: /^status of drain.*got 403/,
    skip: 1,
    edits: [edit(CHECKS, 'check.ServiceID, change, caller)', "check.ServiceID, change, { token: '' })")],
  },
  {
    name: 'anonymous-local-maintenance',
    caughtBy: /^catalog.*maintenance/,
    skip: 1,
    edits: [
      edit(CHECKS, 'token: caller.token,\n', "token: '',\n"),
      edit(SYNC, "check?.check.Type === 'maintenance'", 'false'),
    ],
  },
  {
    name: 'deregister-with-stored-token',
    caughtBy: /^status of deregister.*got 403/,
    skip: 0,
    edits: [
      edit(
        REGISTRAR,
        'deregister(serviceId, caller)',
        "deregister(serviceId, { token: state.service(serviceId)?.token ?? '' })",
      ),
    ],
  },
  {
    name: 'report-with-stored-token',
    caughtBy: /^catalog/,
    skip: 5,
    edits: [
      edit(SYNC, 'return [own, ...tokens]', 'return tokens.slice(0, 1)'),
      edit(SYNC, 'withNode ? undefined : this.#floatingResult(operation)', 'undefined'),
    ],
  },
  {
    name: 'reap-with-stored-token',
    caughtBy: /^abandoned instances/,
    skip: 2,
    edits: [edit(RECONCILER, '[this.#options.agentToken(), registeredWith]', '[registeredWith]')],
  },
  {
    name: 'unrunnable-check-passes',
    caughtBy: /^script check/,
    skip: 0,
    edits: [
      edit('node/agent/floating/apply-placement.ts', "{ Status: 'critical', Output: problem }", '{}'),
      // Otherwise the leader soon moves the service back to the agent that runs scripts.
      edit(
        'node/server/leader/floating/hosts.ts',
        'const order = destinations(record, pin, hosts);',
        'const order = [];',
      ),
    ],
  },
  {
    name: 'ownerless-sessions',
    caughtBy: /^status of session destroy/,
    skip: 2,
    edits: [edit(NEEDS, '!facts.isForeignSession(id, accessor)', 'true')],
  },
  {
    name: 'name-stays-reserved',
    caughtBy: /^nodes/,
    skip: 0,
    edits: [edit('node/server/leader/catalog-reconciler.ts', 'await this.#takeOverName(member);', '')],
  },
  {
    name: 'restored-placement-ignored',
    caughtBy: /^(catalog|status)/,
    skip: 1,
    edits: [edit(RECONCILER, '(wanted.get(id) ?? 0) < generation', '!wanted.has(id)')],
  },
  {
    name: 'unbound-keys',
    caughtBy: /^reuse of a \w+ key/,
    skip: 0,
    edits: [
      edit('node/server/writes/idempotency.ts', 'undefined : digest === request.digest', 'undefined : true'),
    ],
  },
  {
    name: 'ownerless-write-sessions',
    caughtBy: /^(use-up|settle) of a \w+ key/,
    skip: 0,
    edits: [
      edit('node/state/writes/write-sessions.ts', 'return isOwner(record.owner, by) ||', 'return true ||'),
    ],
  },
  {
    name: 'nomad-unprotected',
    caughtBy: /^status of deregister\S* _nomad/,
    skip: 1,
    edits: [edit('shared/catalog/nomad.ts', "id.startsWith('_nomad-')", 'false')],
  },
];
