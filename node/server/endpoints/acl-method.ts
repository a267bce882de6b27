/**
 * `ACL.AuthMethod*`, `ACL.BindingRule*` and `ACL.Logout`, with Consul's error messages and validation order.
 */

import { notFound, permissionDenied, refused } from '../../../shared/errors.ts';
import type { BindingRule, BindingRuleRequest } from '../../../shared/model/acl.ts';
import { aclNotFound } from '../../acl/caller-resolver.ts';
import {
  aclAuthMethodDelete,
  aclAuthMethodList,
  aclAuthMethodRead,
  aclBindingRuleDelete,
  aclBindingRuleList,
  aclBindingRuleRead,
  aclBindingRuleSet,
  aclLogout,
  aclOidcMethodList,
} from '../../rpc/endpoints.ts';
import { bindingRule, rulesOfMethod, tokenBySecret } from '../../state/acl.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import { resultFrom } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';
import { checkedId } from '../access/acl-grants.ts';
import { ACL_COMMANDS, deleteObjects, setObjects } from '../commands/acl-commands.ts';
import type { Command } from '../commands/commands.ts';
import type { HandlerContext } from '../handlers.ts';
import { checkRule } from '../logins/bindings.ts';
import { validatorOf } from '../logins/logins.ts';
import { readFromTables, writeByCommand } from './define.ts';
import { freeId } from './free-id.ts';

export const aclMethodHandlers = [
  readFromTables(aclAuthMethodList, (tables) => {
    const value = tables.authMethods.values().map(({ Config: _config, ...item }) => item);
    return resultFrom(['acl-auth-methods'], [topic.acl('acl-auth-methods')], value);
  }),
  readFromTables(aclOidcMethodList, (tables) => {
    const value = tables.authMethods
      .values()
      .filter(({ Type }) => Type === 'oidc')
      .map(({ Name, DisplayName }) => ({ Name, ...(DisplayName && { DisplayName }) }));
    return resultFrom(['acl-auth-methods'], [topic.acl('acl-auth-methods')], value);
  }),
  readFromTables(aclAuthMethodRead, (tables, { name }) =>
    resultFrom(
      ['acl-auth-methods'],
      [topic.acl('acl-auth-methods')],
      tables.authMethods.get(nameKey(name)) ?? null,
    ),
  ),
  writeByCommand(aclAuthMethodDelete, ACL_COMMANDS, ({ name }, _, tables) => {
    if (tables.authMethods.get(nameKey(name)) === undefined)
      throw notFound('Cannot find auth method to delete');
    return deleteObjects('acl-auth-methods', name);
  }),
  readFromTables(aclBindingRuleList, (tables, { authMethod }) =>
    resultFrom(
      ['acl-binding-rules'],
      [topic.acl('acl-binding-rules')],
      authMethod === '' ? tables.bindingRules.values() : rulesOfMethod(tables, authMethod),
    ),
  ),
  readFromTables(aclBindingRuleRead, (tables, { id }) =>
    resultFrom(
      ['acl-binding-rules'],
      [topic.acl('acl-binding-rules')],
      bindingRule(tables, checkedId(id, '', 'binding rule')) ?? null,
    ),
  ),
  writeByCommand(aclBindingRuleSet, ACL_COMMANDS, ({ isNew, rule }, context, tables) =>
    storedRule(rule, isNew, context, tables),
  ),
  writeByCommand(aclBindingRuleDelete, ACL_COMMANDS, ({ id }, _, tables) => {
    if (bindingRule(tables, checkedId(id, '', 'binding rule')) === undefined)
      throw notFound('Cannot find binding rule to delete');
    return deleteObjects('acl-binding-rules', id);
  }),
  writeByCommand(aclLogout, ACL_COMMANDS, ({ secret }, _, tables) => {
    const token = tokenBySecret(tables, secret);
    if (token === undefined) throw aclNotFound();
    if (token.AuthMethod === undefined) throw permissionDenied("token wasn't created via login");
    return deleteObjects('acl-tokens', token.AccessorID);
  }),
];

function storedRule(
  given: BindingRuleRequest,
  isNew: boolean,
  { env }: HandlerContext,
  tables: Tables,
): Command<BindingRule> {
  const existing = isNew ? undefined : bindingRule(tables, checkedId(given.ID, '', 'binding rule'));
  if (!isNew && existing === undefined) throw refused(`cannot find binding rule ${given.ID}`);
  if (existing !== undefined && given.AuthMethod !== '' && given.AuthMethod !== existing.AuthMethod)
    throw refused('the AuthMethod field of an Binding Rule is immutable');
  const AuthMethod = given.AuthMethod || (existing?.AuthMethod ?? '');
  if (AuthMethod === '') throw refused('Invalid Binding Rule: no AuthMethod is set');
  const method = tables.authMethods.get(nameKey(AuthMethod));
  if (method === undefined) throw refused(`cannot find auth method with name ${JSON.stringify(AuthMethod)}`);
  checkRule(given, validatorOf(method, env));
  const { BindName, BindType, BindVars, Description, Selector } = given;
  const isTaken = (id: string) => bindingRule(tables, id) !== undefined;
  const ID = existing?.ID ?? freeId(given.ID, 'Binding Rule: ID', isTaken, env.random);
  const rule = { ID, Description, AuthMethod: method.Name, Selector, BindType, BindName };
  return setObjects('acl-binding-rules', { ...rule, ...(BindVars?.name !== undefined && { BindVars }) });
}
