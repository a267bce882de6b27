/** `acl templated-policy`: shows the built-in policy templates. */

import { renderJson } from '../../../../shared/formats/json.ts';
import type { AclPolicy, PolicyTemplate } from '../../../../shared/model/acl.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, type CommandGroup, text, UsageError } from '../../command.ts';
import { format, formatObject, lines } from './objects.ts';
import { POLICY } from './policy.ts';
import { TEMPLATE_FLAGS, templatesOf } from './template-flags.ts';

const name = text('Name of the template, such as builtin/service.');

const list = clientCommand({
  synopsis: 'Lists templated policies',
  usage: 'Usage: proconsul acl templated-policy list [options]\n\n  Lists the policy templates.',
  flags: { format },
  failure: 'Failed to retrieve the templated policies list',
  async run({ client, flags }) {
    const templates = await client.get<object>('/v1/acl/templated-policies');
    return flags.format === 'json' ? renderJson(templates, true) : `${Object.keys(templates).join('\n')}\n`;
  },
});

const read = clientCommand({
  synopsis: 'Shows a templated policy',
  usage: 'Usage: proconsul acl templated-policy read -name NAME [options]\n\n  Describes a policy template.',
  flags: { name, meta: bool('Show the schema and the rules as well.'), format },
  failure: 'Error reading templated policy',
  async run({ client, flags }) {
    if (flags.name === '') throw new UsageError('Must specify the -name parameter');
    const template = await client.get<PolicyTemplate>(
      `/v1/acl/templated-policy/name/${encodeURIComponent(flags.name)}`,
    );
    if (flags.format === 'json') return renderJson(template, true);
    const { Description, Schema, Template, TemplateName: Name } = template;
    const head = lines({ Name, Description, 'Input variables': Schema === '' ? 'None' : 'name' }, 17);
    return flags.meta ? `${head}Schema:\n${Schema}\nRaw Template:\n${Template}\n` : head;
  },
});

const preview = clientCommand({
  synopsis: 'Previews the policy that a template renders',
  usage: `Usage: proconsul acl templated-policy preview [options]

  Shows the rules that a templated policy grants.

      $ proconsul acl templated-policy preview -name builtin/service -var name:web`,
  flags: { name, file: TEMPLATE_FLAGS['templated-policy-file'], var: TEMPLATE_FLAGS.var, format },
  failure: 'Failed to generate the templated policy preview',
  async run({ client, flags, io }) {
    const [policy, another] = (await templatesOf(flags.name, flags.file, flags.var, io)) ?? [];
    if (policy === undefined) throw new UsageError('Must specify the -name or -file parameter');
    if (another !== undefined) throw new Error('Can only preview a single templated policy at a time.');
    const path = `/v1/acl/templated-policy/preview/${encodeURIComponent(policy.TemplateName)}`;
    const rendered = await client.write<AclPolicy>('POST', path, {}, policy.TemplateVariables ?? {});
    return formatObject(POLICY, rendered, { ...flags, meta: false });
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Shows the built-in ACL policy templates',
  usage: `Usage: proconsul acl templated-policy <subcommand> [options]

  Shows the templates that -templated-policy attaches to tokens and roles.`,
  commands: { list, preview, read },
};
