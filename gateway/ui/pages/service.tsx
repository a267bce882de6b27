/** One service: its instances, failing ones first, with addresses, tags, metadata and checks. */

import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { countStates } from '../../../shared/model/instance-state.ts';
import { type ApiError, parseJson } from '../api.ts';
import { useCatalogInstances } from '../catalog/definitions.ts';
import { healthOf, isOwnCheck, useProduct } from '../catalog/health.ts';
import { Instances, useCheckChanges } from '../catalog/instances.tsx';
import { LastDay, type LastDayProps } from '../catalog/last-day.tsx';
import { Mistakes } from '../catalog/mistakes.tsx';
import { InUseNote, RemovalNote, useOutages } from '../catalog/outages.tsx';
import { Copy } from '../components/copy.tsx';
import { EmptyState, HealthBar, Loaded, OtherStates, PageHead } from '../components/parts.tsx';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { SelectionNote, useSelection } from '../diagnosis/selection.tsx';
import { byName, pluralize, shellQuote } from '../format.ts';
import { LastChanges } from '../history/changes.tsx';
import { ServiceCauses, useServiceDiagnosis } from '../incidents/service-causes.tsx';
import { type Instance, readDns, readInstances, withSidecars, worstState } from '../model.ts';
import { onDemand } from '../on-demand.tsx';
import { type PageProps, useAbsence, useLive, useScope } from '../scope.ts';

const Consumers = onDemand('ServiceConsumers', false);

export function Service({ parts: [name = ''] }: PageProps) {
  const { dc, href, origin } = useScope();
  const path = `/v1/health/service/${encodeURIComponent(name)}`;
  const instances = useLive({ path, query: { dc } }, (response) => readInstances(parseJson(response)));
  const mesh = useLive({ path: path.replace('service', 'connect'), query: { dc } }, (response) =>
    readInstances(parseJson(response)).filter(({ proxyFor }) => proxyFor !== ''),
  );
  const registered = useCatalogInstances({ 'service-name': name });
  const definitions = registered.value ?? [];
  const syncAbsence = useAbsence('internalPool');
  const floating = new Set(
    definitions.flatMap(({ Source, Node, Definition }) =>
      Source === 'floating' ? `${Node}/${Definition.ID}` : [],
    ),
  );
  const { error: outagesError, value: outages } = useOutages(
    `${instances.value?.length} ${instances.value?.some(({ checks }) => checks.every(({ status }) => status !== 'critical'))}`,
  );
  const outage = outages?.find(({ Service }) => Service === name);
  const body = shellQuote(JSON.stringify({ ID: `${name}-1`, Name: name, Address: '10.0.0.21', Port: 80 }));
  return (
    <>
      <p class="up">
        <a href={href('services')}>‹ Services</a>
      </p>
      <PageHead title={name}>
        <Commands name={name} path={path} />
      </PageHead>
      {outage?.Removal && <RemovalNote {...outage.Removal} />}
      {outage?.removed && instances.value?.length === 0 && <InUseNote {...outage.removed} />}
      <Loaded live={instances}>
        {(own) => {
          const found = withSidecars([...own, ...(mesh.value ?? [])]);
          if (found.length === 0 && (outages === undefined || outage !== undefined))
            return (
              outage && (
                <div class="summary">
                  <LastDay
                    service={name}
                    instances={[]}
                    removedMs={outage.removed ? Date.parse(outage.removed.Time) : outage.Removal?.TimeMs}
                  />
                </div>
              )
            );
          return found.length === 0 ? (
            <EmptyState
              title="No instances"
              command={`curl -X PUT --data ${body} ${origin}/v1/agent/service/register`}
            >
              No service with this name is registered, or the token cannot read it. Register one:
            </EmptyState>
          ) : (
            <ServiceBody
              name={name}
              found={found}
              floating={floating}
              mistaken={definitions.filter((each) => each.Mistakes)}
              unread={{
                sidecars: errorIfNoValue(mesh),
                'registration warnings': errorIfNoValue(registered),
                'sync status': syncAbsence,
              }}
            />
          );
        }}
      </Loaded>
      {instances.value?.length === 0 && (
        <Unread of={{ 'removed instances': outagesError, sidecars: errorIfNoValue(mesh) }} />
      )}
      {instances.value?.length === 0 && <LastChanges of={{ service: name }} />}
      {instances.value?.length === 0 && !mesh.value?.length && <Consumers service={name} />}
    </>
  );
}

