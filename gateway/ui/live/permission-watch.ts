/**
 * Notices a change of the token's permissions, and its end. Neither makes a blocking query return, so an open page
 * would keep showing what the token may no longer read.
 */

import { createContext } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { REVALIDATE_MS } from '../../../shared/http/permission-epoch.ts';
import { useLive, useScope } from '../scope.ts';

/** Counts the changes of the token's permissions, for data that no watch reads again. */
export const PermissionEpoch = createContext(0);

interface PermissionWatchProps {
  /** The page's datacenter, unless it is the agent's own. */
  readonly remote: string | undefined;
  readonly onChange: () => void;
}

export function PermissionWatch({ remote, onChange }: PermissionWatchProps) {
  const { visit } = useScope();
  const { value } = useLive(
    {
      path: '/v1/acl/token/self',
      query: { dc: remote, stale: true },
      ...(visit.token === '' && { headers: { 'X-Consul-Token': 'anonymous' } }),
      everyMs: REVALIDATE_MS,
      // A gateway without agents holds the request, and with it a connection.
      timeoutMs: 2 * REVALIDATE_MS,
      isConfiguration: true,
      isPolled: true,
    },
    // Consul and other datacenters send no fingerprint. The index stands in, although unrelated ACL writes raise it.
    ({ fingerprint, index }) => fingerprint ?? index,
  );
  const seen = useRef(value);
  useLayoutEffect(() => {
    if (value === undefined) return;
    if (seen.current !== undefined && seen.current !== value) onChange();
    seen.current = value;
  }, [value]);
  return null;
}
