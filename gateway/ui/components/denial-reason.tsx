/** Explains a permission error: the rule that denied the request and a rule that would allow it. */

import { useState } from 'preact/hooks';
import type { AuthorizationExplanation } from '../../../shared/model/acl.ts';
import { AbsenceError, ApiError, type CallApi, parseJson } from '../api.ts';
import { useAbsence, useScope } from '../scope.ts';
import { Scroll } from './scroll.tsx';
import { unreadText } from './unread.tsx';

/** Extracts the missing permission from an error message. */
const MISSING_PERMISSION = /lacks permission '(\w+):(\w+)'(?: on ("(?:[^"\\]|\\.)*"))?/;

/** A button that fetches and shows the explanation. Renders nothing if the error names no permission. */
export function DenialReason({ error: { message } }: { error: ApiError }) {
  const { call, dc } = useScope();
  const [known, setKnown] = useState({ message: '', text: '' });
  const absence = useAbsence('aclExplain');
  const [, Resource, Access, name = '""'] = MISSING_PERMISSION.exec(message) ?? [];
  if (Resource === undefined || absence !== undefined) return null;
  if (known.message === message)
    return (
      <Scroll label="Reason">
        <pre>{known.text}</pre>
      </Scroll>
    );
  const fetchExplanation = async () => {
    const text = await explainPermission(call, dc, {
      Resource,
      Access: Access ?? '',
      Segment: JSON.parse(name),
    });
    setKnown({ message, text });
  };
  return (
    <button type="button" onClick={fetchExplanation}>
      Why?
    </button>
  );
}

export interface AclPermission {
  readonly Resource: string;
  readonly Access: string;
  readonly Segment: string;
}

/**
 * Explains why a permission is granted or denied.
 *
 * @param accessor accessor ID of the token to check; defaults to the current token
 */
export function explainPermission(
  call: CallApi,
  dc: string,
  permission: AclPermission,
  accessor?: string,
): Promise<string> {
  return call({
    method: 'POST',
    path: '/v1/internal/acl/explain',
    query: { dc, accessor },
    body: new TextEncoder().encode(JSON.stringify([permission])),
  })
    .then((response) => formatExplanation(parseJson(response)))
    .catch((error: Error) =>
      error instanceof ApiError
        ? `${unreadText('the explanation', error)}${error instanceof AbsenceError ? '' : `\n${error.message}`}`
        : error.message,
    );
}

function formatExplanation(response: unknown): string {
  const [{ Allow = false, Missing = '', Note, Policies = [], Rule = '' } = {}] =
    response as Partial<AuthorizationExplanation>[];
  const matching = Rule && `Matching rule in ${Policies.join(', ')}:\n${Rule}`;
  const decides =
    [Note, matching].filter(Boolean).join(' ') || 'No rule matches, so the default policy applies.';
  if (Allow) return `Allowed. ${decides}`;
  return `Denied. ${decides}\n${Missing === '' ? 'Change that rule to allow access.' : `This rule would allow it:\n${Missing}`}`;
}
