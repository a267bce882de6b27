/** The policies that every cluster has. */

import { MANAGEMENT_POLICY, READ_ONLY_POLICY } from '../../shared/model/acl.ts';

/** All resources. Named resources use the prefix form, so that the empty prefix matches every name. */
const RESOURCES = [
  'acl',
  'agent_prefix',
  'event_prefix',
  'key_prefix',
  'keyring',
  'node_prefix',
  'operator',
  'mesh',
  'peering',
  'query_prefix',
  'service_prefix',
  'session_prefix',
];

/** Operators may change names and descriptions, never the rules. */
export const BUILT_IN_POLICIES = [
  {
    ID: MANAGEMENT_POLICY,
    Name: 'global-management',
    Description: 'A built-in policy that grants read and write access to all Consul features',
    Rules: rulesForAll('write'),
  },
  {
    ID: READ_ONLY_POLICY,
    Name: 'builtin/global-read-only',
    Description: 'A built-in policy that grants read-only access to all Consul features',
    Rules: rulesForAll('read'),
  },
] as const;

function rulesForAll(level: 'read' | 'write'): string {
  return RESOURCES.map((word) => {
    if (!word.endsWith('_prefix')) return `\n${word} = "${level}"`;
    const intentions = word === 'service_prefix' ? `\tintentions = "${level}"\n` : '';
    return `\n${word} "" {\n\tpolicy = "${level}"\n${intentions}}`;
  }).join('');
}
