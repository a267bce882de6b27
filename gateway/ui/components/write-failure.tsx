/** The error note of the KV and ACL forms. */

import { isOutcomeUnknown, unwrapped } from '../../../shared/http/write-outcome.ts';
import { ApiError, explain } from '../api.ts';
import { Note, ServerText } from './parts.tsx';

/** Consul responds to these mistakes with 500. */
const INVALID_INPUT = /^(?:Invalid |Failed to parse ACL rules|No such ACL |Changing the |Service identity )/;
const GO_RULE = /^Invalid (.+) policy: &acl\.\w+\{\w+:("(?:[^"\\]|\\.)*").*/s;
const UNKNOWN_OUTCOME = { title: 'No response', advice: 'The change may or may not have been made.' };

/** Shows the error of a failed write, if any. */
export function WriteFailure({ error }: { error: unknown }) {
  if (error === undefined) return null;
  if (!(error instanceof ApiError))
    return (
      <Note status="critical" title="Write failed">
        {String(error)}
      </Note>
    );
  const message = unwrapped(error.message);
  if (error.status === 400 || INVALID_INPUT.test(message))
    return (
      <Note status="critical" title="Not saved">
        {message.replace(
          GO_RULE,
          'The $1 rule for $2 has no valid access level. Use "read", "write" or "deny".',
        )}
      </Note>
    );
  const { title, advice } = isOutcomeUnknown(error.status, message) ? UNKNOWN_OUTCOME : explain(error);
  return (
    <Note status="critical" title={title}>
      {advice} <ServerText text={error.message} />
    </Note>
  );
}