interface ServiceBodyProps {
  readonly name: string;
  readonly found: readonly Instance[];
  /** `NODE/ID` of each floating instance. */
  readonly floating: ReadonlySet<string>;
  readonly mistaken: readonly InstanceDefinition[];
  readonly unread: Readonly<Record<string, ApiError | undefined>>;
}

function ServiceBody({ name, found, floating, mistaken, unread }: ServiceBodyProps) {
  const { href } = useScope();
  const product = useProduct();
  const instances = found.map((instance) => ({ ...instance, ...healthOf(instance.checks, product) }));
  if (floating.size > 0) instances.sort((a, b) => byName(a.id, b.id));
  const checks = instances.flatMap((instance) => instance.checks);
  const changes = useCheckChanges(checks);
  const diagnosis = useServiceDiagnosis({ service: name, instances, changes });
  const hasProblems = diagnosis.causes.length + diagnosis.flapping.length > 0;
  const isSelected = useSelection();
  return (
    <>
      <Summary service={name} instances={instances} hasFloating={floating.size > 0} />
      {hasProblems && (
        <div class="overview of-service">
          <ServiceCauses service={name} instances={instances} changes={changes} diagnosis={diagnosis} />
          <Consumers service={name} isBrief />
        </div>
      )}
      <SelectionNote />
      <Instances
        instances={instances.filter(({ id, node }) => isSelected(node, id, floating.has(`${node}/${id}`)))}
        grouped={diagnosis.causes.flatMap((cause) => (cause.instances > 1 ? cause.checks : []))}
        changes={changes}
        note={({ node, id }) => (
          <Mistakes of={mistaken.find(({ Node, Definition }) => Node === node && Definition.ID === id)} />
        )}
        title={({ node, id, checks }) =>
          floating.has(`${node}/${id}`) ? (
            <>
              <a class="title" href={href('instances', 'edit', id)}>
                {id}
              </a>{' '}
              {checks.some(isOwnCheck) && <span class="quiet">checked by {node}</span>}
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
      <Unread of={unread} />
      <LastChanges of={{ service: name }} />
      {!hasProblems && <Consumers service={name} />}
    </>
  );
}

/** Copyable `dig` and `curl` commands that look up the healthy instances, and a link to edit them. */
function Commands({ name, path }: { name: string; path: string }) {
  const { dc, dnsPort, href, origin } = useScope();
  const dns = useLive({ path: '/v1/agent/self' }, (response) => readDns(parseJson(response)));
  const { port: agentPort, domain } = dns.value ?? readDns(undefined);
  const port = dnsPort ?? agentPort;
  const isManageable = useAbsence('internalDefinitions') === undefined;
  const host = new URL(origin).hostname;
  const domainName = shellQuote(`${name}.service.${dc}.${domain}`);
  return (
    <div class="actions">
      {name.includes('.') ? (
        <span class="quiet">DNS does not find a name with a dot.</span>
      ) : port === 0 ? (
        <span class="quiet">This gateway serves no DNS.</span>
      ) : (
        <Copy text={`dig @${host} -p ${port} ${domainName} SRV`}>dig</Copy>
      )}
      <Copy text={`curl ${shellQuote(`${origin}${path}?passing&dc=${dc}`)}`}>curl</Copy>
      {name !== 'consul' && isManageable && (
        <a class="button" href={`${href('instances')}?service=${encodeURIComponent(name)}`}>
          Manage instances
        </a>
      )}
    </div>
  );
}

function Summary({ service, instances, hasFloating }: LastDayProps & { readonly hasFloating: boolean }) {
  const nodes = new Set(instances.map(({ node }) => node)).size;
  const states = countStates(instances.map(({ state }) => state));
  const state = worstState(states);
  const inMaintenance = instances.filter(({ isInMaintenance }) => isInMaintenance).length;
  const words = [state !== 'unchecked' && 'healthy', !hasFloating && `on ${pluralize(nodes, 'node')}`];
  return (
    <div class="summary">
      <HealthBar part={states.passing + states.unchecked} all={instances.length} status={state} />
      <span class="quiet">{words.filter(Boolean).join(', ')}</span>
      <OtherStates state={state} states={states} inMaintenance={inMaintenance} />
      <LastDay service={service} instances={instances} />
    </div>
  );
}
