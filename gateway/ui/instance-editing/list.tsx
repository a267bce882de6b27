/** The instances of all services, with Meta columns and actions for a selection. */

import { useMemo, useState } from 'preact/hooks';
import { defaultPort } from '../../../shared/service-ports.ts';
import { idOf, ownerOf } from '../../../shared/targets/definition.ts';
import { instanceKey, type RegisteredInstance, readOnlyReason } from '../../../shared/targets/registry.ts';
import { FilteredList } from '../filtered-list.tsx';
import { hostPort, pluralize, type Status } from '../format.ts';
import { checkStatus, Loaded, PageHead, StatusIcon, Tags } from '../parts.tsx';
import { useScope } from '../scope.ts';
import { type Column, Table } from '../table.tsx';
import { InstanceActions } from './actions.tsx';
import { BulkForm, type BulkMode } from './bulk-form.tsx';
import { ExportButtons } from './export-buttons.tsx';
import { FirstService } from './first-service.tsx';
import { ColumnFilters, matchesColumns, metaKeys, metaValue, shownKeys } from './meta-columns.tsx';
import { instancePath, useInstances } from './registry.ts';
import { useWriter, type Writer } from './writer.tsx';

export function InstanceList() {
  const { href, query } = useScope();
  const instances = useInstances();
  const writer = useWriter();
  const keys = useMemo(() => metaKeys(instances.value ?? []), [instances.value]);
  const shown = shownKeys(keys, query);
  const service = query.get('service');
  const forService = service ? `?service=${encodeURIComponent(service)}` : '';
  return (
    <>
      <PageHead title="Instances">
        <div class="actions">
          <a class="button" href={href('instances', 'prometheus') + forService}>
            Scrape configuration
          </a>
          <a class="button" href={href('instances', 'import')}>
            Import
          </a>
          <a class="button primary" href={href('instances', 'new') + forService}>
            Add instance
          </a>
        </div>
      </PageHead>
      {writer.status}
      <Loaded live={instances}>
        {(all) =>
          all.length === 0 ? (
            <FirstService />
          ) : (
            <>
              <ColumnFilters instances={all} keys={keys} />
              <FilteredList
                items={all.filter((instance) => matchesColumns(instance, shown, query))}
                search={({ Definition }) => ({
                  id: [idOf(Definition)],
                  service: [Definition.Name],
                  address: [Definition.Address ?? ''],
                  tag: Definition.Tags ?? [],
                  meta: Object.entries(Definition.Meta ?? {}).map((pair) => pair.join('=')),
                  owner: [ownerOf(Definition)],
                })}
                status={statusOf}
                noun={['instance', 'instances']}
                otherFilters={['service', ...shown.map((key) => `meta.${key}`)]}
              >
                {(found) => (
                  <SelectableTable
                    all={all}
                    found={found}
                    keys={shown}
                    writer={writer}
                    refresh={instances.refresh}
                  />
                )}
              </FilteredList>
            </>
          )
        }
      </Loaded>
    </>
  );
}

interface SelectableTableProps {
  readonly all: readonly RegisteredInstance[];
  readonly found: readonly RegisteredInstance[];
  /** The Meta columns. */
  readonly keys: readonly string[];
  readonly writer: Writer;
  readonly refresh: () => void;
}

