/** Reads the input of `apply` and the registry, and plans the writes that make them match. */

import { readKeyPolicy } from '../../../../shared/apply/key-policy.ts';
import { withKeptMaintenance } from '../../../../shared/apply/maintenance.ts';
import { type InputPlan, idOfInput, type Plan, planServices } from '../../../../shared/apply/plan.ts';
import { registeredOf } from '../../../../shared/apply/registered.ts';
import { type RegisteredInstance, readInstances } from '../../../../shared/apply/registry.ts';
import { ANY_KEY } from '../../../../shared/catalog/meta-keys.ts';
import { pause } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { requireAddressable } from '../../../../shared/http/id-paths.ts';
import { idOf, ownerOf } from '../../../../shared/instances/canonical-definition.ts';
import { absenceOf, NOT_IN_CONSUL } from '../../../../shared/model/api/support.ts';
import { checksOf, type ServiceDefinition } from '../../../../shared/model/definitions.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { validateApiService, validateTaggedAddresses } from '../../../definitions/service-validation.ts';
import { problemLines } from '../../plan-prompt.ts';
import { isUrl, sourceHeaders } from './download.ts';
import { type FileInput, readInput } from './files.ts';
import type { ApplyFlags } from './flags.ts';
import { overriddenFlags, withTags } from './instance-flags.ts';
import { type KeyPlan, planKeys } from './keys.ts';
import { excessiveRemoval, removalsOf, removalWarning } from './removal-limit.ts';
import { withoutValues } from './request-values.ts';
import { senderFor } from './send.ts';

/** A file that is being rewritten in place looks like a shorter one. */
const SETTLE_MS = 2000;

export interface Prepared {
  readonly plan: Plan;
  readonly services: InputPlan;
  readonly keys: KeyPlan;
  /** All instances that the token can read. Empty if the plan does not depend on them. */
  readonly instances: readonly RegisteredInstance[];
  readonly skipped: readonly string[];
  /** The problems of the rows that an unattended run leaves out. */
  readonly unreadable: readonly string[];
  readonly warnings: readonly string[];
  /** Why the plan must not be executed, if it removes too much. */
  readonly excess: string | undefined;
}

/** The input cannot be applied. Its warnings may explain why. */
export class InputError extends Error {
  override readonly name = 'InputError';
  readonly warnings: readonly string[];

  constructor(message: string, warnings: readonly string[]) {
    super(message);
    this.warnings = warnings;
  }
}

