/** Validates declared services and computes the changes that make the registry match them. */

import { formatDurationNs } from '../formats/durations.ts';
import {
  changedFields,
  identifiedChecks,
  idOf,
  ownerOf,
  withOwner,
} from '../instances/canonical-definition.ts';
import { probesLocalhost } from '../instances/local-checks.ts';
import { mistakesOf, RULES } from '../instances/mistakes.ts';
import { hidePasswords, hideSecrets, quoted } from '../instances/passwords.ts';
import { publicUrl } from '../instances/redaction.ts';
import { atImpliedAddress } from '../instances/right-machine.ts';
import { isAnyAddress } from '../instances/service-fields.ts';
import { unmanagedReason } from '../instances/unmanaged.ts';
import { definitionProblem } from '../instances/validation.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../model/definitions.ts';
import { credentialProblem, isCredential, shownTag, withoutCredentialLabels } from './credentials.ts';
import type { EmptyTarget, RowInput, ServiceInput, UnreadableRow } from './input.ts';
import { type KeyPolicy, keyWarnings, newKeys, refusedKey } from './key-policy.ts';
import { withoutGuard } from './maintenance-guard.ts';
import { withKeptCells, withKeptEndpoints } from './missing-columns.ts';
import {
  deregister,
  idKey,
  type RegisteredInstance,
  readOnlyReason,
  register,
  type Send,
} from './registry.ts';
import { type CellProblem, definitionOfRow, parsePort, type Row, rowId, rowProblems } from './row.ts';
import { shownId, withDistinctPages, withDistinctTargets, withScrapeTag } from './scrape-target.ts';
import {
  emptiedTargets,
  endpointKey,
  placeholderProblem,
  possibleOrigins,
  unclaimed,
} from './skipped-rows.ts';

/** `adopt` only records the owner of an entry that already matches, so it is not drift. */
export const ACTIONS = ['add', 'change', 'remove', 'adopt'] as const;
export type Action = (typeof ACTIONS)[number];

export interface Step {
  readonly action: Action;
  /** The service ID or key. */
  readonly name: string;
  /** Descriptions of the changes, without passwords in URLs or check secrets. */
  readonly details: readonly string[];
  /** The diff of a key's value, if it has several lines. */
  readonly diff?: readonly string[];
}

export interface ServiceStep extends Step {
  /** The instance that the step replaces or removes. */
  readonly before?: RegisteredInstance | undefined;
  /** The service name that it registers. */
  readonly service?: string;
  /** The definition that it registers. A function, so that a serialized step has none of the input's secrets. */
  readonly after?: () => ServiceDefinition;
  /** It adds an extended Meta key. One such step is written before all others, because not every refusal is predictable. */
  readonly addsKey?: true;
  /** It gives up a maintenance that another step copies, so it is written after the other changes. */
  readonly isLate?: true;
  /** It leaves the instance with fewer checks. */
  readonly removesChecks?: true;
  readonly write: (send: Send) => Promise<unknown>;
}

export interface Plan<S extends Step = Step> {
  readonly steps: readonly S[];
  readonly unchanged: number;
  /** A plan with problems must not be executed, unless all are `InputPlan.rowProblems`. */
  readonly problems: readonly string[];
}

export interface ServicePlan extends Plan<ServiceStep> {
  /** Probable mistakes that do not prevent the writes. */
  readonly warnings: readonly string[];
}

export interface InputPlan extends ServicePlan {
  /** The owner's instances that are not in the input. */
  readonly missing: readonly RegisteredInstance[];
  /** How many of the problems concern a single row or target. The steps leave its instance as it is. */
  readonly rowProblems: number;
  /** How many rows and targets have problems, including `PlanOptions.unreadable`. */
  readonly unreadableRows: number;
  /** Nothing is pruned, because an unreadable row could stand for any instance. */
  readonly isPruningSuspended: boolean;
  /** The rows that are registered under another ID. */
  readonly skipped: readonly string[];
}

