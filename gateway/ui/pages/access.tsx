/** The ACL section: tokens, policies, roles, auth methods, binding rules and permission checks. URLs match Consul's. */

import type { ComponentChildren } from 'preact';
import type { AclKind } from '../acl/acl-edit.ts';
import { Explain } from '../acl/explain.tsx';
import { IfAllowed, writing } from '../acl/permissions.tsx';
import { PageHead } from '../components/parts.tsx';
import { type PageProps, useScope } from '../scope.ts';
import { NewItem, PolicyPage, RolePage, TokenPage } from './access-items.tsx';
import { Policies, Roles, Tokens } from './access-lists.tsx';
import { AuthMethods, BindingRules } from './access-logins.tsx';

export function Access({ parts: [section = '', id = ''] }: PageProps) {
  const { href } = useScope();
  const view = VIEWS.find((each) => each.section === section) ?? TOKENS;
  const { kind } = view;
  if (id === 'create' && kind !== undefined) return <NewItem kind={kind} />;
  if (id !== '' && view.item !== undefined) return view.item(id);
  return (
    <>
      <PageHead title="Access">
        {kind !== undefined && (
          <IfAllowed to={writing('acl')}>
            <a class="button" href={href('acls', view.section, 'create')}>
              New {kind}
            </a>
          </IfAllowed>
        )}
      </PageHead>
      <Tabs current={view} />
      {view.list()}
    </>
  );
}

interface View {
  readonly section: string;
  readonly label: string;
  /** The kind of the listed objects. */
  readonly kind?: AclKind;
  readonly list: () => ComponentChildren;
  readonly item?: (id: string) => ComponentChildren;
}

const TOKENS: View = {
  section: 'tokens',
  label: 'Tokens',
  kind: 'token',
  list: () => <Tokens />,
  item: (accessor) => <TokenPage accessor={accessor} />,
};

const VIEWS: readonly View[] = [
  TOKENS,
  {
    section: 'policies',
    label: 'Policies',
    kind: 'policy',
    list: () => <Policies />,
    item: (id) => <PolicyPage id={id} />,
  },
  {
    section: 'roles',
    label: 'Roles',
    kind: 'role',
    list: () => <Roles />,
    item: (id) => <RolePage id={id} />,
  },
  { section: 'auth-methods', label: 'Auth methods', list: () => <AuthMethods /> },
  { section: 'binding-rules', label: 'Binding rules', list: () => <BindingRules /> },
  { section: 'explain', label: 'Check permissions', list: () => <Explain /> },
];

function Tabs({ current }: { current: View }) {
  const { href } = useScope();
  return (
    <nav class="controls tabs" aria-label="Access">
      {VIEWS.map(({ section, label }) => (
        <a
          key={section}
          class="button"
          href={href('acls', section)}
          aria-current={section === current.section ? 'page' : undefined}
        >
          {label}
        </a>
      ))}
    </nav>
  );
}
