/** `services update`: changes some fields of a registered instance. */

import { withErrorPrefix } from '../../../shared/errors.ts';
import type { ServicePatch } from '../../../shared/model/service-patch.ts';
import { agentWriter, NODE_FLAG } from '../agent-writes.ts';
import { clientCommand } from '../client-command.ts';
import { int, list, pairs, text } from '../command.ts';

export const update = clientCommand({
  synopsis: "Changes an instance's tags, metadata, address, port or weights",
  usage: `Usage: proconsul services update -id=ID [options]

  Changes the given fields in one step. The instance keeps its other fields,
  its checks and their status, maintenance mode and locks.

      $ proconsul services update -id=web-1 -add-tag=metrics -meta=team=shop
      $ proconsul services update -id=web-1 -address=10.0.0.8`,
  flags: {
    'add-tag': list('Add a tag. Repeatable.'),
    address: text('New address. Checks of the former one move to it.'),
    id: text('The instance to change.'),
    meta: pairs('Set key=value metadata. Repeatable.'),
    ...NODE_FLAG,
    'passing-weight': int('New DNS weight while all checks pass.'),
    port: int('New port. Checks of the former one move to it.'),
    'remove-meta': list('Remove a metadata key. Repeatable.'),
    'remove-tag': list('Remove a tag. Repeatable.'),
    tag: list('Replace all tags with these. Repeatable.'),
    'warning-weight': int('New DNS weight while a check warns.'),
  },
  async run({ args, client, flags, io, isGiven }) {
    const { id, 'add-tag': added, 'remove-tag': removed } = flags;
    if (id === '' || args.length > 0) throw new Error('Service update requires -id, and takes no arguments.');
    const Meta = { ...Object.fromEntries(flags['remove-meta'].map((key) => [key, null])), ...flags.meta };
    const Weights = {
      ...(isGiven('passing-weight') && { Passing: flags['passing-weight'] }),
      ...(isGiven('warning-weight') && { Warning: flags['warning-weight'] }),
    };
    const patch: ServicePatch = {
      ...(isGiven('tag') && { Tags: flags.tag.filter((tag) => tag !== '') }),
      ...(isGiven('address') && { Address: flags.address }),
      ...(isGiven('port') && { Port: flags.port }),
      ...(Object.keys(Meta).length > 0 && { Meta }),
      ...(Object.keys(Weights).length > 0 && { Weights }),
    };
    if (Object.keys(patch).length + added.length + removed.length === 0)
      throw new Error('Service update requires a change, such as -add-tag or -meta.');
    const write = await agentWriter(client, flags.node, io);
    const query = { 'add-tag': added, 'remove-tag': removed };
    const patched = write(
      `/v1/agent/service/${encodeURIComponent(id)}`,
      query,
      JSON.stringify(patch),
      'PATCH',
    );
    await withErrorPrefix(`Error updating service ${JSON.stringify(id)}`, patched);
    return `Updated service: ${id}\n`;
  },
});
