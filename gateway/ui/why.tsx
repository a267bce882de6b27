/** Explains a permission error: the rule that denied the request and a rule that would allow it. */

import { useState } from 'preact/hooks';
import { type ApiError, type CallApi, parseJson } from './api.ts';
import { useScope } from './scope.ts';
import { Scroll } from './scroll.tsx';

/** Extracts the missing permission from an error message. */
const RIGHT = /lacks permission '(\w+):(\w+)'(?: on ("(?:[^"\\]|\\.)*"))?/;

/** A button that fetches and shows the explanation. Renders nothing if the error names no permission. */
export function Why({ error: { message } }: { error: ApiError }) {
  const { call } = useScope();
  const [known, setKnown] = useState({ message: '', text: '' });
  const [, Resource, Access, name = '""'] = RIGHT.exec(message) ?? [];
  if (Resource === undefined) return null;
  if (known.message === message)
    return (
      <Scroll label="Reason">
        <pre>{known.text}</pre>
      </Scroll>
    );
  const ask = async () => {
    const text = await reasonOf(call, { Resource, Access: Access ?? '', Segment: JSON.parse(name) });
    setKnown({ message, text });
  };
  return (
    <button type="button" onClick={ask}>
      Why?
    </button>
  );
}

export interface Right {
  readonly Resource: string;
  readonly Access: string;
  readonly Segment: string;
}

/**
 * Explains why a permission is granted or denied.
 *
 * @param accessor accessor ID of the token to check; defaults to the current token
 */
export function reasonOf(call: CallApi, right: Right, accessor?: string): Promise<string> {
  return call({
    method: 'POST',
    path: '/v1/internal/acl/explain',
    query: { accessor },
    body: new TextEncoder().encode(JSON.stringify([right])),
  })
    .then((answer) => inWords(parseJson(answer)))
    .catch((error: Error) => error.message);
}

function inWords(answer: unknown): string {
  const [{ Allow = false, Missing = '', Policies = [], Rule = '' } = {}] = answer as Partial<Explanation>[];
  const decides =
    Rule === ''
      ? 'No rule matches, so the default policy applies.'
      : `Matching rule in ${Policies.join(', ')}:\n${Rule}`;
  if (Allow) return `Allowed. ${decides}`;
  return `Denied. ${decides}\n${Missing === '' ? 'Change that rule to allow access.' : `This rule would allow it:\n${Missing}`}`;
}

interface Explanation {
  readonly Allow: boolean;
  readonly Rule: string;
  readonly Policies: readonly string[];
  readonly Missing: string;
}
