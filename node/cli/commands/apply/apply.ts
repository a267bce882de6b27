/** `apply`: makes the registry match files that declare services and keys. */

import { type BulkFailure, writeAll } from '../../../../shared/apply/bulk.ts';
import { emptiedServices } from '../../../../shared/apply/emptied.ts';
import { readKeyPolicy } from '../../../../shared/apply/key-policy.ts';
import { withKeptMaintenance } from '../../../../shared/apply/maintenance.ts';
import {
  type Action,
  type Plan,
  planServices,
  planSummary,
  type ServiceStep,
  type Step,
} from '../../../../shared/apply/plan.ts';
import { registeredOf } from '../../../../shared/apply/registered.ts';
import { type RegisteredInstance, readInstances } from '../../../../shared/apply/registry.ts';
import { ANY_KEY } from '../../../../shared/catalog/meta-keys.ts';
import { failedWith } from '../../../../shared/client/transport.ts';
import { removalWarnings } from '../../../../shared/consumers/describe.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { requireAddressable } from '../../../../shared/http/id-paths.ts';
import { ownerOf } from '../../../../shared/instances/canonical-definition.ts';
import { checksOf, type ServiceDefinition } from '../../../../shared/model/definitions.ts';
import { limitHeapGrowth } from '../../../../shared/node/v8-tuning.ts';
import { validateApiService, validateTaggedAddresses } from '../../../agent/local/service-validation.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, list, text } from '../../command.ts';
import { confirm, line, problemLines, startProgress, warn } from '../../plan-prompt.ts';
import { readInput } from './files.ts';
import { overriddenFlags, withTags } from './instance-flags.ts';
import { type KeyStep, planKeys, writeKeys } from './keys.ts';
import { excessiveRemoval, parseRemovalLimit, removalsOf, removalWarning } from './removal-limit.ts';
import { senderFor } from './send.ts';
import { TABLE_FLAGS, tableOptions } from './table-flags.ts';

const EXIT_DRIFT = 2;
const CONCURRENCY = 32;
const SIGNS: Readonly<Record<Action, string>> = { add: '+', change: '~', remove: '-', adopt: '=' };

