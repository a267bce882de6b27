/** Chooses the policies or roles of a token or role. They are checkboxes, so no key grants one in passing. */

import { useState } from 'preact/hooks';
import { parseJson } from '../api.ts';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { byName, numbers } from '../format.ts';
import { useLive, useScope } from '../scope.ts';
import { type Link, readPolicies } from './acl.ts';

/** A filter finds the others. */
const MAX_OFFERED = 12;

interface LinkPickerProps {
  readonly of: 'Policies' | 'Roles';
  readonly chosen: readonly Link[];
  readonly change: (chosen: readonly Link[]) => void;
}

export function LinkPicker({ of, chosen, change }: LinkPickerProps) {
  const plural = of.toLowerCase();
  const known = useLive({ path: `/v1/acl/${plural}`, query: { dc: useScope().dc } }, (response) =>
    readPolicies(parseJson(response)).map(({ id, name }): Link => ({ id, name })),
  );
  const [filter, setFilter] = useState('');
  // An unticked link stays, and keeps the focus.
  const [removed, setRemoved] = useState<readonly Link[]>([]);
  const all = known.value ?? [];
  const matching = all.filter(({ name }) => name.toLowerCase().includes(filter.trim().toLowerCase()));
  const shown = new Map(
    [...chosen, ...removed, ...matching.slice(0, MAX_OFFERED)].map((link) => [link.id, link]),
  );
  const hidden = matching.filter(({ id }) => !shown.has(id)).length;
  const isChosen = (link: Link) => chosen.some(({ id }) => id === link.id);
  const toggle = (link: Link) => {
    if (isChosen(link)) setRemoved([...removed, link]);
    change(isChosen(link) ? chosen.filter(({ id }) => id !== link.id) : [...chosen, link]);
  };
  return (
    <fieldset class="field">
      <legend>{of}</legend>
      {all.length > MAX_OFFERED && (
        <input
          type="search"
          aria-label={`Filter the ${plural}`}
          placeholder="Filter"
          value={filter}
          onInput={(event) => setFilter(event.currentTarget.value)}
          onKeyDown={(event) => event.key === 'Enter' && event.preventDefault()}
        />
      )}
      <div class="links">
        {[...shown.values()]
          .sort((a, b) => byName(a.name, b.name))
          .map((link) => (
            <label key={link.id}>
              <input
                type="checkbox"
                value={link.name}
                checked={isChosen(link)}
                onChange={() => toggle(link)}
              />
              {link.name}
            </label>
          ))}
      </div>
      {hidden > 0 && <p class="quiet">Filter to find {numbers.format(hidden)} more.</p>}
      {known.value?.length === 0 && <p class="quiet">There are no {plural}.</p>}
      <Unread of={{ [plural]: errorIfNoValue(known) }} />
    </fieldset>
  );
}
