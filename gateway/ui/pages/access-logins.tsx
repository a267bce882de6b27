/** Lists of auth methods and of the binding rules that grant permissions to their logins. */

import { parseJson } from '../api.ts';
import { FilteredList } from '../components/filtered-list.tsx';
import { EmptyState, Loaded } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { type Column, Table } from '../components/table.tsx';
import { byName } from '../format.ts';
import { type Fields, record, records, text } from '../model.ts';
import { useLive, useScope } from '../scope.ts';

export function AuthMethods() {
  const { dc, href } = useScope();
  const methods = useLive({ path: '/v1/acl/auth-methods', query: { dc } }, (response) =>
    records(parseJson(response))
      .map(readMethod)
      .sort((a, b) => byName(a.name, b.name)),
  );
  const linked = (list: string, name: string) =>
    `${href('acls', list)}?${new URLSearchParams({ filter: `method:${name}` })}`;
  const columns: readonly Column<ReturnType<typeof readMethod>>[] = [
    {
      title: 'Auth method',
      width: '20%',
      cell: ({ name }) => <a href={linked('binding-rules', name)}>{name}</a>,
    },
    { title: 'Type', width: '110px', cell: ({ type }) => type },
    { title: 'Description', class: 'below', cell: ({ description }) => description },
    {
      title: 'Maximum token TTL',
      width: '140px',
      class: 'aside',
      cell: ({ maxTtl }) => maxTtl || <span class="quiet">not set</span>,
    },
    {
      title: 'Tokens',
      width: '110px',
      class: 'aside',
      cell: ({ locality, name }) => <a href={linked('tokens', name)}>{locality} tokens</a>,
    },
  ];
  return (
    <Loaded live={methods}>
      {(all) =>
        all.length === 0 ? (
          <EmptyState title="No auth methods" command="proconsul acl auth-method create -help">
            An auth method gives tokens to the people and workloads of an identity provider.
          </EmptyState>
        ) : (
          <FilteredList
            items={all}
            search={({ description, name, type }) => ({
              name: [name],
              type: [type],
              description: [description],
            })}
            noun={['auth method', 'auth methods']}
          >
            {(found) => (
              <Table caption="Auth methods" columns={columns} items={found} keyOf={({ name }) => name} />
            )}
          </FilteredList>
        )
      }
    </Loaded>
  );
}

/** Rules are multi-line rows, because a truncated selector would mislead. */
export function BindingRules() {
  const { dc } = useScope();
  const rules = useLive({ path: '/v1/acl/binding-rules', query: { dc } }, (response) =>
    records(parseJson(response))
      .map(readRule)
      .sort((a, b) => byName(a.method, b.method) || byName(a.grant, b.grant)),
  );
  return (
    <Loaded live={rules}>
      {(all) =>
        all.length === 0 ? (
          <EmptyState
            title="No binding rules"
            command="proconsul acl binding-rule create -method METHOD -bind-type role -bind-name ROLE -selector SELECTOR"
          >
            A binding rule grants permissions to the logins of an auth method.
          </EmptyState>
        ) : (
          <FilteredList
            items={all}
            search={({ description, grant, method, selector }) => ({
              method: [method],
              grant: [grant],
              selector: [selector],
              description: [description],
            })}
            noun={['binding rule', 'binding rules']}
          >
            {(found) => (
              <Rows items={found}>
                {({ description, grant, id, method, selector }) => (
                  <li key={id} class="row">
                    <span class="kind">{method}</span>
                    <div class="main">
                      <strong>{grant}</strong> <span class="quiet">{description}</span>
                      {selector === '' ? (
                        <p class="badge warning">Matches every login</p>
                      ) : (
                        <code>{selector}</code>
                      )}
                    </div>
                    <span class="quiet mono">{id}</span>
                  </li>
                )}
              </Rows>
            )}
          </FilteredList>
        )
      }
    </Loaded>
  );
}

function readMethod(row: Fields) {
  return {
    name: text(row.Name),
    type: text(row.Type),
    description: [text(row.DisplayName), text(row.Description)].filter(Boolean).join(': '),
    maxTtl: text(row.MaxTokenTTL),
    locality: text(row.TokenLocality) || 'local',
  };
}

function readRule(row: Fields) {
  return {
    id: text(row.ID),
    method: text(row.AuthMethod),
    description: text(row.Description),
    selector: text(row.Selector),
    grant: [row.BindType, row.BindName, record(row.BindVars).Name].map(text).filter(Boolean).join(' '),
  };
}
