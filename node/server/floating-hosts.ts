/**
 * Which agents get floating services and their tokens. The `floating_hosts` restriction goes by node name, because reading a node's placements takes `node:write` on that name,
 * whereas a member can announce any role, tag or address.
 */

import { type FloatingCheck, HIDDEN_TOKEN, type PlacedService } from '../../shared/model/floating.ts';

export interface HostRestriction {
  /** Empty or absent allows every agent. */
  readonly floatingHosts?: readonly string[];
}

export function mayHost({ floatingHosts = [] }: HostRestriction, node: string): boolean {
  return (
    floatingHosts.length === 0 || floatingHosts.some((name) => name.toLowerCase() === node.toLowerCase())
  );
}

/** An agent that can read its placements reports them with that token. Only a remote alias check needs the stored one. */
export function withoutStoredTokens(placed: PlacedService): PlacedService {
  return withTokens(placed, (token, isNeeded) => (isNeeded ? token : ''));
}

/** Any agent with a service's token can write to its placement, and must not get other callers' tokens in the response. */
export function withoutOtherTokens(
  placed: PlacedService,
  { floatingHosts = [] }: HostRestriction,
  ownToken: string,
): PlacedService {
  return withTokens(placed, (token, isNeeded) => {
    if (token === ownToken) return token;
    if (!isNeeded) return '';
    return floatingHosts.length === 0 ? token : HIDDEN_TOKEN;
  });
}

function withTokens(
  placed: PlacedService,
  shown: (token: string, isNeeded: boolean) => string,
): PlacedService {
  const isRemoteAlias = ({ definition }: FloatingCheck) => Boolean(definition?.AliasNode);
  const parts = placed.parts.map((part) => ({
    ...part,
    token:
      part.token &&
      shown(
        part.token,
        part.checks.some((each) => isRemoteAlias(each) && !each.definition?.Token),
      ),
    checks: part.checks.map((each) => {
      if (!each.definition?.Token) return each;
      const { Token: stored, ...definition } = each.definition;
      const Token = shown(stored, isRemoteAlias(each));
      return { ...each, definition: Token === '' ? definition : { ...definition, Token } };
    }),
  }));
  return { ...placed, parts };
}
