/** The instances of all services, with Meta columns and actions for a selection. */

import { useEffect, useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { instanceKey, type RegisteredInstance, readOnlyReason } from '../../../shared/apply/registry.ts';
import type { Searchable } from '../../../shared/formats/word-filter.ts';
import { failureReason } from '../../../shared/health/output-summary.ts';
import { idOf, ownerOf } from '../../../shared/instances/canonical-definition.ts';
import { IfAllowed, writingAny } from '../acl/permissions.tsx';
import { Mistakes } from '../catalog/mistakes.tsx';
import { ProbedElsewhere } from '../catalog/probed-elsewhere.tsx';
import { SyncBadge, useSyncProblems } from '../catalog/sync-problems.tsx';
import { FilteredList } from '../components/filtered-list.tsx';
import { Loaded, PageHead, StatusBadge, StatusIcon, stateName, Tags, Until } from '../components/parts.tsx';
import { type Column, Table } from '../components/table.tsx';
import { SelectionNote, useSelection } from '../diagnosis/selection.tsx';
import { pluralize } from '../format.ts';
import { useDraft, useScope } from '../scope.ts';
import { InstanceActions } from './actions.tsx';
import { useIsGateway } from './agent-access.ts';
import { type BulkEdit, BulkForm, type BulkMode } from './bulk-form.tsx';
import {
  addressOf,
  endOfMaintenance,
  maintenanceOf,
  originOf,
  sortInstances,
  stateOf,
  useSorting,
} from './cells.ts';
import { weightOf } from './edits.ts';
import { ExportButtons } from './export-buttons.tsx';
import { FirstService } from './first-service.tsx';
import { useMaintenanceOnsets } from './maintenance.tsx';
import { ColumnFilters, matchesColumns, metaKeys, metaValue, shownKeys } from './meta-columns.tsx';
import { instancePath, useInstances } from './registry.ts';
import { scrapeParameters } from './scrape-config.tsx';
import { useWriter, type Writer } from './writer.tsx';

export function InstanceList() {
  const { href, query } = useScope();
  const instances = useInstances();
  const writer = useWriter();
  const keys = useMemo(() => metaKeys(instances.value ?? []), [instances.value]);
  const shown = shownKeys(keys, query);
  const sorting = useSorting();
  const sorted = useMemo(
    () => sortInstances(instances.value ?? [], sorting),
    [instances.value, sorting.name, sorting.isDescending],
  );
  const isSelected = useSelection();
  const ticks = useTicks(instances.value);
  const service = query.get('service');
  const scrape = scrapeParameters(
    query,
    (instances.value ?? []).filter(({ Definition }) => !service || Definition.Name === service),
  );
  const forService = service ? `?service=${encodeURIComponent(service)}` : '';
  return (
    <>
      <PageHead title="Instances">
        <div class="actions">
          <a class="button" href={`${href('instances', 'prometheus')}?${scrape}`}>
            Scrape configuration
          </a>
          <IfAllowed to={writingAny('service')}>
            <a class="button" href={href('instances', 'import')}>
              Import
            </a>
            <a class="button primary" href={href('instances', 'new') + forService}>
              Add instance
            </a>
          </IfAllowed>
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
              <SelectionNote />
              <FilteredList
                items={sorted.filter(
                  (instance) =>
                    matchesColumns(instance, shown, query) &&
                    isSelected(instance.Node, idOf(instance.Definition), instance.Source === 'floating'),
                )}
                search={searchable}
                status={(instance) => ({
                  state: stateOf(instance),
                  isInMaintenance: maintenanceOf(instance) !== '',
                })}
                noun={['instance', 'instances']}
                otherFilters={['service', ...shown.map((key) => `meta.${key}`)]}
              >
                {(found) => (
                  <SelectableTable
                    all={all}
                    found={found}
                    keys={shown}
                    ticks={ticks}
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

/** The keys of the ticked instances. A tick outlasts any filter, and ends with its instance. */
function useTicks(all: readonly RegisteredInstance[] | undefined) {
  const [draft] = useDraft<BulkDraft>(BULK_DRAFT);
  const [checked, setChecked] = useState(draft?.checked ?? new Set<string>());
  useLayoutEffect(() => {
    const left = all && checked.size > 0 ? checked.intersection(new Set(all.map(instanceKey))) : checked;
    if (left.size < checked.size) setChecked(left);
  }, [all]);
  return [checked, setChecked] as const;
}

function searchable(instance: RegisteredInstance): Searchable {
  const { Definition } = instance;
  return {
    id: [idOf(Definition)],
    service: [Definition.Name],
    address: [addressOf(instance)],
    tag: Definition.Tags ?? [],
    meta: Object.entries(Definition.Meta ?? {}).map((pair) => pair.join('=')),
    owner: [ownerOf(Definition)],
  };
}

interface SelectableTableProps {
  readonly all: readonly RegisteredInstance[];
  readonly found: readonly RegisteredInstance[];
  /** The Meta columns. */
  readonly keys: readonly string[];
  readonly ticks: ReturnType<typeof useTicks>;
  readonly writer: Writer;
  readonly refresh: () => void;
}

const WEIGHT: Column<RegisteredInstance> = {
  title: 'Weight',
  sortName: 'weight',
  width: '70px',
  class: 'number aside',
  cell: ({ Definition }) => weightOf(Definition),
};

const BULK_DRAFT = 'bulk edit';

interface BulkDraft {
  readonly mode: BulkMode;
  readonly checked: ReadonlySet<string>;
  readonly edit: BulkEdit;
}

function SelectableTable({ all, found, keys, ticks, writer, refresh }: SelectableTableProps) {
  const { href } = useScope();
  const [draft, setDraft, endDraft] = useDraft<BulkDraft>(BULK_DRAFT);
  const [checked, setChecked] = ticks;
  const [mode, setMode] = useState(draft?.mode);
  useEffect(() => {
    if (checked !== draft?.checked || mode !== draft.mode)
      setDraft((before) => before && mode && { ...before, checked, mode });
  }, [checked, mode]);
  const sorting = useSorting();
  const onsetOf = useMaintenanceOnsets(found);
  const syncProblemOf = useSyncProblems();
  const isGateway = useIsGateway();
  const orphans = new Set(
    found.filter(
      ({ Definition, Node, Source }) =>
        Source === 'agent' && isGateway && syncProblemOf(Node, idOf(Definition), true)?.isAgentDown,
    ),
  );
  const isSelectable = (instance: RegisteredInstance): boolean =>
    orphans.has(instance) || readOnlyReason(instance) === undefined;
  const selectable = useMemo(() => found.filter(isSelectable), [found, orphans.size]);
  // Actions never affect rows that the filter hides.
  const selected = useMemo(
    () => selectable.filter((instance) => checked.has(instanceKey(instance))),
    [selectable, checked],
  );
  const editable = useMemo(() => selected.filter(({ Source }) => Source !== 'agent'), [selected]);
  const isAll = selected.length > 0 && selected.length === selectable.length;
  const toggle = (key: string): void =>
    setChecked(
      (before) => new Set(before.has(key) ? [...before].filter((other) => other !== key) : [...before, key]),
    );
  const columns: readonly Column<RegisteredInstance>[] = [
    {
      title: 'Instance',
      sortName: 'instance',
      width: '18%',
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
              disabled={!isSelectable(instance)}
              checked={checked.has(key)}
              onChange={() => toggle(key)}
            />
            <StatusIcon status={stateOf(instance)} />
            <a href={href('instances', 'edit', ...instancePath(instance))} title={id}>
              {id}
            </a>
          </>
        );
      },
    },
    {
      title: 'State',
      sortName: 'state',
      class: 'below',
      cell: (instance) => (
        <>
          <SyncBadge
            problem={syncProblemOf(instance.Node, idOf(instance.Definition), instance.Source !== 'catalog')}
            isFollowed
          />
          <Mistakes of={instance} isBrief />
          <State instance={instance} by={onsetOf(instance)?.by} />
        </>
      ),
    },
    {
      title: 'Service',
      sortName: 'service',
      width: '10%',
      class: 'aside',
      cell: ({ Definition: { Name } }) => <a href={href('services', Name)}>{Name}</a>,
    },
    {
      title: 'Address',
      sortName: 'address',
      width: '12%',
      class: 'below',
      cell: (instance) => <span class="mono">{addressOf(instance)}</span>,
    },
    ...(found.some(({ Definition }) => weightOf(Definition) !== 1) ? [WEIGHT] : []),
    {
      title: 'Tags',
      sortName: 'tags',
      class: 'aside',
      cell: ({ Definition }) => <Tags tags={Definition.Tags ?? []} />,
    },
    ...keys.map(
      (key): Column<RegisteredInstance> => ({
        title: key,
        sortName: `meta.${key}`,
        width: '80px',
        class: 'aside',
        cell: (instance) => <span title={metaValue(instance, key)}>{metaValue(instance, key)}</span>,
      }),
    ),
    {
      title: 'Notes',
      sortName: 'notes',
      class: 'aside',
      cell: (instance) => (
        <span class="quiet" title={readOnlyReason(instance) ?? originOf(instance)}>
          {originOf(instance)}
        </span>
      ),
    },
  ];
  return (
    <div class="selectable">
      <div class="actions selection">
        <label>
          <input
            type="checkbox"
            name="all"
            disabled={selectable.length === 0}
            checked={isAll}
            indeterminate={selected.length > 0 && !isAll}
            onChange={() => setChecked(new Set(isAll ? [] : selectable.map(instanceKey)))}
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
                disabled={writer.isRunning || editable.length === 0}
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
      {mode !== undefined && !writer.isRunning && (editable.length > 0 || draft !== undefined) && (
        <BulkForm
          mode={mode}
          edit={draft?.edit}
          setEdit={(edit) => setDraft({ mode, checked, edit })}
          selected={editable}
          all={all}
          close={() => setMode(undefined)}
          apply={async (steps) => {
            if (await writer.run(steps)) {
              endDraft();
              setMode(undefined);
            }
            refresh();
          }}
        />
      )}
      <Table caption="Instances" columns={columns} items={found} keyOf={instanceKey} sorting={sorting} />
    </div>
  );
}

/** The failing output comes before the maintenance. @param by who started the maintenance */
function State({ instance, by }: { instance: RegisteredInstance; by: string | undefined }) {
  const { Definition, FailingOutput } = instance;
  const reason = maintenanceOf(instance);
  const maintenance = reason && `Maintenance: ${reason}${by === undefined ? '' : ` (${by})`}`;
  if (FailingOutput === undefined && maintenance === '')
    return <span class="quiet">{stateName(stateOf(instance))}</span>;
  return (
    <span title={[FailingOutput, maintenance].filter(Boolean).join('\n')}>
      {FailingOutput !== undefined && <span class="mono">{failureReason(FailingOutput)} </span>}
      <ProbedElsewhere
        Address={Definition.Address ?? ''}
        Port={Definition.Port}
        checks={[{ output: FailingOutput ?? '', state: 'critical' }]}
      />
      {maintenance !== '' && (
        <StatusBadge status="maintenance">
          {maintenance}
          <Until end={endOfMaintenance(instance)} />
        </StatusBadge>
      )}
    </span>
  );
}
