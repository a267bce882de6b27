/** The detail pages for a token, policy or role. */

import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Policy, readPolicy, readRole, readToken } from '../acl/acl.ts';
import type { AclKind } from '../acl/acl-edit.ts';
import { AclForm, useAclDraft } from '../acl/acl-form.tsx';
import { Explain } from '../acl/explain.tsx';
import { GrantLinks } from '../acl/grants.tsx';
import { IfAllowed, writing } from '../acl/permissions.tsx';
import { parseJson } from '../api.ts';
import { ConfirmButton } from '../components/confirmation.tsx';
import { Copy } from '../components/copy.tsx';
import { Ago, EmptyState, Facts, Loaded, PageHead } from '../components/parts.tsx';
import { Scroll } from '../components/scroll.tsx';
import { useUndoOffer } from '../components/undo-offer.ts';
import { capitalized } from '../components/unread.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { type Fields, record, records, text } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { isUnknownToken } from '../sign-in/account.ts';
import { Expiry, Holders } from './access-lists.tsx';

export function TokenPage({ accessor }: { accessor: string }) {
  return (
    <Item kind="token" id={accessor}>
      {(row) => {
        const token = readToken(row);
        return (
          <>
            <Facts
              facts={[
                ['Accessor', <Copy key="accessor" text={token.accessor} />],
                [
                  'Secret',
                  token.secret !== '' && (
                    <Copy text={token.secret} isSecret>
                      Copy
                    </Copy>
                  ),
                ],
                ['Grants', <GrantLinks key="grants" {...token} />],
                ['Scope', token.isLocal ? 'local to its datacenter' : 'global'],
                [
                  'Created',
                  <span key="created">
                    <Ago timeMs={token.createdMs} /> ago{token.method && `, by ${token.method}`}
                  </span>,
                ],
                ['Expires', <Expiry key="ends" timeMs={token.endsMs} />],
              ]}
            />
            <h2>Check permissions</h2>
            <Explain accessor={token.accessor} version={JSON.stringify(row)} />
            {records(row.ExpandedPolicies)
              .map(readExpandedPolicy)
              .map((policy) => (
                <section key={`${policy.id} ${policy.datacenters}`}>
                  <h2>{policy.name}</h2>
                  <Rules {...policy} />
                </section>
              ))}
          </>
        );
      }}
    </Item>
  );
}

/** The name of an identity's policy is hundreds of digits. */
function readExpandedPolicy(row: Fields): Policy {
  const policy = readPolicy(row);
  return policy.name.startsWith('synthetic-policy-')
    ? { ...policy, name: capitalized(policy.description) }
    : policy;
}

export function PolicyPage({ id }: { id: string }) {
  return (
    <Item kind="policy" id={id}>
      {(row) => (
        <>
          <p>{text(row.Description)}</p>
          <Rules {...readPolicy(row)} />
          <Holders of="policy" id={id} />
        </>
      )}
    </Item>
  );
}

export function RolePage({ id }: { id: string }) {
  return (
    <Item kind="role" id={id}>
      {(row) => (
        <>
          <p>{text(row.Description)}</p>
          <GrantLinks {...readRole(row)} />
          <Holders of="role" id={id} />
        </>
      )}
    </Item>
  );
}

const LISTS: Readonly<Record<AclKind, string>> = {
  token: 'tokens',
  policy: 'policies',
  role: 'roles',
};

/** The page that creates a token, policy or role. */
export function NewItem({ kind }: { kind: AclKind }) {
  const { go, href } = useScope();
  return (
    <>
      <PageHead title={`New ${kind}`} />
      <AclForm
        kind={kind}
        id=""
        stored={{}}
        onDone={(id) => go(href('acls', LISTS[kind], ...(id ? [id] : [])), true)}
      />
    </>
  );
}

interface ItemProps {
  readonly kind: AclKind;
  readonly id: string;
  readonly children: (row: Fields) => ComponentChildren;
}

