/** A form that checks a token's permission and shows the deciding rule. */

import { useState } from 'preact/hooks';
import { type AclPermission, explainPermission } from '../components/denial-reason.tsx';
import { capitalized, Unread } from '../components/unread.tsx';
import { useRead } from '../live/use-read.ts';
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

interface ExplainProps {
  /** The accessor ID of the token to check. Defaults to the current token. */
  readonly accessor?: string | undefined;
  /** Changes with that token's policies. */
  readonly version?: string;
}

export function Explain({ accessor, version }: ExplainProps) {
  const { dc } = useScope();
  const [permission, setPermission] = useState({ Resource: 'service', Access: 'read', Segment: '' });
  /** How often the question in the fields has been submitted. */
  const [round, setRound] = useState(0);
  const absence = useAbsence('aclExplain');
  const change = (part: Partial<AclPermission>) => {
    setPermission({ ...permission, ...part });
    setRound(0);
  };
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    setRound(round + 1);
  };
  const isNamed = !UNNAMED_RESOURCES.includes(permission.Resource);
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
            <option value="list">List</option>
          </select>
        </label>
        <label>
          <span class="unseen">Resource</span>
          <select
            value={permission.Resource}
            onChange={(event) => change({ Resource: event.currentTarget.value })}
          >
            {RESOURCES.map((each) => (
              <option key={each}>{each}</option>
            ))}
          </select>
        </label>
        {isNamed && (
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
      <div role="status">
        {round > 0 && (
          <Verdict
            key={`${round} ${version}`}
            accessor={accessor}
            question={isNamed ? permission : { ...permission, Segment: '' }}
          />
        )}
      </div>
    </form>
  );
}

/** Belongs to one question. `useRead` asks again when the current token's permissions change. */
function Verdict({ accessor, question }: Pick<ExplainProps, 'accessor'> & { question: AclPermission }) {
  const { call, dc } = useScope();
  const { Access, Resource, Segment } = question;
  const { value = 'Checking…' } = useRead(
    async () =>
      Access === 'list' && Resource !== 'key'
        ? 'Only keys have a list permission.'
        : explainPermission(call, dc, question, accessor),
    [],
  );
  const name = UNNAMED_RESOURCES.includes(Resource) ? '' : ` ${JSON.stringify(Segment)}`;
  return <pre>{`${capitalized(Access)} ${Resource}${name} in ${dc}:\n${value}`}</pre>;
}