function SelectableTable({ all, found, keys, writer, refresh }: SelectableTableProps) {
  const { href } = useScope();
  const [checked, setChecked] = useState<ReadonlySet<string>>(new Set());
  const [mode, setMode] = useState<BulkMode>();
  const writable = found.filter((instance) => readOnlyReason(instance) === undefined);
  // Actions never affect rows that the filter hides.
  const selected = writable.filter((instance) => checked.has(instanceKey(instance)));
  const isAll = selected.length > 0 && selected.length === writable.length;
  const toggle = (key: string): void =>
    setChecked(
      (before) => new Set(before.has(key) ? [...before].filter((other) => other !== key) : [...before, key]),
    );
  const columns: readonly Column<RegisteredInstance>[] = [
    {
      title: 'Instance',
      width: '27%',
      cell: (instance) => {
        const [id, key, reason] = [
          idOf(instance.Definition),
          instanceKey(instance),
          readOnlyReason(instance),
        ];
        return (
          <>
            <input
              type="checkbox"
              aria-label={`Select ${id}`}
              title={reason}
              disabled={reason !== undefined}
              checked={checked.has(key)}
              onChange={() => toggle(key)}
            />
            <StatusIcon status={statusOf(instance)} />
            <a href={href('instances', 'edit', ...instancePath(instance))} title={id}>
              {id}
            </a>
          </>
        );
      },
    },
    {
      title: 'Service',
      width: '11%',
      class: 'aside',
      cell: ({ Definition: { Name } }) => <a href={href('services', Name)}>{Name}</a>,
    },
    {
      title: 'Address',
      width: '15%',
      class: 'below',
      cell: ({ Definition, Node }) => (
        <span class="mono">{hostPort(Definition.Address ?? Node, defaultPort(Definition))}</span>
      ),
    },
    { title: 'Tags', class: 'aside', cell: ({ Definition }) => <Tags tags={Definition.Tags ?? []} /> },
    ...keys.map(
      (key): Column<RegisteredInstance> => ({
        title: `meta.${key}`,
        class: 'aside',
        cell: (instance) => <span title={metaValue(instance, key)}>{metaValue(instance, key)}</span>,
      }),
    ),
    { title: 'Notes', width: '15%', class: 'aside', cell: (instance) => <Notes instance={instance} /> },
  ];
  return (
    <div class="selectable">
      <div class="actions selection">
        <label>
          <input
            type="checkbox"
            name="all"
            disabled={writable.length === 0}
            checked={isAll}
            indeterminate={selected.length > 0 && !isAll}
            onChange={() => setChecked(new Set(isAll ? [] : writable.map(instanceKey)))}
          />
          {selected.length === 0 ? 'Select all' : `${pluralize(selected.length, 'instance')} selected`}
        </label>
        <ExportButtons instances={selected.length > 0 ? selected : found} />
        {selected.length > 0 && (
          <>
            {(['Edit', 'Clone'] as const).map((each) => (
              <button
                key={each}
                type="button"
                disabled={writer.isRunning}
                aria-expanded={mode === each}
                onClick={() => setMode(each)}
              >
                {each}
              </button>
            ))}
            <InstanceActions instances={selected} writer={writer} onDone={refresh} />
          </>
        )}
      </div>
      {mode !== undefined && selected.length > 0 && (
        <BulkForm
          mode={mode}
          selected={selected}
          all={all}
          close={() => setMode(undefined)}
          apply={(steps) => {
            setMode(undefined);
            void writer.run(steps).then(refresh);
          }}
        />
      )}
      <Table caption="Instances" columns={columns} items={found} keyOf={instanceKey} />
    </div>
  );
}

function Notes({ instance }: { instance: RegisteredInstance }) {
  const { Definition, Maintenance, Node, Source } = instance;
  if (Maintenance !== '')
    return (
      <span class="badge warning" title={Maintenance}>
        Maintenance: {Maintenance}
      </span>
    );
  const owner = ownerOf(Definition);
  const origin = {
    floating: '',
    api: `Agent ${Node}`,
    file: `Read-only: file on ${Node}`,
    agent: `Read-only: agent ${Node}`,
    catalog: `Read-only: external node ${Node}`,
  }[Source];
  return (
    <span class="quiet" title={readOnlyReason(instance)}>
      {[origin, owner && `Owner ${owner}`].filter(Boolean).join(' · ')}
    </span>
  );
}

function statusOf(instance: RegisteredInstance): Status {
  return instance.Status === '' ? 'none' : checkStatus(instance.Status);
}