export const command = clientCommand({
  synopsis: 'Makes services and keys match a file or directory',
  usage: `Usage: proconsul apply -f PATH -owner NAME [options]

  Reads services and keys from YAML, JSON or HCL; services from CSV, .xlsx,
  Ansible inventories or Prometheus file_sd files; and keys from .env or
  .properties files. Validates all input, prints a plan and asks for
  confirmation. Only differences are written, so the command is safe to repeat.
  The input is limited to 16 MiB and 50,000 entries.

  Table columns: name, id, address, port, tags, meta.KEY, check.http, check.tcp,
  check.interval and check.status_codes. Usual titles such as Host and IP
  Address are recognized.

      $ proconsul apply -f targets.csv -owner monitoring
      $ proconsul apply -f hosts.xlsx -owner monitoring -service node -port 9100
      $ proconsul apply -f hosts.xlsx -owner monitoring -add-check tcp -skip-row Total
      $ proconsul apply -f .env -prefix app -owner app
      $ proconsul apply -tree config/ -prefix app -owner app
      $ proconsul apply -f registry/ -owner monitoring -prune -yes
      $ proconsul apply -f registry/ -owner monitoring -prune -check`,
  flags: {
    f: list('File or directory to read, or - for standard input. Repeatable.'),
    tree: list('Directory whose files are stored as keys, named by their paths. Repeatable.'),
    'trim-newline': bool('With -tree, remove the final line break from files of one line.'),
    prefix: text('Folder to put all keys of the input in.'),
    owner: text('Name to record as the owner of these entries. Required.'),
    yes: bool('Apply the plan without asking.'),
    check: bool('Change nothing, and exit with 2 if the registry differs from the input.'),
    prune: bool('Remove entries of this owner that are not in the input.'),
    'max-remove': text(
      'Change nothing if -prune would remove more instances, or more keys, than this number or share: 20, 10%. Default with -yes: refuse a net loss of more than half and more than 10.',
    ),
    'allow-empty': bool('Let -prune accept empty input, and lift the default of -max-remove.'),
    'take-over': bool('Transfer entries that belong to another owner.'),
    'hide-values': bool('Omit the values of keys from the plan.'),
    tag: list('Tag to add to every instance. Repeatable.'),
    ...TABLE_FLAGS,
    encoding: text(
      'Encoding of files without a byte order mark, such as gbk or windows-1252. Default: UTF-8.',
    ),
  },
  isLocal: true,
  async run({ args, client, flags, io }) {
    const { owner, prune } = flags;
    if (args.length > 0 || flags.f.length + flags.tree.length === 0)
      throw new Error('Specify each file or directory with -f or -tree.');
    if (!/^\w[\w.-]{0,63}$/.test(owner))
      throw new Error('Specify -owner: a name of up to 64 letters, digits, dots, dashes and underscores.');
    if (flags.tag.includes('')) throw new Error('-tag must not be empty.');
    const limit = parseRemovalLimit(flags['max-remove']);
    if (limit && !prune) throw new Error('-max-remove needs -prune, without which nothing is removed.');
    if (flags.f.includes('-') && !flags.yes && !flags.check)
      throw new Error(
        '-f - needs -yes or -check, because the confirmation is also read from standard input.',
      );
    // By default the heap grows to four times its live size, and a syntax tree is live only while it is read.
    limitHeapGrowth();
    const { encoding, sheet, prefix, tree: trees, 'allow-empty': allowsEmpty } = flags;
    let reading: Promise<RegisteredInstance[]> | undefined;
    const readOnce = (): Promise<RegisteredInstance[]> => (reading ??= readInstances(senderFor(client)));
    const input = await readInput(flags.f, {
      ...tableOptions(flags),
      encoding,
      sheet,
      prefix,
      trees,
      trimsNewline: flags['trim-newline'],
      allowsEmpty,
      readStdin: io.readStdin,
      readRegistered: async () =>
        registeredOf(
          (await readOnce()).map(({ Definition }) => Definition),
          owner,
        ),
    });
    if (input.services.length + input.keys.length === 0) {
      requireValid(io, input.problems, input.warnings);
      if (prune && !flags.check && !allowsEmpty) {
        warn(io, input.warnings);
        throw new Error(`The input is empty. To remove all entries of owner "${owner}", add -allow-empty.`);
      }
    }
    const options = {
      owner,
      prune,
      takeOver: flags['take-over'],
      hidesValues: flags['hide-values'] || input.hasSettings,
      allowsAgentAddress: flags['allow-agent-address'],
      validate,
    };
    const instances = input.services.length > 0 || prune ? await readOnce() : [];
    const owned = instances.map(({ Definition }) => Definition).filter((each) => ownerOf(each) === owner);
    const overridden = overriddenFlags(input, flags, owned);
    const declared = input.services.map((each) => withTags(each, flags.tag));
    const tentative = planServices(declared, instances, options);
    const planned = tentative.steps.some(({ addsKey }) => addsKey)
      ? planServices(declared, instances, { ...options, keyPolicy: await readKeyPolicy(senderFor(client)) })
      : tentative;
    const services = withKeptMaintenance(planned, io.clock);
    const keys = await planKeys(client, input.keys, options);
    const plan: Plan = {
      steps: [...services.steps, ...keys.steps],
      unchanged: services.unchanged + keys.unchanged,
      problems: [...input.problems, ...overridden.problems, ...services.problems, ...keys.problems],
    };
    requireValid(io, plan.problems, input.warnings);
    const skipped = input.skipped.map((each) => line(`Skipped ${each}`)).join('');
    const missing = prune ? '' : missingLine({ instance: services.missing.length, key: keys.missing }, owner);
    io.out(
      `${stepLines('service', services)}${stepLines('key', keys)}${skipped}${missing}Plan: ${planSummary(plan)}.\n`,
    );
    // Warnings follow the plan, where a long one cannot push them off the screen.
    warn(io, [...input.warnings, ...overridden.warnings, ...services.warnings]);
    // An outdated owner marker is no key.
    const keySteps = keys.steps.filter(({ action, change }) => action !== 'remove' || change);
    const removals = [
      removalsOf(services.steps, owned.length, `instances of owner "${owner}"`),
      removalsOf(keySteps, keys.owned, `keys of owner "${owner}"`),
    ];
    const excess = limit || (flags.yes && !allowsEmpty) ? excessiveRemoval(removals, limit) : undefined;
    if (excess && !flags.check) throw new Error(`${excess}\nNothing was changed.`);
    warn(io, excess ? [excess] : removals.flatMap(removalWarning));
    const emptied = emptiedServices(
      instances,
      services.steps.flatMap(({ before }) => before ?? []),
      services.steps.flatMap(({ service }) => service ?? []),
    );
    warn(io, await removalWarnings(emptied, (path) => client.get(path), io.clock.nowMs()));
    if (flags.check) return plan.steps.some(({ action }) => action !== 'adopt') ? EXIT_DRIFT : 0;
    if (plan.steps.length === 0) return 0;
    if (!flags.yes) await confirm(io);
    return execute(client, io, owner, services.steps, keys.steps);
  },
});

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

