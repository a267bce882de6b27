/** Lists the roles, policies and identities of a token or role. */

import { useScope } from '../scope.ts';
import type { Grants } from './acl.ts';

export function GrantLinks({ identities, policies, roles }: Grants) {
  const { href } = useScope();
  return (
    <ul class="tags">
      {roles.map(({ id, name }) => (
        <li key={id}>
          role <a href={href('acls', 'roles', id)}>{name}</a>
        </li>
      ))}
      {policies.map(({ id, name }) => (
        <li key={id}>
          <a href={href('acls', 'policies', id)}>{name}</a>
        </li>
      ))}
      {identities.map((identity) => (
        <li key={identity}>{identity}</li>
      ))}
    </ul>
  );
}
