/** A list with filter controls. The filter state is stored in the URL. */

import type { ComponentChildren } from 'preact';
import { matchesFilter, type Searchable } from './filter.ts';
import { numbers, pluralize, STATUSES, type Status } from './format.ts';
import { EmptyState } from './parts.tsx';
import { useScope } from './scope.ts';

export interface FilteredListProps<T> {
  readonly items: readonly T[];
  /** Returns the fields that the filter searches. */
  readonly search: (item: T) => Searchable;
  /** Omit it to hide the status filter. */
  readonly status?: (item: T) => Status;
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
  noun,
  aside,
  otherFilters = [],
  children,
}: FilteredListProps<T>) {
  const { query, narrow } = useScope();
  const filter = query.get('filter') ?? '';
  const wanted = STATUSES.find((each) => each === query.get('status')) ?? '';
  const found = items.filter(
    (item) =>
      (wanted === '' || status === undefined || status(item) === wanted) &&
      matchesFilter(filter, search(item)),
  );
  const first = items[0];
  const fields = first === undefined ? [] : Object.keys(search(first));
  const all = pluralize(items.length, ...noun);
  return (
    <>
      <search class="controls">
        {status !== undefined && <Chips statuses={items.map(status)} wanted={wanted} />}
        <label class="grow">
          <span class="unseen">Filter {noun[1]}</span>
          <input
            type="search"
            value={filter}
            placeholder={`Filter by ${fields.join(', ')}`}
            autocomplete="off"
            spellcheck={false}
            data-filter
            onInput={(event) => narrow({ filter: event.currentTarget.value })}
          />
        </label>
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
              narrow(Object.fromEntries(['filter', 'status', ...otherFilters].map((name) => [name, ''])))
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

const CHIPS = [
  ['', 'All'],
  ['critical', 'Critical'],
  ['warning', 'Warning'],
] as const;

function Chips({ statuses, wanted }: { statuses: readonly Status[]; wanted: Status | '' }) {
  const { narrow } = useScope();
  return (
    <fieldset class="chips" aria-label="Status">
      {CHIPS.map(([status, label]) => {
        const count = status === '' ? statuses.length : statuses.filter((each) => each === status).length;
        return (
          <button
            key={status}
            type="button"
            class={count > 0 ? status : ''}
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