/** Writes nothing. @throws InputError, or the error of a read */
export async function prepare(flags: ApplyFlags, client: ApiClient, io: CliIo): Promise<Prepared> {
  const { limit, owner, prune, encoding, sheet, prefix, tree: trees, 'allow-empty': allowsEmpty } = flags;
  const isRecurring = flags.every > 0;
  const isUnattended = flags.yes && !flags.check;
  let reading: Promise<RegisteredInstance[]> | undefined;
  const readOnce = (): Promise<RegisteredInstance[]> => (reading ??= readInstances(senderFor(client)));
  const input = await readInput(flags.f, {
    ...flags.table,
    encoding,
    sheet,
    prefix,
    trees,
    trimsNewline: flags['trim-newline'],
    allowsEmpty,
    isRecurring,
    readStdin: io.readStdin,
    request: {
      headers: sourceHeaders(flags.f, flags['header-file'], io.env),
      timeoutMs: flags['source-timeout'],
      clock: io.clock,
    },
    settle: isRecurring ? () => pause(io.clock, SETTLE_MS, io.interrupted) : undefined,
    readRegistered: async () =>
      registeredOf(
        (await readOnce()).map(({ Definition }) => Definition),
        owner,
      ),
  });
  if (input.services.length + input.keys.length === 0) {
    requireValid(input.problems, input.warnings, isUnattended);
    if (prune && !flags.check && !allowsEmpty)
      throw new InputError(
        `The input is empty. To remove all entries of owner "${owner}", add -allow-empty.`,
        input.warnings,
      );
  }
  // The other sources would hide the loss of one. Whoever starts a single run is warned about an empty file.
  const empty = input.emptyFiles.find((name) => isRecurring || isUrl(name));
  if (empty !== undefined && prune && !flags.check && !allowsEmpty) {
    requireValid(input.problems, input.warnings, isUnattended);
    throw new InputError(`${empty} has no entries. To accept that, add -allow-empty.`, input.warnings);
  }
  const options = {
    owner,
    prune,
    takeOver: flags['take-over'],
    hidesValues: flags['hide-values'] || input.hasSettings,
    allowsAgentAddress: flags['allow-agent-address'],
    allowsCredentials: flags['allow-credentials'],
    isUnattended,
    unreadable: input.unreadable,
    emptyTargets: input.emptyTargets,
    validate,
  };
  // Consul has no instances that `apply` manages, but its keys can be pruned.
  const noneInConsul = (error: unknown) => (absenceOf(error) === NOT_IN_CONSUL ? [] : Promise.reject(error));
  const instances =
    input.services.length > 0 ? await readOnce() : prune ? await readOnce().catch(noneInConsul) : [];
  const owned = instances.map(({ Definition }) => Definition).filter((each) => ownerOf(each) === owner);
  const overridden = overriddenFlags(input, flags, owned);
  const declared = input.services.map((each) => withTags(each, flags.tag));
  const tentative = planServices(declared, instances, options);
  const planned = tentative.steps.some(({ addsKey }) => addsKey)
    ? planServices(declared, instances, { ...options, keyPolicy: await readKeyPolicy(senderFor(client)) })
    : tentative;
  const services = withKeptMaintenance(planned, instances, io.clock);
  const keys = await planKeys(client, input.keys, {
    ...options,
    prune: prune && !services.isPruningSuspended,
  });
  const plan: Plan = {
    steps: [...services.steps, ...keys.steps],
    unchanged: services.unchanged + keys.unchanged,
    problems: [
      ...input.problems,
      ...withoutValues([...overridden.problems, ...services.problems, ...keys.problems], input.repeated),
    ],
  };
  const hasOnlyRowProblems = plan.problems.length === input.unreadable.length + services.rowProblems;
  // Input in which nothing is recognized is no inventory with a bad row.
  const isRecognized =
    services.unchanged > 0 ||
    services.steps.some(({ action, before }) => action !== 'remove' && (before || owned.length === 0));
  if (!(isUnattended && hasOnlyRowProblems && isRecognized))
    requireValid(plan.problems, input.warnings, isUnattended);
  // An outdated owner marker is no key.
  const keySteps = keys.steps.filter(({ action, change }) => action !== 'remove' || change);
  const removals = [
    removalsOf(services.steps, owned.length, `instances of owner "${owner}"`),
    removalsOf(keySteps, keys.owned, `keys of owner "${owner}"`),
  ];
  const doubt = doubtOf(input, owned, keys);
  const excess = excessiveRemoval(removals, {
    limit,
    isUnattended: flags.yes,
    isRecurring,
    allowsEmpty,
    doubt,
  });
  const warnings = [
    ...input.warnings,
    ...withoutValues([...overridden.warnings, ...services.warnings], input.repeated),
    ...(services.isPruningSuspended
      ? ['nothing is pruned, because a row that cannot be read may stand for any instance']
      : []),
    ...(excess ? [] : removals.flatMap(removalWarning)),
  ];
  const skipped = [...input.skipped, ...withoutValues(services.skipped, input.repeated)];
  return { plan, services, keys, instances, skipped, unreadable: plan.problems, warnings, excess };
}

/** Why the input may be incomplete. */
function doubtOf(
  { anonymous, byUrl }: FileInput,
  owned: readonly ServiceDefinition[],
  keyPlan: KeyPlan,
): string | undefined {
  if (anonymous)
    return `${anonymous.name} redirects to ${anonymous.anonymousOrigin}, which gets no credentials and may list less`;
  const ids = new Set(owned.map((each) => idOf(each).toLowerCase()));
  const newKeys = new Set(keyPlan.steps.flatMap(({ action, name }) => (action === 'add' ? name : [])));
  // The instances of the other sources would hide that this one keeps none.
  const [url] =
    [...byUrl].find(
      ([, { services, keys }]) =>
        services.length + keys.length > 0 &&
        services.every((each) => !ids.has(idOfInput(each).toLowerCase())) &&
        keys.every(({ key }) => newKeys.has(key)),
    ) ?? [];
  return url && `${url} has none of the registered entries and may be an error page`;
}

function validate(definition: ServiceDefinition): string | undefined {
  try {
    requireAddressable(
      definition.ID ?? definition.Name,
      ...checksOf(definition).map(({ CheckID }) => CheckID),
    );
    validateApiService(definition, ANY_KEY);
    validateTaggedAddresses(definition);
    return undefined;
  } catch (error) {
    return messageOf(error).replace(/\s+/g, ' ');
  }
}

function requireValid(problems: readonly string[], warnings: readonly string[], isUnattended: boolean): void {
  if (problems.length === 0) return;
  const isRowAtFault = problems.some((problem) => /, row \d+, column [a-z]/.test(problem));
  const hint = isRowAtFault && !isUnattended ? 'To leave a row out, add -skip-row NUMBER.\n' : '';
  throw new InputError(`${problemLines(problems)}${hint}Nothing was changed.`, warnings);
}
