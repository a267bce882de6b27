/** One service: its instances, failing ones first, with addresses, tags, metadata and checks. */

import { parseJson } from '../api.ts';
import { LastChanges } from '../changes.tsx';
import { Copy } from '../copy.tsx';
import { byName, pluralize, STATUSES, shellQuote, worstStatus } from '../format.ts';
import { useCatalogInstances } from '../instance-editing/registry.ts';
import { Instances } from '../instances.tsx';
import { LastDay, type LastDayProps } from '../last-day.tsx';
import { healthOf, readDns, readInstances, withSidecars } from '../model.ts';
import { EmptyState, HealthBar, Loaded, PageHead } from '../parts.tsx';
import { type PageProps, useLive, useScope } from '../scope.ts';
import { ChangesBeforeFailure } from '../service-changes.tsx';

export function Service({ parts: [name = ''] }: PageProps) {
  const { dc, href, origin } = useScope();
  const path = `/v1/health/service/${encodeURIComponent(name)}`;
  const instances = useLive({ path, query: { dc } }, (response) => readInstances(parseJson(response)));
  const mesh = useLive({ path: path.replace('service', 'connect'), query: { dc } }, (response) =>
    readInstances(parseJson(response)).filter(({ proxyFor }) => proxyFor !== ''),
  );
  const definitions = useCatalogInstances({ 'service-name': name }).value ?? [];
  const floating = new Set(
    definitions.flatMap(({ Source, Node, Definition }) =>
      Source === 'floating' ? `${Node}/${Definition.ID}` : [],
    ),
  );
  const body = shellQuote(JSON.stringify({ Name: name, Port: 80 }));
  return (
    <>
      <p class="up">
        <a href={href('services')}>‹ Services</a>
      </p>
      <PageHead title={name}>
        <Commands name={name} path={path} />
      </PageHead>
      <Loaded live={instances}>
        {(own) => {
          const found = withSidecars([...own, ...(mesh.value ?? [])]);
          return found.length === 0 ? (
            <EmptyState
              title="No instances"
              command={`curl -X PUT --data ${body} ${origin}/v1/agent/service/register`}
            >
              No service with this name is registered, or the token cannot read it. Register one:
            </EmptyState>
          ) : (
            <>
              <Summary service={name} instances={found} hasFloating={floating.size > 0} />
              <ChangesBeforeFailure service={name} instances={found} />
              <Instances
                instances={floating.size > 0 ? found.toSorted((a, b) => byName(a.id, b.id)) : found}
                title={({ node, id }) =>
                  floating.has(`${node}/${id}`) ? (
                    <>
                      <a class="title" href={href('instances', 'edit', id)}>
                        {id}
                      </a>{' '}
                      <span class="quiet">checked by {node}</span>
                    </>
                  ) : (
                    <>
                      <a class="title" href={href('nodes', node)}>
                        {node}
                      </a>{' '}
                      <span class="quiet">{id}</span>
                    </>
                  )
                }
              />
              <LastChanges of={{ service: name }} />
            </>
          );
        }}
      </Loaded>
    </>
  );
}

/** Copyable `dig` and `curl` commands that look up the healthy instances, and a link to edit them. */
function Commands({ name, path }: { name: string; path: string }) {
  const { dc, href, origin } = useScope();
  const dns = useLive({ path: '/v1/agent/self' }, (response) => readDns(parseJson(response)));
  const { port, domain } = dns.value ?? readDns(undefined);
  const host = new URL(origin).hostname;
  const domainName = shellQuote(`${name}.service.${dc}.${domain}`);
  return (
    <div class="actions">
      <Copy text={`dig @${host} -p ${port} ${domainName} SRV`}>dig</Copy>
      <Copy text={`curl ${shellQuote(`${origin}${path}?passing&dc=${dc}`)}`}>curl</Copy>
      {name !== 'consul' && (
        <a class="button" href={`${href('instances')}?service=${encodeURIComponent(name)}`}>
          Manage instances
        </a>
      )}
    </div>
  );
}

function Summary({ service, instances, hasFloating }: LastDayProps & { readonly hasFloating: boolean }) {
  const nodes = new Set(instances.map(({ node }) => node)).size;
  const statuses = instances.map(({ checks }) => worstStatus(healthOf(checks)));
  const healthy = statuses.filter((status) => status === 'passing' || status === 'none').length;
  const worst = STATUSES.findLast((status) => statuses.includes(status)) ?? 'none';
  return (
    <div class="summary">
      <HealthBar part={healthy} all={instances.length} status={worst} />
      <span class="quiet">healthy{!hasFloating && `, on ${pluralize(nodes, 'node')}`}</span>
      <LastDay service={service} instances={instances} />
    </div>
  );
}
