/** One service: its instances, failing ones first, with addresses, tags, metadata and checks. */

import { parseJson } from '../api.ts';
import { LastChanges } from '../changes.tsx';
import { Copy } from '../copy.tsx';
import { counted, STATUSES, shellWord, worstStatus } from '../format.ts';
import { Instances } from '../instances.tsx';
import { LastDay, type LastDayProps } from '../last-day.tsx';
import { healthOf, readDns, readInstances, withSidecars } from '../model.ts';
import { EmptyState, Loaded, PageHead, Share } from '../parts.tsx';
import { type PageProps, useLive, useScope } from '../scope.ts';
import { JustBefore } from '../service-changes.tsx';

export function Service({ parts: [name = ''] }: PageProps) {
  const { dc, href, origin } = useScope();
  const path = `/v1/health/service/${encodeURIComponent(name)}`;
  const instances = useLive({ path, query: { dc } }, (answer) => readInstances(parseJson(answer)));
  const mesh = useLive({ path: path.replace('service', 'connect'), query: { dc } }, (answer) =>
    readInstances(parseJson(answer)).filter(({ proxyFor }) => proxyFor !== ''),
  );
  const body = shellWord(JSON.stringify({ Name: name, Port: 80 }));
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
              <Summary service={name} instances={found} />
              <JustBefore service={name} instances={found} />
              <Instances
                instances={found}
                title={({ node, id }) => (
                  <>
                    <a class="title" href={href('nodes', node)}>
                      {node}
                    </a>{' '}
                    <span class="quiet">{id}</span>
                  </>
                )}
              />
              <LastChanges of={{ service: name }} />
            </>
          );
        }}
      </Loaded>
    </>
  );
}

/** Copyable `dig` and `curl` commands that look up the healthy instances. */
function Commands({ name, path }: { name: string; path: string }) {
  const { dc, origin } = useScope();
  const dns = useLive({ path: '/v1/agent/self' }, (answer) => readDns(parseJson(answer)));
  const { port, domain } = dns.value ?? readDns(undefined);
  const host = new URL(origin).hostname;
  const domainName = shellWord(`${name}.service.${dc}.${domain}`);
  return (
    <div class="actions">
      <Copy text={`dig @${host} -p ${port} ${domainName} SRV`}>dig</Copy>
      <Copy text={`curl ${shellWord(`${origin}${path}?passing&dc=${dc}`)}`}>curl</Copy>
    </div>
  );
}

function Summary({ service, instances }: LastDayProps) {
  const nodes = new Set(instances.map(({ node }) => node)).size;
  const statuses = instances.map(({ checks }) => worstStatus(healthOf(checks)));
  const healthy = statuses.filter((status) => status === 'passing' || status === 'none').length;
  const worst = STATUSES.findLast((status) => statuses.includes(status)) ?? 'none';
  return (
    <div class="summary">
      <Share part={healthy} all={instances.length} status={worst} />
      <span class="quiet">healthy, on {counted(nodes, 'node')}</span>
      <LastDay service={service} instances={instances} />
    </div>
  );
}
