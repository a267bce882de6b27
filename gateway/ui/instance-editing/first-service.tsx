/** The empty state of the registry. */

import { useHasAcls } from '../acl/acl.ts';
import { useIsAllowed, writingAny } from '../acl/permissions.tsx';
import { EmptyState } from '../components/parts.tsx';
import { shellQuote } from '../format.ts';
import type { ServiceRow } from '../model.ts';
import { useAbsence, useScope } from '../scope.ts';

/** The servers' own `consul` service does not count. */
export function FirstServiceIfEmpty({ services }: { services: readonly ServiceRow[] | undefined }) {
  return services?.every(({ name }) => name === 'consul') ? <FirstService /> : null;
}

export function FirstService() {
  const { href, origin } = useScope();
  const hasAcls = useHasAcls();
  const isAllowed = useIsAllowed(writingAny('service'));
  const isManageable = useAbsence('internalDefinitions') === undefined;
  if (isAllowed === undefined) return null;
  if (!isAllowed)
    return (
      <EmptyState title="No visible services">
        No service is registered, or the token cannot read it.
      </EmptyState>
    );
  const header = hasAcls ? '--header "X-Consul-Token: $CONSUL_HTTP_TOKEN" ' : '';
  const body = shellQuote('{"ID":"web-1","Name":"web","Address":"10.0.0.21","Port":80}');
  return (
    <EmptyState
      title="Add your first service"
      command={`curl -X PUT ${header}--data ${body} ${origin}/v1/agent/service/register`}
    >
      No service is registered, or the token cannot read it.{' '}
      {isManageable ? (
        <>
          <a href={href('instances', 'new')}>Add an instance</a>,{' '}
          <a href={href('instances', 'import')}>import a spreadsheet</a> or use the HTTP API:
        </>
      ) : (
        'Use the HTTP API:'
      )}
    </EmptyState>
  );
}
