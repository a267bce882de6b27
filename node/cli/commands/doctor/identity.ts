/** The findings about other clusters, and about the services of a lost one. */

import type { ClusterFacts } from './facts.ts';
import type { FindingKind } from './finding.ts';

export const FOREIGN_CLUSTER: FindingKind = {
  name: 'foreign-cluster',
  severity: 'problem',
  when: 'A server refuses a running server of another cluster, such as the other side of a recovery. Or the queried agent or a server has refused a join in the last five minutes.',
  remedy:
    'Both sides keep their data. Correct a wrong join address, and stop a copy. If `peers.json` lists a server that you have not recovered, recover it with the same file. Otherwise choose a cluster, run `proconsul operator move` on the agents of the other, servers first, and restart them. Writes that only the other has are not merged. See docs/operate/cluster-identity.md.',
  find: ({ agents }: ClusterFacts): string[] =>
    agents.flatMap(({ self: { Config, DebugConfig } }) =>
      DebugConfig.ClusterRefusal ? `${Config.NodeName}: ${DebugConfig.ClusterRefusal}` : [],
    ),
};

export const ORPHANED_SERVICES: FindingKind = {
  name: 'orphaned-services',
  severity: 'problem',
  when: 'The servers have lost their data, and an agent keeps floating services that the new cluster has not accepted.',
  remedy:
    'Restore a snapshot, which also brings back keys and tokens. Without one, run `proconsul services reclaim` and give the applications new tokens. Both need a management token of the new cluster: `acl.tokens.initial_management`, or one from `proconsul acl bootstrap`.',
  find: ({ orphanHolders = [] }: ClusterFacts): string[] =>
    orphanHolders.map((node) => `${node} keeps floating services of a lost cluster`),
};
