/** Service mesh commands, which only report that the mesh is unsupported. */

import type { CommandGroup } from '../command.ts';

export const NO_MESH =
  'There is no service mesh here: no sidecar proxies and no peerings with other clusters.';

export const connect = meshGroup('connect', 'Unsupported: service mesh proxies');
export const peering = meshGroup('peering', 'Unsupported: cluster peering');

function meshGroup(name: string, synopsis: string): CommandGroup {
  const usage = `Usage: proconsul ${name} <subcommand> [options] [args]\n\n  ${NO_MESH}`;
  return { kind: 'group', synopsis, usage, commands: {}, heading: '' };
}
