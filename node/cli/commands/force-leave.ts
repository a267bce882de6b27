/** `force-leave`: marks a failed member as having left the gossip pool. */

import { GATEWAY_STATUS_PATH } from '../../../shared/model/gateway-status.ts';
import { clientCommand } from '../client-command.ts';
import { bool, UsageError } from '../command.ts';

export const command = clientCommand({
  synopsis: 'Marks a failed member as having left',
  usage:
    'Usage: proconsul force-leave [options] name\n\n  Marks a failed member as "left", so that the others stop trying to reach it.',
  isLocal: true,
  flags: {
    gateway: bool('Forgets a gateway that is gone, by the name that `doctor` prints.'),
    prune: bool('Removes the member from the list at once.'),
    wan: bool('Applies to the WAN pool, where names are <node name>.<datacenter>.'),
  },
  failure: 'Error force leaving',
  async run({ args: [name, ...more], client, flags: { gateway, prune, wan } }) {
    if (name === undefined || more.length > 0)
      throw new UsageError('A single node name must be specified to force leave.');
    if (gateway) {
      if (prune || wan) throw new UsageError('-gateway cannot be combined with -prune or -wan.');
      await client.write('PUT', GATEWAY_STATUS_PATH, {}, { Name: name, IsStopped: true });
      return '';
    }
    const query = { prune: prune && '1', wan: wan && '1' };
    await client.write('PUT', `/v1/agent/force-leave/${encodeURIComponent(name)}`, query);
    return '';
  },
});
