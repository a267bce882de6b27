/**
 * Lets an edited service keep its token. The edit is first synced with the editor's token, so the servers authorize
 * it as the editor's own; the service's token takes over only by restating what they have accepted.
 */

import { withAliasTokenOf } from '../../../shared/instances/stored-definition.ts';
import type { PreparedService } from '../../definitions/prepare.ts';
import type { CheckRecord, LocalState, ServiceRecord } from './local-state.ts';

/** @param parts the edited service and its sidecar, with the editor's token */
export function withFormerTokens(state: LocalState, parts: readonly PreparedService[]): PreparedService[] {
  const [main] = parts;
  const parent = main && state.service(main.service.ID);
  if (main === undefined || parent === undefined) return [...parts];
  return parts.map((part) => {
    const before = state.service(part.service.ID) ?? parent;
    const formerToken = before.formerToken ?? before.token;
    const checks = part.checks.map(({ check, definition }) => {
      const old = state.check(check.CheckID);
      const isKept = old?.check.ServiceID === check.ServiceID && (definition.Token ?? '') === main.token;
      return { check, definition: isKept ? withAliasTokenOf(old.definition, definition) : definition };
    });
    const isBorrowed = part.token === main.token && part.token !== formerToken;
    return { ...part, checks, ...(isBorrowed && { formerToken }) };
  });
}

/**
 * The records of a synced edit, with the editor's token replaced. An alias check of another node keeps the editor's,
 * because it reads with it.
 */
export function withTokenRestored(
  { formerToken, ...edited }: ServiceRecord,
  checks: readonly CheckRecord[],
  isFormerAccepted: boolean,
): { readonly service: ServiceRecord; readonly checks: readonly CheckRecord[] } {
  if (formerToken === undefined || !isFormerAccepted) return { service: edited, checks: [] };
  const restored = checks.flatMap((record) => {
    if (
      record.definition === undefined ||
      record.definition.AliasNode !== undefined ||
      record.token !== edited.token
    )
      return [];
    const { Token: _editor, ...definition } = record.definition;
    const token = formerToken;
    return { ...record, token, definition: token === '' ? definition : { ...definition, Token: token } };
  });
  return { service: { ...edited, token: formerToken }, checks: restored };
}