export interface PlanOptions {
  /** '' leaves all owners as they are. */
  readonly owner: string;
  readonly prune?: boolean;
  /** Allows changing entries of another owner, and transfers them. */
  readonly takeOver?: boolean;
  /** Confirms that floating services without an address are intended. */
  readonly allowsAgentAddress?: boolean;
  readonly allowsCredentials?: boolean;
  /** Nobody confirms the plan. */
  readonly isUnattended?: boolean;
  /** The rows that their readers have refused. */
  readonly unreadable?: readonly UnreadableRow[];
  readonly emptyTargets?: readonly EmptyTarget[];
  readonly keyPolicy?: KeyPolicy | undefined;
  /** Further validation of a definition that is about to be written. Returns the problem. */
  readonly validate?: (definition: ServiceDefinition) => string | undefined;
}

export function planServices(
  declared: readonly ServiceInput[],
  instances: readonly RegisteredInstance[],
  options: PlanOptions,
): InputPlan {
  const { owner } = options;
  const registered = Map.groupBy(instances, idKey);
  const presentAs = (id: string): RegisteredInstance | undefined => {
    const all = registered.get(id.toLowerCase());
    return all?.find(({ Source }) => Source === 'floating') ?? all?.[0];
  };
  const definitionAs = (id: string) => presentAs(id)?.Definition;
  const definitions = instances.map(({ Definition }) => Definition);
  const safe = options.allowsCredentials
    ? { inputs: declared, warnings: [] }
    : withoutCredentialLabels(declared);
  const kept = withKeptEndpoints(
    withDistinctTargets(safe.inputs, definitions),
    definitionAs,
    definitions.filter((each) => owner === '' || ownerOf(each) === owner),
    Boolean(options.prune),
  );
  const inputs = withDistinctPages(kept.inputs, definitionAs);
  const byId = Map.groupBy(inputs, (input) => idOfInput(input).toLowerCase());
  const strangers = instances.filter((instance) => !byId.has(idKey(instance)));
  const absent = new Set(strangers.filter(({ Definition }) => owner !== '' && ownerOf(Definition) === owner));
  const context: Context = {
    options,
    pruned: new Set(options.prune ? absent : []),
    strangers: Map.groupBy(strangers, ({ Definition }) => endpointKey(Definition)),
    checkOwners: new Map(),
  };
  const steps: ServiceStep[] = [];
  const problems: string[] = [];
  const skipped: string[] = [];
  const warnings = [...safe.warnings, ...kept.warnings];
  const unreadable = [...(options.unreadable ?? [])];
  let [unchanged, rowProblems] = [0, 0];
  for (const input of inputs) {
    const id = idOfInput(input);
    const [first = input, second] = id === '' ? [] : (byId.get(id.toLowerCase()) ?? []);
    const present = presentAs(id);
    const outcome = first === input ? planInput(input, present, context) : repeatedId(input, first, present);
    if (outcome.kind === 'refused') {
      problems.push(...outcome.problems);
      if (!isListed(input) || outcome.row === undefined) continue;
      rowProblems += outcome.problems.length;
      unreadable.push(outcome.row);
    } else if (outcome.kind === 'twin') {
      absent.delete(outcome.twin);
      skipped.push(
        `${input.location}: its service, address and port are registered as ${quoted(shownId(outcome.twin.Definition))}; to change that instance, give the row its id`,
      );
    } else {
      warnings.push(...outcome.warnings);
      // Either of two rows with one ID may be the wrong one.
      if (outcome.step && !(second && present)) steps.push(outcome.step);
      else unchanged++;
    }
  }
  const emptied =
    options.isUnattended && options.prune ? emptiedTargets(options.emptyTargets ?? [], [...absent]) : [];
  for (const { location, id } of emptied) {
    problems.push(`${location}: the target is empty, and may stand for an instance; fill it in or remove it`);
    rowProblems++;
    unreadable.push({ id });
  }
  const { missing, isCertain } = unclaimed([...absent], unreadable, (id) => registered.has(id.toLowerCase()));
  for (const instance of options.prune && isCertain ? missing : []) {
    const name = shownId(instance.Definition);
    const reason = unmanagedReason(instance);
    if (reason !== undefined) problems.push(`cannot prune ${JSON.stringify(name)}. ${reason}`);
    else
      steps.push({
        action: 'remove',
        name,
        details: [],
        before: instance,
        write: (send) => deregister(send, instance),
      });
  }
  const isPruningSuspended = Boolean(options.prune) && !isCertain;
  return {
    steps,
    unchanged,
    missing,
    warnings,
    skipped,
    rowProblems,
    unreadableRows: unreadable.length,
    isPruningSuspended,
    problems: problems.map(hidePasswords),
  };
}

