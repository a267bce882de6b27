/** The choice of Meta columns and the filters by service and Meta value, all stored in the URL. */

import { OWNER_KEY } from '../../../shared/instances/canonical-definition.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { byName } from '../format.ts';
import { useScope } from '../scope.ts';
import { SelectField } from './fields.tsx';

const DEFAULT_COLUMNS = 3;
const MAX_OPTIONS = 500;
const META = 'meta.';

export function metaValue({ Definition: { Meta = {} } }: InstanceDefinition, key: string): string {
  return Object.hasOwn(Meta, key) ? (Meta[key] ?? '') : '';
}

/** All Meta keys, the most common first. */
export function metaKeys(instances: readonly InstanceDefinition[]): string[] {
  const uses = Map.groupBy(
    instances.flatMap(({ Definition }) => Object.keys(Definition.Meta ?? {})),
    (key) => key,
  );
  uses.delete(OWNER_KEY);
  return [...uses].sort(([a, x], [b, y]) => y.length - x.length || byName(a, b)).map(([key]) => key);
}

/** A key with an active filter is always shown. */
export function shownKeys(keys: readonly string[], query: URLSearchParams): string[] {
  const chosen = query.get('columns')?.split(',') ?? keys.slice(0, DEFAULT_COLUMNS);
  const filtered = [...query].flatMap(([name, value]) =>
    name.startsWith(META) && value ? name.slice(META.length) : [],
  );
  return [...new Set([...keys.filter((key) => chosen.includes(key)), ...filtered])];
}

export function matchesColumns(
  instance: InstanceDefinition,
  shown: readonly string[],
  query: URLSearchParams,
): boolean {
  const matches = (parameter: string, value: string): boolean => (query.get(parameter) || value) === value;
  return (
    matches('service', instance.Definition.Name) &&
    shown.every((key) => matches(META + key, metaValue(instance, key)))
  );
}

export function ColumnFilters({
  instances,
  keys,
}: {
  instances: readonly InstanceDefinition[];
  keys: readonly string[];
}) {
  const { query, narrow } = useScope();
  const shown = shownKeys(keys, query);
  const filter = (name: string, label: string, cell: (instance: InstanceDefinition) => string) => {
    const value = query.get(name) ?? '';
    const values = [...new Set([value, ...instances.map(cell)])]
      .filter(Boolean)
      .slice(0, MAX_OPTIONS)
      .sort(byName);
    return (
      <SelectField
        key={name}
        name={name}
        label={label}
        value={value}
        options={[['', 'All'], ...values.map((each) => [each, each] as const)]}
        change={(chosen) => narrow({ [name]: chosen })}
      />
    );
  };
  const toggle = (key: string): void => {
    const next = shown.includes(key) ? shown.filter((other) => other !== key) : [...shown, key];
    // An empty parameter would restore the default columns.
    narrow({ columns: next.join() || ',', [META + key]: '' });
  };
  return (
    <div class="column-filters">
      {filter('service', 'Service', ({ Definition }) => Definition.Name)}
      {shown.map((key) => filter(META + key, key, (instance) => metaValue(instance, key)))}
      {keys.length > 0 && (
        <details>
          <summary>Meta columns</summary>
          <fieldset class="chips" aria-label="Meta columns">
            {keys.slice(0, MAX_OPTIONS).map((key) => (
              <button key={key} type="button" aria-pressed={shown.includes(key)} onClick={() => toggle(key)}>
                {key}
              </button>
            ))}
          </fieldset>
        </details>
      )}
    </div>
  );
}