function requireValid(io: CliIo, problems: readonly string[], warnings: readonly string[]): void {
  if (problems.length === 0) return;
  warn(io, warnings);
  const isRowAtFault = problems.some((problem) => /, row \d+, column [a-z]/.test(problem));
  const hint = isRowAtFault ? 'To leave a row out, add -skip-row NUMBER.\n' : '';
  throw new Error(`${problemLines(problems)}${hint}Nothing was changed.`);
}

function missingLine(counts: Readonly<Record<string, number>>, owner: string): string {
  const parts = Object.entries(counts).flatMap(([kind, count]) =>
    count === 0 ? [] : `${count} ${kind}${count === 1 ? '' : 's'}`,
  );
  return parts.length === 0
    ? ''
    : `Not in the input: ${parts.join(' and ')} of owner "${owner}". Add -prune to remove such entries.\n`;
}

async function execute(
  client: ApiClient,
  io: CliIo,
  owner: string,
  services: readonly ServiceStep[],
  keys: readonly KeyStep[],
): Promise<string> {
  const { clock, interrupted: signal } = io;
  const send = senderFor(client);
  const total = services.length + keys.length;
  const { onWritten, written } = startProgress(io, total);
  const options = { concurrency: CONCURRENCY, clock, signal, onWritten };
  let isInDoubt = false;
  const write = (step: ServiceStep): Promise<unknown> =>
    step.write(send).catch((error: unknown) => {
      // Without a definite response, the write may have been applied.
      isInDoubt ||= !failedWith(error, 'refused', 'rate-limit', 'connection-limit');
      throw error;
    });
  // Removals come last and only after every other write, so a failed rename never loses the old entry.
  const first: Step | undefined = services.find(({ addsKey }) => addsKey);
  for (const phase of ['first', 'write', 'remove']) {
    const isDue = (step: Step): boolean =>
      phase === (step === first ? 'first' : step.action === 'remove' ? 'remove' : 'write');
    const failures: BulkFailure<Step>[] = [
      ...(await writeKeys(client, keys.filter(isDue), owner, options)),
      ...(await writeAll(services.filter(isDue), write, options)),
    ];
    if (failures.length === 0 && (!signal.aborted || written() === total)) continue;
    const lines = problemLines(failures.map(({ item, reason }) => `Failed: ${item.name}: ${reason}`));
    const doubt = isInDoubt ? ' Failed writes may also have taken effect.' : '';
    throw new Error(
      `${lines}Applied ${written()} of ${total} changes.${doubt} Repeat the command to apply the rest.`,
    );
  }
  return `Applied ${total} ${total === 1 ? 'change' : 'changes'}.\n`;
}

function stepLines(kind: string, { steps }: Plan): string {
  return steps
    .flatMap(({ action, name, details, diff = [] }) => [
      `${SIGNS[action]} ${kind} ${name}${details.length > 0 ? ` (${details.join('; ')})` : ''}`,
      ...diff.map((each) => `    ${each}`),
    ])
    .map(line)
    .join('');
}
