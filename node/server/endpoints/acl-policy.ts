/** `ACL.Policy*` and `ACL.Role*`, with Consul's error messages and validation order. */

import { badRequest, notFound, refused } from '../../../shared/errors.ts';
import type { AclPolicy, AclPolicyRequest, AclRole, AclRoleRequest } from '../../../shared/model/acl.ts';
import { ignoredDenialIn } from '../../../shared/model/acl-rules.ts';
import { BUILT_IN_POLICIES } from '../../acl/built-in.ts';
import { policyHash, roleHash } from '../../acl/content-hash.ts';
import { parseRuleTree, RULE_RESOURCES, rulesIn } from '../../acl/rules.ts';
import {
  aclPolicyDelete,
  aclPolicyList,
  aclPolicyRead,
  aclPolicySet,
  aclRoleDelete,
  aclRoleList,
  aclRoleRead,
  aclRoleSet,
} from '../../rpc/acl-endpoints.ts';
import {
  type NamedKind,
  POLICIES,
  ROLES,
  type Unindexed,
  withId,
  withName,
  withResolvedLinks,
} from '../../state/acl.ts';
import { resultFrom } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';
import {
  checkedId,
  POLICY_NAME,
  ROLE_NAME,
  storedLinks,
  storedNodes,
  storedServices,
  storedTemplates,
  withoutEmpty,
} from '../access/acl-grants.ts';
import { ACL_COMMANDS, deleteObjects, setNamedObject } from '../commands/acl-commands.ts';
import type { Command } from '../commands/commands.ts';
import type { HandlerContext } from '../handlers.ts';
import { readFromTables, writeByCommand } from './define.ts';
import { freeId } from './free-id.ts';

export const aclPolicyHandlers = [
  readFromTables(aclPolicyList, (tables) => {
    const value = tables.aclPolicies.values().map((policy) => {
      const { ID, Name, Description, Datacenters = null, Hash, CreateIndex, ModifyIndex } = policy;
      return { ID, Name, Description, Datacenters, Hash, CreateIndex, ModifyIndex };
    });
    return resultFrom(['acl-policies'], [topic.acl('acl-policies')], value);
  }),
  readFromTables(aclPolicyRead, (tables, args) =>
    resultFrom(['acl-policies'], [topic.acl('acl-policies')], found(tables, POLICIES, args) ?? null),
  ),
  writeByCommand(aclPolicySet, ACL_COMMANDS, ({ policy, isNew, cas }, context, tables) =>
    setNamedObject('acl-policies', storedPolicy(policy, isNew, context, tables), cas),
  ),
  writeByCommand(aclPolicyDelete, ACL_COMMANDS, ({ id }, _, tables) => {
    const builtIn = BUILT_IN_POLICIES.find(({ ID }) => ID === id);
    if (builtIn !== undefined)
      throw refused(`Delete operation not permitted on the builtin ${builtIn.Name} policy`);
    return deleted(tables, POLICIES, id);
  }),
  readFromTables(aclRoleList, (tables, { policy }) => {
    const wanted = policy.toLowerCase();
    const links = ({ Policies = [] }: AclRole) => Policies.some(({ ID }) => ID.toLowerCase() === wanted);
    const roles = tables.aclRoles.values();
    const value = (policy === '' ? roles : roles.filter(links)).map((role) =>
      withResolvedLinks(tables, role),
    );
    return resultFrom(ROLE_TABLES, ROLE_TABLES.map(topic.acl), value);
  }),
  readFromTables(aclRoleRead, (tables, args) => {
    const role = found(tables, ROLES, args);
    return resultFrom(
      ROLE_TABLES,
      ROLE_TABLES.map(topic.acl),
      role === undefined ? null : withResolvedLinks(tables, role),
    );
  }),
  writeByCommand(aclRoleSet, ACL_COMMANDS, ({ role, isNew, cas }, context, tables) =>
    setNamedObject('acl-roles', storedRole(role, isNew, context, tables), cas),
  ),
  writeByCommand(aclRoleDelete, ACL_COMMANDS, ({ id }, _, tables) => deleted(tables, ROLES, id)),
];

const ROLE_TABLES = ['acl-roles', 'acl-policies'] as const;

function found<T>(
  tables: Tables,
  kind: NamedKind<T>,
  { id, name }: { id: string; name: string },
): T | undefined {
  if (id === '') return withName(tables, kind, name);
  return withId(tables, kind, checkedId(id, '', kind.word.toLowerCase()));
}

