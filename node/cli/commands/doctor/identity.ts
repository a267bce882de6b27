/** The findings about other clusters, and about the services of a lost one. */

import type { ClusterFacts } from './facts.ts';

export const FOREIGN_CLUSTER = {
  name: 'foreign-cluster',
  when: 'The queried agent or a server has refused a member of another cluster in the last five minutes.',
  remedy:
    'Correct the `join` or `retry_join` address. To move an agent to another cluster, see docs/operate/cluster-identity.md.',
  find: ({ agents }: ClusterFacts): string[] =>
    agents.flatMap(({ self: { Config, DebugConfig } }) =>
      DebugConfig.ClusterRefusal ? `${Config.NodeName}: ${DebugConfig.ClusterRefusal}` : [],
    ),
};

export const ORPHANED_SERVICES = {
  name: 'orphaned-services',
  when: 'The servers have lost their data, and an agent keeps floating services that the new cluster has not accepted.',
  remedy:
    'Restore a snapshot, which also brings back keys and tokens. Without one, run `proconsul services reclaim` and give the applications new tokens. Both need a management token of the new cluster: `acl.tokens.initial_management`, or one from `proconsul acl bootstrap`.',
  find: ({ orphanHolders = [] }: ClusterFacts): string[] =>
    orphanHolders.map((node) => `${node} keeps floating services of a lost cluster`),
};