/** What the inputs of one plan share. */
interface Context {
  readonly options: PlanOptions;
  /** The instances to prune if every row is applied. */
  readonly pruned: ReadonlySet<RegisteredInstance>;
  /** The instances whose IDs are not in the input, by `endpointKey`. */
  readonly strangers: ReadonlyMap<string, readonly RegisteredInstance[]>;
  /** By check ID, the location that has used it. */
  readonly checkOwners: Map<string, string>;
}

type Outcome =
  | { readonly kind: 'planned'; readonly step: ServiceStep | undefined; readonly warnings: readonly string[] }
  | { readonly kind: 'refused'; readonly problems: readonly string[]; readonly row?: UnreadableRow }
  | { readonly kind: 'twin'; readonly twin: RegisteredInstance };

export const idOfInput = (input: ServiceInput): string =>
  'row' in input ? rowId(input.row) : idOf(input.definition);

/** A row or target is one of many in an inventory. A definition is written to be applied with the rest of its file. */
const isListed = (input: ServiceInput): boolean => 'row' in input || input.isTarget === true;

/** An edit of the address leaves the `id` cell as it is, so a new ID is a new row. */
const hasIdCell = (input: ServiceInput): boolean =>
  'row' in input && input.fields?.has('id') === true && input.row.id !== '';

const cellText = ({ column, message }: CellProblem): string => `, column ${column}: ${message}`;

function repeatedId(
  input: ServiceInput,
  first: ServiceInput,
  present: RegisteredInstance | undefined,
): Outcome {
  const problem = `${input.location}${'row' in input ? ', column id' : ''}: duplicate ID ${JSON.stringify(idOfInput(input))}, first used in ${first.location}; remove one, or give each its own id`;
  const cells = 'row' in input ? rowProblems(input.row, present?.Definition, input.needsAddress) : [];
  return {
    kind: 'refused',
    problems: [problem, ...cells.map((cell) => input.location + cellText(cell))],
    row: {},
  };
}

function planInput(input: ServiceInput, present: RegisteredInstance | undefined, context: Context): Outcome {
  const { location } = input;
  const { options, checkOwners } = context;
  const refusal = (problems: readonly string[], address?: string): Outcome => ({
    kind: 'refused',
    problems: problems.map((problem) => location + problem),
    // `0.0.0.0` is a placeholder, which does not tell the row's instance.
    row: {
      id: idOfInput(input),
      address: isAnyAddress(address ?? '') ? '' : address,
      isIdStable: hasIdCell(input),
    },
  });
  if ('row' in input) {
    const cells = cellProblems(input, present, context);
    const refused = refusedKey(options.keyPolicy, { Name: '', Meta: input.row.meta }, present);
    // The header is at fault, so the row is not merely left out.
    if (refused)
      return {
        kind: 'refused',
        problems: [...cells, { column: `meta.${refused.key}`, message: refused.reason }].map(
          (cell) => location + cellText(cell),
        ),
      };
    const address = cells.some(({ column }) => column === 'address' || column === 'name')
      ? ''
      : input.row.address;
    if (cells.length > 0) return refusal(cells.map(cellText), address);
  } else if (input.isTarget && options.isUnattended) {
    const { Name, Address = '', Port = 0 } = input.definition;
    const placeholder = placeholderProblem(
      Address,
      present ? [present] : possibleOrigins(Name, Port, context.pruned),
    );
    if (placeholder) return refusal([`: ${placeholder}`]);
  }
  const described = atImpliedAddress(
    wantedDefinition(input, present && withoutGuard(present.Definition)),
    present?.ImpliedAddress,
  );
  const wanted = withOverriddenTags(described, present?.Definition);
  const twin = present === undefined && twinOf(input, wanted, context);
  if (twin) return { kind: 'twin', twin };
  const problems: string[] = [];
  for (const { CheckID } of identifiedChecks(wanted)) {
    const other = checkOwners.get(CheckID.toLowerCase());
    if (other === undefined) checkOwners.set(CheckID.toLowerCase(), location);
    else
      problems.push(
        `: duplicate check ID ${JSON.stringify(CheckID)}, first used in ${other}; give each check its own id`,
      );
  }
  const step = planService(wanted, present, options, ('row' in input && input.secretKeys) || []);
  if (typeof step === 'string') return refusal([...problems, `: ${step}`], wanted.Address);
  if (problems.length > 0) return refusal(problems, wanted.Address);
  const warnings: string[] = [];
  if (wanted !== described && changedFields(described, wanted).length > 0)
    warnings.push('the registered tags differ and are kept, because enable_tag_override is set');
  if (step !== undefined) {
    if ('isIdGuessed' in input && present?.Maintenance)
      warnings.push(
        'the target is repeated and its labels change; check that its maintenance is for this host',
      );
    warnings.push(...mistakesOf(wanted).map(({ Text }) => Text));
    if (step.addsKey) warnings.push(...keyWarnings(options.keyPolicy, present));
    // Tables have their own warning about addresses.
    if (present === undefined || present.Source === 'floating')
      warnings.push(...floatingWarnings(wanted, 'row' in input || options.allowsAgentAddress));
  }
  return {
    kind: 'planned',
    step,
    warnings: warnings.map((text) => `service ${quoted(shownId(wanted))}: ${text}`),
  };
}