function deleted<T>(tables: Tables, kind: NamedKind<T>, id: string): Command<true> {
  const what = kind.word.toLowerCase();
  if (withId(tables, kind, checkedId(id, '', what)) === undefined)
    throw notFound(`Cannot find ${what} to delete`);
  return deleteObjects(kind.table, id);
}

const LONGEST_POLICY_NAME = 128;

function storedPolicy(
  given: AclPolicyRequest,
  isNew: boolean,
  context: HandlerContext,
  tables: Tables,
): Unindexed<AclPolicy> {
  const { Datacenters, Description, Name, Rules } = given;
  const problem = policyNameProblem(Name);
  if (problem !== undefined) throw refused(`Invalid Policy: ${problem}`);
  const { ID, before } = writeTarget(tables, POLICIES, given, isNew, context);
  const builtIn = BUILT_IN_POLICIES.find((each) => each.ID === ID);
  if (builtIn !== undefined && Datacenters.length > 0)
    throw refused(`Changing the Datacenters of the ${builtIn.Name} policy is not permitted`);
  if (builtIn !== undefined && Rules !== before?.Rules)
    throw refused(`Changing the Rules for the builtin ${builtIn.Name} policy is not permitted`);
  const tree = parseRuleTree(Rules);
  rulesIn(tree);
  const ignored = Rules === before?.Rules ? undefined : ignoredDenialIn(tree);
  if (ignored !== undefined)
    throw badRequest(
      `${JSON.stringify(ignored)} is not an ACL resource, so its "deny" would deny nothing. Use one of ${RULE_RESOURCES.join(', ')}, or a _prefix form`,
    );
  const Hash = policyHash(given);
  return withoutEmpty({ ID, Name, Description, Rules, Datacenters, Hash });
}

function policyNameProblem(name: string): string | undefined {
  if (name === '') return 'no Name is set';
  if (name.length > LONGEST_POLICY_NAME)
    return `invalid Name. Length must be greater than 0 and less than ${LONGEST_POLICY_NAME}`;
  if (/^(?:\/|builtin\/)/.test(name)) return "invalid Name. Names cannot be prefixed with '/' or 'builtin/'";
  if (POLICY_NAME.test(name)) return undefined;
  return "invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed";
}

function storedRole(
  given: AclRoleRequest,
  isNew: boolean,
  context: HandlerContext,
  tables: Tables,
): Unindexed<AclRole> {
  const { Description, Name } = given;
  if (Name === '') throw refused('Invalid Role: no Name is set');
  if (!ROLE_NAME.test(Name))
    throw refused("Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
  const { ID } = writeTarget(tables, ROLES, given, isNew, context);
  const grants = {
    Policies: storedLinks(tables, POLICIES, given.Policies),
    ServiceIdentities: storedServices(given.ServiceIdentities, 'role'),
    NodeIdentities: storedNodes(given.NodeIdentities, 'role'),
    TemplatedPolicies: storedTemplates(given.TemplatedPolicies ?? [], 'role'),
  };
  const Hash = roleHash({ Name, Description, ...grants });
  return withoutEmpty({ ID, Name, Description, ...grants, Hash });
}

/**
 * Returns the ID to write and the object that it replaces.
 *
 * @throws ConsulError 500 if the object to update is missing or the name is taken
 */
function writeTarget<T extends { readonly Name: string }>(
  tables: Tables,
  kind: NamedKind<T>,
  { ID, Name }: { readonly ID: string; readonly Name: string },
  isNew: boolean,
  { env }: HandlerContext,
): { ID: string; before: T | undefined } {
  const { word } = kind;
  const what = word.toLowerCase();
  const sameName = withName(tables, kind, Name);
  if (isNew) {
    if (sameName !== undefined)
      throw refused(`Invalid ${word}: A ${word} with Name ${JSON.stringify(Name)} already exists`);
    const isTaken = (id: string) => withId(tables, kind, id) !== undefined;
    return { ID: freeId(ID, `${word}: ID`, isTaken, env.random), before: undefined };
  }
  const before = withId(tables, kind, checkedId(ID, '', what));
  if (before === undefined) throw refused(`cannot find ${what} ${ID}`);
  if (sameName !== undefined && sameName !== before)
    throw refused(`Invalid ${word}: A ${what} with name ${JSON.stringify(Name)} already exists`);
  return { ID, before };
}
