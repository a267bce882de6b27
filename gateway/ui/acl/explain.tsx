/** A form that checks a token's permission and shows the deciding rule. */

import { useState } from 'preact/hooks';
import { explainPermission } from '../components/denial-reason.tsx';
import { Unread } from '../components/unread.tsx';
import { useAbsence, useScope } from '../scope.ts';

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
const UNNAMED_RESOURCES = ['operator', 'acl', 'keyring', 'mesh'];

/** @param accessor accessor ID of the token to check; defaults to the current token */
export function Explain({ accessor }: { accessor?: string }) {
  const { call, dc } = useScope();
  const [permission, setPermission] = useState({ Resource: 'service', Access: 'read', Segment: '' });
  const [explanation, setExplanation] = useState('');
  const absence = useAbsence('aclExplain');
  const change = (part: Partial<typeof permission>) => {
    setPermission({ ...permission, ...part });
    setExplanation('');
  };
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const isUnnamed = UNNAMED_RESOURCES.includes(permission.Resource);
    setExplanation(
      await explainPermission(call, dc, isUnnamed ? { ...permission, Segment: '' } : permission, accessor),
    );
  };
  if (absence !== undefined) return <Unread of={{ 'permission checks': absence }} />;
  return (
    <form class="explain" onSubmit={submit}>
      <div class="controls">
        <label>
          <span class="unseen">Access</span>
          <select
            value={permission.Access}
            onChange={(event) => change({ Access: event.currentTarget.value })}
          >
            <option value="read">Read</option>
            <option value="write">Write</option>
            {permission.Resource === 'key' && <option value="list">List</option>}
          </select>
        </label>
        <label>
          <span class="unseen">Resource</span>
          <select
            value={permission.Resource}
            onChange={(event) => change({ Resource: event.currentTarget.value, Access: 'read' })}
          >
            {RESOURCES.map((each) => (
              <option key={each}>{each}</option>
            ))}
          </select>
        </label>
        {!UNNAMED_RESOURCES.includes(permission.Resource) && (
          <label class="grow">
            <span class="unseen">Name</span>
            <input
              name="name"
              placeholder={`Name of a ${permission.Resource}`}
              autocomplete="off"
              spellcheck={false}
              value={permission.Segment}
              onInput={(event) => change({ Segment: event.currentTarget.value })}
            />
          </label>
        )}
        <button type="submit">Check in {dc}</button>
      </div>
      {explanation !== '' && (
        <div role="status">
          <pre>{explanation}</pre>
        </div>
      )}
    </form>
  );
}
