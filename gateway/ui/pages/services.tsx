/** All services, worst first. */

import { useMemo } from 'preact/hooks';
import { failureReason } from '../../../shared/health/output-summary.ts';
import { byUrgency } from '../catalog/health.ts';
import { useServices } from '../catalog/services.ts';
import { FilteredList } from '../components/filtered-list.tsx';
import { Ago, HealthBar, Loaded, OtherStates, PageHead, StatusIcon, Tags } from '../components/parts.tsx';
import { type Column, Table } from '../components/table.tsx';
import { Unread } from '../components/unread.tsx';
import { isDown, outageName, worstServiceFirst } from '../diagnosis/causes.ts';
import { useHealthChanges } from '../history/health-changes.ts';
import { FirstServiceIfEmpty } from '../instance-editing/first-service.tsx';
import type { ServiceRow } from '../model.ts';
import { useScope } from '../scope.ts';

export function Services() {
  const { href } = useScope();
  const services = useServices();
  const sorted = useMemo(() => services.value?.toSorted(worstFirst) ?? [], [services.value]);
  const changes = useHealthChanges(services.value);
  const columns: readonly Column<ServiceRow>[] = [
    {
      title: 'Service',
      width: '26%',
      cell: (service) => (
        <>
          <StatusIcon status={service.state} name={outageName(service)} />
          <a href={href('services', service.name)} title={service.name}>
            {service.name}
          </a>
          {isDown(service) && <span class="kind down">down</span>}
          {service.kind !== '' && <span class="kind">{service.kind}</span>}
        </>
      ),
    },
    {
      title: 'Healthy',
      width: '120px',
      cell: ({ healthy, instances, state }) => <HealthBar part={healthy} all={instances} status={state} />,
    },
    {
      title: 'Failures',
      class: 'below',
      cell: (service) => (
        <>
          <span class="mono" title={`${service.check}: ${service.output}`}>
            {failureReason(service.output) || service.check}
          </span>{' '}
          <OtherStates {...service} />
        </>
      ),
    },
    { title: 'Tags', width: '24%', class: 'aside', cell: ({ tags }) => <Tags tags={tags} /> },
    ...(changes === undefined
      ? []
      : [
          {
            title: 'Changed',
            width: '80px',
            class: 'number aside',
            cell: (service: ServiceRow) => <Ago timeMs={changes.ofService(service)} />,
          },
        ]),
  ];
  return (
    <>
      <PageHead title="Services" />
      <Loaded live={services}>
        {(rows) =>
          rows.length > 0 && (
            <FilteredList
              items={sorted}
              search={searchable}
              status={(row) => ({
                state: row.state,
                isInMaintenance: row.inMaintenance > 0,
                outage: outageName(row),
              })}
              isOfServices
              noun={['service', 'services']}
            >
              {(found) => (
                <Table caption="Services" columns={columns} items={found} keyOf={({ name }) => name} />
              )}
            </FilteredList>
          )
        }
      </Loaded>
      {services.value && <Unread of={{ 'removed services': services.outagesError }} />}
      <FirstServiceIfEmpty services={services.value} />
    </>
  );
}

function searchable(service: ServiceRow) {
  const health = [outageName(service) ?? ''];
  return { name: [service.name], tag: service.tags, node: service.nodes, health };
}

/** Ties keep their order by name. */
function worstFirst(a: ServiceRow, b: ServiceRow): number {
  return byUrgency(a, b) || worstServiceFirst(a, b);
}
