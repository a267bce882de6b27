/** Lists of tokens, policies and roles, optionally filtered by a linked policy or role. */

import { type Policy, type Role, readPolicies, readRoles, readTokens, type Token } from '../acl/acl.ts';
import { GrantLinks } from '../acl/grants.tsx';
import { parseJson } from '../api.ts';
import { Copy } from '../components/copy.tsx';
import { FilteredList } from '../components/filtered-list.tsx';
import { Ago, EmptyState, Loaded } from '../components/parts.tsx';
import { type Column, Table } from '../components/table.tsx';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { useLive, useScope } from '../scope.ts';

export function Tokens() {
  const { dc } = useScope();
  const tokens = useLive({ path: '/v1/acl/tokens', query: { dc } }, (response) =>
    readTokens(parseJson(response)),
  );
  return (
    <Loaded live={tokens}>
      {(all) => (
        <FilteredList
          items={all}
          search={({ accessor, description, identities, method, policies, roles, user }) => ({
            description: [description, user],
            accessor: [accessor],
            policy: policies.map(({ name }) => name),
            role: roles.map(({ name }) => name),
            identity: identities,
            method: [method],
          })}
          noun={['token', 'tokens']}
        >
          {(found) => <TokenTable tokens={found} />}
        </FilteredList>
      )}
    </Loaded>
  );
}

export function Policies() {
  const { dc, href } = useScope();
  const policies = useLive({ path: '/v1/acl/policies', query: { dc } }, (response) =>
    readPolicies(parseJson(response)),
  );
  const columns: readonly Column<Policy>[] = [
    {
      title: 'Policy',
      width: '30%',
      cell: ({ id, name }) => (
        <a href={href('acls', 'policies', id)} title={name}>
          {name}
        </a>
      ),
    },
    { title: 'Description', class: 'below', cell: ({ description }) => description },
    {
      title: 'Datacenters',
      width: '20%',
      cell: ({ datacenters }) => datacenters.join(', ') || <span class="quiet">all</span>,
    },
  ];
  return (
    <Loaded live={policies}>
      {(all) => (
        <FilteredList
          items={all}
          search={({ description, name }) => ({ name: [name], description: [description] })}
          noun={['policy', 'policies']}
        >
          {(found) => <Table caption="Policies" columns={columns} items={found} keyOf={({ id }) => id} />}
        </FilteredList>
      )}
    </Loaded>
  );
}

export function Roles() {
  const { dc } = useScope();
  const roles = useLive({ path: '/v1/acl/roles', query: { dc } }, (response) =>
    readRoles(parseJson(response)),
  );
  return (
    <Loaded live={roles}>
      {(all) =>
        all.length === 0 ? (
          <EmptyState title="No roles" command="proconsul acl role create -name NAME -policy-name POLICY">
            A role bundles policies for several tokens.
          </EmptyState>
        ) : (
          <FilteredList
            items={all}
            search={({ description, name, policies }) => ({
              name: [name],
              description: [description],
              policy: policies.map((policy) => policy.name),
            })}
            noun={['role', 'roles']}
          >
            {(found) => <RoleTable roles={found} />}
          </FilteredList>
        )
      }
    </Loaded>
  );
}

/** Lists the tokens and roles that link to a policy, or the tokens that link to a role. */
export function Holders({ of, id }: { of: 'policy' | 'role'; id: string }) {
  const { dc } = useScope();
  const query = { dc, [of]: id };
  const tokens = useLive({ path: '/v1/acl/tokens', query }, (response) => readTokens(parseJson(response)));
  const roles = useLive({ path: '/v1/acl/roles', query }, (response) =>
    of === 'role' ? [] : readRoles(parseJson(response)),
  );
  return (
    <Loaded live={tokens}>
      {(found) => (
        <>
          <h2>{found.length === 0 ? `No token links directly to this ${of}` : 'Linked tokens'}</h2>
          {found.length > 0 && <TokenTable tokens={found} />}
          {of === 'policy' && <Unread of={{ 'linked roles': errorIfNoValue(roles) }} />}
          {roles.value !== undefined && roles.value.length > 0 && (
            <>
              <h2>Linked roles</h2>
              <RoleTable roles={roles.value} />
            </>
          )}
        </>
      )}
    </Loaded>
  );
}

function TokenTable({ tokens }: { tokens: readonly Token[] }) {
  const { href } = useScope();
  const columns: readonly Column<Token>[] = [
    {
      title: 'Token',
      width: '30%',
      cell: ({ accessor, description, user }) => (
        <a href={href('acls', 'tokens', accessor)} title={description}>
          {user || description || accessor}
        </a>
      ),
    },
    { title: 'Grants', class: 'below', cell: (token) => <GrantLinks {...token} /> },
    {
      title: 'Accessor',
      width: '110px',
      class: 'aside',
      // The prefix is usually unique.
      cell: ({ accessor }) => <Copy text={accessor}>{accessor.slice(0, 8)}</Copy>,
    },
    {
      title: 'Age',
      width: '70px',
      class: 'number aside',
      cell: ({ createdMs }) => <Ago timeMs={createdMs} />,
    },
    {
      title: 'Expires',
      width: '160px',
      class: 'number aside',
      cell: ({ endsMs }) => <Expiry timeMs={endsMs} />,
    },
  ];
  return <Table caption="Tokens" columns={columns} items={tokens} keyOf={({ accessor }) => accessor} />;
}

export function Expiry({ timeMs }: { timeMs: number | undefined }) {
  if (timeMs === undefined) return <span class="quiet">never</span>;
  return <>{new Date(timeMs).toLocaleString([], { dateStyle: 'medium', timeStyle: 'short' })}</>;
}

function RoleTable({ roles }: { roles: readonly Role[] }) {
  const { href } = useScope();
  const columns: readonly Column<Role>[] = [
    {
      title: 'Role',
      width: '30%',
      cell: ({ id, name }) => (
        <a href={href('acls', 'roles', id)} title={name}>
          {name}
        </a>
      ),
    },
    { title: 'Grants', class: 'below', cell: (role) => <GrantLinks {...role} /> },
    { title: 'Description', width: '30%', class: 'aside', cell: ({ description }) => description },
  ];
  return <Table caption="Roles" columns={columns} items={roles} keyOf={({ id }) => id} />;
}