function cellProblems(
  input: RowInput,
  present: RegisteredInstance | undefined,
  { options, pruned }: Context,
): CellProblem[] {
  const { row } = input;
  const cells = rowProblems(
    withKeptCells(input, present?.Definition),
    present?.Definition,
    input.needsAddress,
  );
  if (input.isAmbiguous)
    cells.push({
      column:
        row.address === ''
          ? 'address'
          : row.port === '' || input.defaulted?.includes('port')
            ? 'port'
            : 'name',
      message: 'without this column, the row fits several instances; add it',
    });
  const origins = hasIdCell(input) ? [] : possibleOrigins(row.name, parsePort(row.port), pruned);
  const placeholder =
    options.isUnattended &&
    cells.length === 0 &&
    placeholderProblem(row.address, present ? [present] : origins);
  return placeholder ? [{ column: 'address', message: placeholder }] : cells;
}

/** The instance that an addition would duplicate. One that the run prunes is renamed, if the input has an ID of its own. */
function twinOf(
  input: ServiceInput,
  wanted: ServiceDefinition,
  { strangers, pruned }: Context,
): RegisteredInstance | undefined {
  const key = isListed(input) && strangers.size > 0 ? endpointKey(wanted) : '';
  if (key === '') return undefined;
  const hasOwnId = !('row' in input) || input.row.id !== '';
  return strangers.get(key)?.find((each) => !(hasOwnId && pruned.has(each)));
}

/** Decides what happens to an existing entry. `conflict`: it differs and has another owner. */
export function actionFor(
  isSame: boolean,
  currentOwner: string,
  { owner, takeOver }: PlanOptions,
): Action | 'conflict' | undefined {
  if (owner === '' || owner === currentOwner) return isSame ? undefined : 'change';
  if (currentOwner === '' || takeOver) return isSame ? 'adopt' : 'change';
  return isSame ? undefined : 'conflict';
}

export function conflictText(name: string, owner: string): string {
  return `${JSON.stringify(name)} belongs to owner ${JSON.stringify(owner)}; use -take-over to transfer it`;
}

/** `2 to add, 1 to change, 0 to remove, 5 unchanged` */
export function planSummary({ steps, unchanged }: Plan): string {
  const counts = ACTIONS.flatMap((action) => {
    const count = steps.filter((step) => step.action === action).length;
    return action === 'adopt' && count === 0 ? [] : `${count} to ${action}`;
  });
  return `${counts.join(', ')}, ${unchanged} unchanged`;
}

/**
 * One line for each field that differs: `port: 80 -> 8080`. Ignores the owner.
 *
 * @param secretKeys Meta keys whose values are hidden, besides those that are named like a credential
 */
export function differences(
  before: ServiceDefinition,
  after: ServiceDefinition,
  secretKeys: readonly string[] = [],
): string[] {
  const isSecretMeta = (key: string): boolean =>
    [before, after].some(({ Meta }) => isSecret(key, Meta?.[key] ?? '', secretKeys));
  return changedFields(before, after).map(({ path, from = '(none)', to = '(none)' }) => {
    const isHidden =
      (path.startsWith('meta.') && isSecretMeta(path.slice('meta.'.length))) ||
      /checks\.\d+\.(header|body|script_args)/.test(path) ||
      (path.endsWith('.http') && /[@?]/.test(from + to));
    const shown = /^meta\.|tags/.test(path) ? [from, to].map(withShownTags).map(hideSecrets) : [from, to];
    return isHidden ? `${path}: (hidden)` : hidePasswords(`${path}: ${shown.join(' -> ')}`);
  });
}

