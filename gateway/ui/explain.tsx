/** A form that checks a token's permission and shows the deciding rule. */

import { useState } from 'preact/hooks';
import { useScope } from './scope.ts';
import { reasonOf } from './why.tsx';

const RESOURCES = [
  'service',
  'node',
  'key',
  'session',
  'query',
  'event',
  'agent',
  'intention',
  'operator',
  'acl',
  'keyring',
  'mesh',
];
/** Resources whose rules take no name. */
const SINGLE = ['operator', 'acl', 'keyring', 'mesh'];

/** @param accessor accessor ID of the token to check; defaults to the current token */
export function Explain({ accessor }: { accessor?: string }) {
  const { call } = useScope();
  const [right, setRight] = useState({ Resource: 'service', Access: 'read', Segment: '' });
  const [answer, setAnswer] = useState('');
  const change = (part: Partial<typeof right>) => {
    setRight({ ...right, ...part });
    setAnswer('');
  };
  const ask = async (event: SubmitEvent) => {
    event.preventDefault();
    const isSingle = SINGLE.includes(right.Resource);
    setAnswer(await reasonOf(call, isSingle ? { ...right, Segment: '' } : right, accessor));
  };
  return (
    <form class="explain" onSubmit={ask}>
      <div class="controls">
        <label>
          <span class="unseen">Access</span>
          <select value={right.Access} onChange={(event) => change({ Access: event.currentTarget.value })}>
            <option value="read">Read</option>
            <option value="write">Write</option>
            {right.Resource === 'key' && <option value="list">List</option>}
          </select>
        </label>
        <label>
          <span class="unseen">Resource</span>
          <select
            value={right.Resource}
            onChange={(event) => change({ Resource: event.currentTarget.value, Access: 'read' })}
          >
            {RESOURCES.map((each) => (
              <option key={each}>{each}</option>
            ))}
          </select>
        </label>
        {!SINGLE.includes(right.Resource) && (
          <label class="grow">
            <span class="unseen">Name</span>
            <input
              name="name"
              placeholder={`Name of a ${right.Resource}`}
              autocomplete="off"
              spellcheck={false}
              value={right.Segment}
              onInput={(event) => change({ Segment: event.currentTarget.value })}
            />
          </label>
        )}
        <button type="submit">Check</button>
      </div>
      {answer !== '' && (
        <div role="status">
          <pre>{answer}</pre>
        </div>
      )}
    </form>
  );
}
