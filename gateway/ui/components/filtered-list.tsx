/** A list with filter controls. The filter state is stored in the URL. */

import type { ComponentChildren } from 'preact';
import { matchesFilter, type Searchable } from '../../../shared/formats/word-filter.ts';
import { INSTANCE_STATES, type InstanceState } from '../../../shared/model/instance-state.ts';
import { numbers, pluralize } from '../format.ts';
import { useScope } from '../scope.ts';
import { EmptyState } from './parts.tsx';

interface ChipHealth {
  readonly state: InstanceState;
  readonly isInMaintenance: boolean;
  readonly outage?: string | undefined;
}

export interface FilteredListProps<T> {
  readonly items: readonly T[];
  /** Returns the fields that the filter searches. */
  readonly search: (item: T) => Searchable;
  /** Omit it to hide the status filter. */
  readonly status?: (item: T) => ChipHealth;
  /** Offers Down and Degraded instead of Critical. */
  readonly isOfServices?: boolean;
  /** The singular and plural name of an item. */
  readonly noun: readonly [one: string, many: string];
  /** Rendered next to the filter. */
  readonly aside?: ComponentChildren;
  /** Further URL parameters that "Clear the filter" removes. */
  readonly otherFilters?: readonly string[];
  /** Renders the matching items. */
  readonly children: (found: readonly T[]) => ComponentChildren;
}

export function FilteredList<T>({
  items,
  search,
  status,
  isOfServices = false,
  noun,
  aside,
  otherFilters = [],
  children,
}: FilteredListProps<T>) {
  const { query, narrow } = useScope();
  const filter = query.get('filter') ?? '';
  const chips = isOfServices ? SERVICE_CHIPS : CHIPS;
  const wanted =
    [...INSTANCE_STATES, ...chips.map(([name]) => name)].find((each) => each === query.get('status')) ?? '';
  const found = items.filter(
    (item) =>
      (status === undefined || isInState(status(item), wanted)) &&
      (filter === '' || matchesFilter(filter, search(item))),
  );
  const first = items[0];
  const fields = first === undefined ? [] : Object.keys(search(first));
  const all = pluralize(items.length, ...noun);
  return (
    <>
      <search class="controls">
        {status !== undefined && <Chips chips={chips} statuses={items.map(status)} wanted={wanted} />}
        <FilterField noun={noun[1]} fields={fields} />
        <p class="quiet count" role="status">
          {found.length < items.length && `${found.length} of `}
          {(found.length < items.length || status === undefined) && all}
        </p>
        {aside}
      </search>
      {found.length === 0 ? (
        <EmptyState title="Nothing matches">
          <button
            type="button"
            onClick={() =>
              narrow(
                Object.fromEntries(['filter', 'status', 'only', ...otherFilters].map((name) => [name, ''])),
              )
            }
          >
            Clear the filter
          </button>
        </EmptyState>
      ) : (
        children(found)
      )}
    </>
  );
}

/** Edits the URL parameter `filter`. @param resets the parameters that are valid only with the previous filter */
export function FilterField({
  noun,
  fields,
  resets,
}: {
  noun: string;
  fields: readonly string[];
  resets?: Readonly<Record<string, ''>>;
}) {
  const { query, narrow } = useScope();
  return (
    <label class="grow">
      <span class="unseen">Filter {noun}</span>
      <input
        type="search"
        value={query.get('filter') ?? ''}
        placeholder={`Filter by ${fields.join(', ')}`}
        autocomplete="off"
        spellcheck={false}
        data-filter
        onInput={(event) => narrow({ ...resets, filter: event.currentTarget.value })}
      />
    </label>
  );
}

/** A failing item in maintenance matches both filters. */
function isInState({ isInMaintenance, outage, state }: ChipHealth, wanted: string): boolean {
  return ['', state, outage].includes(wanted) || (wanted === 'maintenance' && isInMaintenance);
}

/** The last three chips appear only when they match something. */
const CHIPS: readonly (readonly [status: string, label: string])[] = [
  ['', 'All'],
  ['critical', 'Critical'],
  ['warning', 'Warning'],
  ['maintenance', 'Maintenance'],
  ['pending', 'Pending'],
  ['unchecked', 'No check'],
];
const SERVICE_CHIPS = CHIPS.toSpliced(1, 1, ['down', 'Down'], ['degraded', 'Degraded']);

function Chips({
  chips,
  statuses,
  wanted,
}: {
  chips: typeof CHIPS;
  statuses: readonly ChipHealth[];
  wanted: string;
}) {
  const { narrow } = useScope();
  return (
    <fieldset class="chips" aria-label="Status">
      {chips.map(([status, label], at) => {
        const count = statuses.filter((each) => isInState(each, status)).length;
        if (at >= chips.length - 3 && count === 0 && wanted !== status) return null;
        return (
          <button
            key={status}
            type="button"
            class={count > 0 ? status.replace(/down|degraded/, 'critical') : ''}
            aria-pressed={wanted === status}
            onClick={() => narrow({ status })}
          >
            {label} {numbers.format(count)}
          </button>
        );
      })}
    </fieldset>
  );
}