/** @param json a list of tags, or another value, which is returned as it is */
function withShownTags(json: string): string {
  const value: unknown = json.startsWith('[') && JSON.parse(json);
  return Array.isArray(value) ? JSON.stringify(value.map(shownTag)) : json;
}

/** `hideSecrets` leaves the rest of a URL readable, but does not understand JSON. */
const isSecret = (key: string, value: string, secretKeys: readonly string[]): boolean =>
  secretKeys.includes(key) ||
  isCredential(key, '*') ||
  isCredential(key, /^[[{]/.test(value) ? value : hideSecrets(value));

function wantedDefinition(input: ServiceInput, base: ServiceDefinition | undefined): ServiceDefinition {
  const wanted =
    'row' in input
      ? definitionOfRow(withExactMeta(withKeptCells(input, base), base), base)
      : input.definition;
  if ('isTarget' in input) return { ...withScrapeTag(wanted, base), ID: idOf(base ?? wanted) };
  if (base === undefined) return wanted;
  const sidecar = wanted.Connect?.SidecarService;
  const Port = base.Connect?.SidecarService?.Port;
  return {
    ...wanted,
    // Agents distinguish IDs by case, so another spelling would create a second service.
    ID: idOf(base),
    // A sidecar keeps its automatically assigned port.
    ...(sidecar && Port && { Connect: { ...wanted.Connect, SidecarService: { Port, ...sidecar } } }),
  };
}

/** With `EnableTagOverride`, the input has only the initial tags. Later ones belong to another writer. */
function withOverriddenTags(
  wanted: ServiceDefinition,
  base: ServiceDefinition | undefined,
): ServiceDefinition {
  if (base === undefined) return wanted;
  const isOverridden = wanted.EnableTagOverride && base.EnableTagOverride;
  const parent = isOverridden ? { ...wanted, Tags: base.Tags ?? [] } : wanted;
  const [sidecar, present] = [wanted.Connect?.SidecarService, base.Connect?.SidecarService];
  if (!sidecar || !present) return parent;
  // A sidecar without tags inherited those that its parent had at the time.
  const isKept =
    (sidecar.EnableTagOverride && present.EnableTagOverride) || (isOverridden && !sidecar.Tags?.length);
  const SidecarService = { ...sidecar, Tags: present.Tags ?? base.Tags ?? [] };
  return isKept ? { ...parent, Connect: { ...wanted.Connect, SidecarService } } : parent;
}

/** A definition from an agent's configuration may refer to its own machine, but a floating service has none. */
function floatingWarnings(definition: ServiceDefinition, allowsAgentAddress = false): string[] {
  const { Address = '' } = definition;
  const warnings: string[] = [];
  if (Address === '' && !allowsAgentAddress)
    warnings.push(
      'no address, so it resolves to whichever agent it is assigned to; to confirm it, add -allow-agent-address',
    );
  if (checksOf(definition).some(probesLocalhost) && !probesLocalhost({ TCP: Address }))
    warnings.push("a check of localhost is refused unless an agent has the service's address");
  return warnings;
}

/** CSV cannot represent an empty Meta value or a carriage return. Keeps registered values that differ only so. */
function withExactMeta(row: Row, base: ServiceDefinition | undefined): Row {
  const exact = Object.entries(base?.Meta ?? {}).filter(
    ([key, value]) => value.replace(/\r\n?/g, '\n') === (row.meta[key] ?? ''),
  );
  return { ...row, meta: { ...row.meta, ...Object.fromEntries(exact) } };
}

/** @returns a step, a problem, or undefined if the service is up to date */
function planService(
  wanted: ServiceDefinition,
  present: RegisteredInstance | undefined,
  options: PlanOptions,
  secretKeys: readonly string[],
): ServiceStep | string | undefined {
  const name = shownId(wanted);
  const obstacle = present && obstacleOf(present);
  if (obstacle !== undefined) return `cannot manage ${JSON.stringify(name)}. ${obstacle}`;
  const owner = present ? ownerOf(present.Definition) : '';
  const details = present ? differences(present.Definition, wanted, secretKeys) : outline(wanted, secretKeys);
  const action = present ? actionFor(details.length === 0, owner, options) : 'add';
  if (action === undefined) return undefined;
  if (action === 'conflict') return conflictText(name, owner);
  if (options.owner === '' && owner !== '') details.push(`the next apply of owner ${owner} reverts this`);
  const definition = withOwner(wanted, options.owner || owner);
  const refused = refusedKey(options.keyPolicy, definition, present);
  if (refused) return `Couldn't load metadata pair ('${refused.key}'): ${refused.reason}`;
  const problem =
    (options.allowsCredentials ? undefined : credentialProblem(definition, present?.Definition)) ??
    // The API's message quotes the Meta value, which may be a secret.
    definitionProblem(definition)?.replace(/', '.*'\): /s, "'): ") ??
    addressProblem(definition, present?.Definition) ??
    options.validate?.(definition);
  return (
    problem ?? {
      action,
      name,
      details,
      before: present,
      service: definition.Name,
      after: () => definition,
      ...(newKeys(definition, present).length > 0 && { addsKey: true }),
      ...(present &&
        checksOf(definition).length < checksOf(present.Definition).length && { removesChecks: true }),
      write: (send) => register(send, definition, present),
    }
  );
}

/** Why a file cannot describe the instance, or undefined. */
export function obstacleOf(instance: RegisteredInstance): string | undefined {
  if (instance.IsRedacted) return readOnlyReason(instance);
  const isAmbiguous = instance.isIdShared && instance.Source !== 'floating';
  const shared =
    'Several nodes have an instance with this ID. Give each its own ID, or remove all but one with "proconsul services deregister -node NODE -id ID".';
  return unmanagedReason(instance) ?? (isAmbiguous ? shared : undefined);
}

export function outline(definition: ServiceDefinition, secretKeys: readonly string[]): string[] {
  const { Name, Address, Port, Tags = [], Meta = {} } = definition;
  // A discovery mechanism has dozens of labels for each target.
  const discovered = Object.keys(Meta).filter((key) => key.startsWith('__meta_'));
  const parts = [
    `${Name} at ${Address || "the assigned agent's address"}${Port ? ` port ${Port}` : ''}`,
    Tags.length > 0 && `tags ${Tags.map(shownTag).map(hidePasswords).join(' ')}`,
    ...Object.entries(Meta)
      .filter(([key]) => !discovered.includes(key))
      .map(([key, value]) => `${key}=${isSecret(key, value, secretKeys) ? '(hidden)' : hideSecrets(value)}`)
      .sort(),
    discovered.length > 0 && `${discovered.length} __meta_ label${discovered.length === 1 ? '' : 's'}`,
    ...checksOf(definition).map(checkOutline),
  ];
  return [hidePasswords(parts.filter(Boolean).join(', '))];
}

/** `check HTTP http://10.0.0.1/health every 10s`, without the query of a URL or the arguments of a script. */
function checkOutline(check: CheckDefinition): string {
  const { HTTP, ScriptArgs, TTL, Interval, Timeout, AliasNode, AliasService } = check;
  const kind = (['TCP', 'UDP', 'GRPC', 'H2PING', 'OSService'] as const).find((field) => check[field]);
  return [
    'check',
    HTTP && `HTTP ${publicUrl(HTTP)}`,
    check.PassingStatusCodes && `status ${check.PassingStatusCodes.join('/')}`,
    kind && `${kind} ${check[kind]}`,
    ScriptArgs?.[0] && `script ${ScriptArgs[0]}`,
    (AliasNode || AliasService) && `alias of ${[AliasNode, AliasService].filter(Boolean).join('/')}`,
    TTL && `TTL ${formatDurationNs(TTL)}`,
    Interval && `every ${formatDurationNs(Interval)}`,
    Timeout && `timeout ${formatDurationNs(Timeout)}`,
  ]
    .filter(Boolean)
    .join(' ');
}

/** A registered address is accepted, because the HTTP API allows any text. */
function addressProblem(
  definition: ServiceDefinition,
  base: ServiceDefinition | undefined,
): string | undefined {
  return definition.Address === base?.Address ? undefined : RULES.address(definition);
}
