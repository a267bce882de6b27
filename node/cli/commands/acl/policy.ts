/** `acl policy`: named sets of rules. */

import { withErrorPrefix } from '../../../../shared/errors.ts';
import { isJsonObject, withoutComments } from '../../../../shared/formats/json-file.ts';
import { ruleWarnings } from '../../../../shared/model/acl-rules.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, type CommandGroup, list, text, UsageError } from '../../command.ts';
import { parseJsonArgument, readText } from '../../data-argument.ts';
import {
  type AclKind,
  deleteCommand,
  findId,
  formatObject,
  type Indexed,
  lines,
  listCommand,
  metaRows,
  pathOf,
  readByName,
  SHOW_FLAGS,
} from './objects.ts';

interface Policy extends Indexed {
  readonly ID: string;
  readonly Name: string;
  readonly Description: string;
  /** Omitted from list responses. */
  readonly Rules?: string;
  readonly Datacenters?: readonly string[] | null;
}

export const POLICY: AclKind<Policy> = {
  noun: 'policy',
  path: '/v1/acl/policy',
  listPath: '/v1/acl/policies',
  heading: ({ Name }) => Name,
  text(policy, showsMeta, isListed) {
    const { Datacenters, Description, ID, Name, Rules = '' } = policy;
    const rows = lines({
      ID,
      Name: isListed ? undefined : Name,
      Description,
      Datacenters: (Datacenters ?? []).join(', '),
      ...metaRows(policy, showsMeta),
    });
    return isListed ? rows : `${rows}Rules:\n${Rules}\n`;
  },
  json({ Datacenters = null, Description, ID, Name, Rules, ...rest }) {
    return { ID, Name, Description, ...(Rules !== undefined && { Rules }), Datacenters, ...rest };
  },
};
const NAMING_FLAGS = { id: text('ID of the policy, or a unique prefix.'), name: text('Name of the policy.') };
const SETTING_FLAGS = {
  description: text('Description of the policy.'),
  rules: text('The rules. "@file" reads them from a file, "-" from standard input.'),
  'valid-datacenter': list('Datacenter in which the policy is valid. Repeatable. Default: all.'),
};
const UNNAMED = 'Must specify either the -id or -name parameters';

const create = clientCommand({
  synopsis: 'Creates a policy',
  usage: `Usage: proconsul acl policy create -name NAME [options]

  Creates a policy.

      $ proconsul acl policy create -name "new-policy" -rules @rules.hcl`,
  flags: {
    name: NAMING_FLAGS.name,
    ...SETTING_FLAGS,
    ...SHOW_FLAGS,
  },
  async run({ client, flags, io }) {
    const { description, name, rules } = flags;
    if (name === '') throw new UsageError("Missing require '-name' flag");
    const policy = {
      Name: name,
      Description: description,
      Datacenters: flags['valid-datacenter'],
      Rules: await withErrorPrefix('Error loading rules', readRules(rules, io)),
    };
    const created = client.write<Policy>('PUT', POLICY.path, {}, policy);
    return formatObject(POLICY, await withErrorPrefix('Failed to create new policy', created), flags);
  },
});

const read = clientCommand({
  synopsis: 'Shows a policy',
  usage: `Usage: proconsul acl policy read [options] POLICY

  Prints a policy with its rules.

      $ proconsul acl policy read -name my-policy`,
  flags: { ...NAMING_FLAGS, ...SHOW_FLAGS },
  async run({ client, flags }) {
    const { name } = flags;
    if (flags.id !== '' || name === '') {
      const id = await findId(POLICY, client, { id: flags.id }, UNNAMED);
      const found = client.get<Policy>(pathOf(POLICY, id));
      return formatObject(POLICY, await withErrorPrefix(`Error reading policy "id:${id}"`, found), flags);
    }
    const found = await withErrorPrefix(
      `Error reading policy "name:${name}"`,
      readByName<Policy>(POLICY, client, name),
    );
    if (found === undefined) throw new Error(`Error policy not found: ${name}`);
    return formatObject(POLICY, found, flags);
  },
});

const update = clientCommand({
  synopsis: 'Changes a policy',
  usage: `Usage: proconsul acl policy update [options] -id POLICY

  Changes a policy. Omitted fields keep their values unless -no-merge is
  used. With -id, -name renames the policy.

      $ proconsul acl policy update -name "other-policy" -rules @rules.hcl`,
  flags: {
    ...NAMING_FLAGS,
    ...SETTING_FLAGS,
    'no-merge': bool('Replace the policy instead of merging with its current fields.'),
    ...SHOW_FLAGS,
  },
  async run({ client, flags, io, isGiven }) {
    const id = await findId(POLICY, client, flags, UNNAMED);
    const path = pathOf(POLICY, id);
    const given = {
      ...(flags.name !== '' && { Name: flags.name }),
      ...(flags.description !== '' && { Description: flags.description }),
      ...(isGiven('rules') && {
        Rules: await withErrorPrefix('Error loading rules', readRules(flags.rules, io)),
      }),
      ...(isGiven('valid-datacenter') && { Datacenters: flags['valid-datacenter'] }),
    };
    const current = flags['no-merge']
      ? { Description: '', Rules: '' }
      : await withErrorPrefix(`Error reading policy "${id}"`, client.get<Policy>(path));
    const updated = client.write<Policy>('PUT', path, {}, { ...current, ID: id, ...given });
    return formatObject(POLICY, await withErrorPrefix(`Error updating policy "${id}"`, updated), flags);
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Manages policies',
  usage: `Usage: proconsul acl policy <subcommand> [options] [args]

  A policy is a named set of rules that tokens and roles refer to.`,
  commands: {
    create,
    delete: deleteCommand(
      POLICY,
      '-id POLICY\n\n  Deletes a policy, by ID or by name.',
      NAMING_FLAGS,
      ({ client, flags }) => findId(POLICY, client, flags, UNNAMED),
    ),
    list: listCommand(POLICY),
    read,
    update,
  },
};

/** Removes comments from JSON rules, because agents of every release must be able to parse stored rules. */
async function readRules(argument: string, io: CliIo): Promise<string> {
  const rules = await readText(argument, io);
  const isJson = isJsonObject(rules);
  if (isJson) parseJsonArgument(rules, argument);
  const stored = isJson ? withoutComments(rules) : rules;
  for (const warning of ruleWarnings(stored)) io.err(`Warning: ${warning}\n`);
  return stored;
}
