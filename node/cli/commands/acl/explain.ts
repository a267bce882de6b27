/** `acl explain`: shows the rule that allows or denies a permission, and the rule needed to grant it. */

import { renderJson } from '../../../../shared/formats/json.ts';
import type { AuthorizationExplanation } from '../../../../shared/model/acl.ts';
import { clientCommand } from '../../client-command.ts';
import { text } from '../../command.ts';
import { format } from './objects.ts';

const TAKEN_IDS =
  'A registration still gets 403 if its ID belongs to another service that this token may not write.\n';

export const command = clientCommand({
  synopsis: 'Explains why a token is allowed or denied a permission',
  usage: `Usage: proconsul acl explain [options] RESOURCE:ACCESS [NAME]

  Shows the deciding rule and its policy, and the narrowest rule that would grant
  a denied permission. For the error "lacks permission 'service:write' on "web"":

      $ proconsul acl explain service:write web

  By default it explains the command's own token, or the anonymous token.`,
  flags: {
    'accessor-id': text('Explain the token with this accessor ID. Requires acl:read.'),
    format,
  },
  failure: 'Failed to explain',
  async run({ args, client, flags }) {
    const [permission = '', Segment = ''] = args;
    const [, Resource, Access] = /^([^:]+):([^:]+)$/.exec(permission) ?? [];
    if (Resource === undefined || args.length > 2)
      throw new Error('Error! Expected RESOURCE:ACCESS and an optional name, such as key:read app/x');
    const query = flags['accessor-id'] === '' ? {} : { accessor: flags['accessor-id'] };
    const [explanation] = await client.write<AuthorizationExplanation[]>(
      'POST',
      '/v1/internal/acl/explain',
      query,
      [{ Resource, Segment, Access }],
    );
    if (explanation === undefined) throw new Error('the agent returned an empty response');
    if (flags.format === 'json') return renderJson(explanation, true);
    const mayRegister = explanation.Allow && permission.toLowerCase() === 'service:write';
    return formatExplanation(explanation) + (mayRegister ? TAKEN_IDS : '');
  },
});

function formatExplanation({ Allow, Missing, Note, Policies, Rule }: AuthorizationExplanation): string {
  const decides = Rule === '' ? undefined : `${Rule}\n  of ${listed(Policies)} decides.`;
  const reason = [Note, decides].filter(Boolean).join('\n') || 'No rule matches: the default policy applies.';
  if (Allow) return `Allowed.\n${reason}\n`;
  const remedy =
    Missing === ''
      ? 'An additional rule cannot override this one. Change it to allow access.'
      : `This rule would allow it:\n${Missing}`;
  return `Not allowed.\n${reason}\n${remedy}\n`;
}

function listed(policies: readonly string[]): string {
  return `${policies.length === 1 ? 'policy' : 'policies'} ${policies.join(', ')}`;
}