/** Shows an object's details or its form. A draft stays reachable although its object is not. */
function Item({ kind, id, children }: ItemProps) {
  const { dc, href } = useScope();
  const path = `/v1/acl/${kind}/${encodeURIComponent(id)}`;
  const live = useLive({ path, query: { dc, expanded: kind === 'token' || undefined } }, (response) =>
    record(parseJson(response)),
  );
  // A missing token gets a 403. If it were the user's own, the sign-in would have replaced this page.
  const isDeleted = kind === 'token' && isUnknownToken(live.error);
  const [draft] = useAclDraft(kind, id);
  const [wantsForm, setWantsForm] = useState(false);
  const row = draft?.base ?? live.value ?? {};
  const exists = Object.keys(row).length > 0;
  const isEditing = exists && (wantsForm || draft !== undefined);
  const title = text(row.User) || text(row.Name) || text(row.Description) || id;
  // The focused button has been removed, or the heading was missing when the navigation moved the focus.
  const up = useRef<HTMLParagraphElement>(null);
  useLayoutEffect(() => {
    const page = up.current?.ownerDocument;
    if (page?.activeElement === page?.body) page?.querySelector('h1')?.focus();
  }, [exists, isEditing]);
  const onDone = () => {
    setWantsForm(false);
    live.refresh();
  };
  return (
    <>
      <p class="up" ref={up}>
        <a href={href('acls', LISTS[kind])}>‹ {capitalized(LISTS[kind])}</a>
      </p>
      {exists && (
        <PageHead title={title}>
          {!isEditing && (
            <IfAllowed to={writing('acl')}>
              <div class="actions">
                <button type="button" onClick={() => setWantsForm(true)}>
                  Edit
                </button>
                <Delete kind={kind} id={id} title={title} row={row} />
              </div>
            </IfAllowed>
          )}
        </PageHead>
      )}
      {isEditing ? (
        <AclForm kind={kind} id={id} stored={row} onDone={onDone} />
      ) : (
        <Loaded live={isDeleted ? { ...live, error: undefined, value: {} } : live}>
          {() =>
            exists ? (
              children(row)
            ) : (
              <>
                <PageHead title="Not found" />
                <EmptyState title={`There is no such ${kind}`}>It may have been deleted.</EmptyState>
              </>
            )
          }
        </Loaded>
      )}
    </>
  );
}

function Rules({ datacenters, name, rules }: Policy) {
  const { dc } = useScope();
  return (
    <>
      {datacenters.length > 0 && (
        <p class={datacenters.includes(dc) ? 'quiet' : 'note warning'}>
          These rules apply only in {datacenters.join(', ')}
          {!datacenters.includes(dc) && `, not in ${dc}`}.
        </p>
      )}
      <Scroll label={`Rules of ${name}`}>
        <pre>{rules.trim() || 'No rules'}</pre>
      </Scroll>
    </>
  );
}

/** The IDs of the built-in policies and the anonymous token. */
const BUILT_IN = /^0{8}-0{4}-0{4}-0{4}-0{11}[12]$/;

function Delete({ kind, id, title, row }: Omit<ItemProps, 'children'> & { title: string; row: Fields }) {
  const { announce, call, dc, go, href, visit } = useScope();
  const [failure, setFailure] = useState<unknown>();
  const withUndo = useUndoOffer();
  if (BUILT_IN.test(id)) return <span class="quiet">Built in</span>;
  if (row.SecretID === visit.token) return <span class="quiet">You are signed in with this token</span>;
  const remove = async () => {
    await call({ method: 'DELETE', path: `/v1/acl/${kind}/${encodeURIComponent(id)}`, query: { dc } });
    go(href('acls', LISTS[kind]), true);
    return `Deleted ${kind} ${title}`;
  };
  return (
    <>
      <WriteFailure error={failure} />
      <ConfirmButton
        title={`Delete the ${kind} ${title}?`}
        text={
          kind === 'token'
            ? 'Requests with this token are refused from now on.'
            : 'Its rules stop applying immediately. Tokens lose what it allows, and may gain what it denies.'
        }
        verb="Delete"
        version={text(row.Hash)}
        act={() =>
          void (kind === 'token' ? remove().then(announce) : withUndo({ kind }, remove)).catch(setFailure)
        }
      />
    </>
  );
}
