/** A command palette that searches pages, services, nodes and keys by name, and instances and nodes by address. */

import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { defaultPort } from '../../../shared/catalog/service-ports.ts';
import { queryText } from '../../../shared/client/transport.ts';
import { useHasAcls } from '../acl/acl.ts';
import { parseJson } from '../api.ts';
import { useCatalogInstances } from '../catalog/definitions.ts';
import { bestMatches } from '../components/filter.ts';
import { errorIfNoValue, errorUnlessUnsupported, Unread } from '../components/unread.tsx';
import { hostPort } from '../format.ts';
import { keyPath, keyProblem, kvParts } from '../kv/kv-key.ts';
import { records, stringList, text } from '../model.ts';
import { routesFor } from '../routes.ts';
import { useLive, useScope } from '../scope.ts';

interface Target {
  readonly name: string;
  readonly kind: string;
  /** The section of the target's URL. */
  readonly section: string;
  readonly parts: readonly string[];
  /** A filter for the target's page. */
  readonly filter?: string;
}

const SHOWN = 12;
/** Size limit of the key listing. In larger stores, the user must type a folder prefix first. */
const MAX_KEYS_BYTES = 4_000_000;

export function Palette({ close }: { close: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [typed, setTyped] = useState('');
  const pages = routesFor(useHasAcls() === true).map(
    ({ section, label }): Target => ({ name: label, kind: 'page', section, parts: [] }),
  );
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} class="palette" aria-label="Find" onClose={close} onKeyDown={moveFocus}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          dialog.current?.querySelector('a')?.click();
        }}
      >
        <input
          type="search"
          aria-label="Name of a page, service, node or key, or an address"
          placeholder="Find a service, node, key or address"
          autocomplete="off"
          spellcheck={false}
          value={typed}
          onInput={(event) => setTyped(event.currentTarget.value)}
        />
      </form>
      {typed.trim() === '' ? (
        <Targets found={pages} leave={() => dialog.current?.close()} />
      ) : (
        <Found typed={typed.trim()} pages={pages} leave={() => dialog.current?.close()} />
      )}
    </dialog>
  );
}

interface FoundProps {
  readonly typed: string;
  readonly pages: readonly Target[];
  readonly leave: () => void;
}

function Found({ typed, pages, leave }: FoundProps) {
  const { dc } = useScope();
  const hasAcls = useHasAcls();
  const query = { dc };
  const services = useLive({ path: '/v1/catalog/services', query }, (response) =>
    Object.keys(parseJson(response) ?? {}).map(
      (name): Target => ({ name, kind: 'service', section: 'services', parts: [name] }),
    ),
  );
  const nodes = useLive({ path: '/v1/catalog/nodes', query }, (response) =>
    records(parseJson(response)).map(({ Node, Address }) => [text(Node), text(Address)] as const),
  );
  const instances = useCatalogInstances();
  const hosts = useMemo(() => {
    const addresses = new Map(nodes.value);
    const ofNodes = [...addresses].flatMap(([name, address]): Target[] => [
      { name, kind: 'node', section: 'nodes', parts: [name] },
      { name: address, kind: `node ${name}`, section: 'nodes', parts: [name] },
    ]);
    const ofInstances = (instances.value ?? []).map(({ Definition, Node }): Target => {
      const name = hostPort(Definition.Address || (addresses.get(Node) ?? ''), defaultPort(Definition));
      const id = Definition.ID || Definition.Name;
      return {
        name,
        kind: `instance ${id}`,
        section: 'services',
        parts: [Definition.Name],
        filter: `id:${id}`,
      };
    });
    return [...ofNodes, ...ofInstances];
  }, [nodes.value, instances.value]);
  const typedFolder = typed.slice(0, typed.lastIndexOf('/') + 1);
  const folder = keyProblem(`${typedFolder}x`) === undefined ? typedFolder : '';
  const keys = useLive(
    { path: `/v1/kv/${keyPath(folder)}`, query: { dc, keys: true }, maxBytes: MAX_KEYS_BYTES },
    (response) =>
      stringList(parseJson(response)).map(
        (key): Target => ({ name: key, kind: 'key', section: 'kv', parts: kvParts({ kind: 'key', key }) }),
      ),
  );
  const found = bestMatches(
    typed,
    [...pages, ...(services.value ?? []), ...hosts, ...(keys.value ?? [])],
    SHOWN,
  );
  const isWaiting = [services, nodes, instances, keys].some(
    ({ value, error }) => value === undefined && error === undefined,
  );
  const isTooLarge = keys.error?.status === 413;
  const unread = {
    services: errorIfNoValue(services),
    nodes: errorIfNoValue(nodes),
    'instance addresses': errorIfNoValue(instances),
    keys: isTooLarge ? undefined : errorIfNoValue(keys),
  };
  const nothing = Object.values(unread).some(errorUnlessUnsupported)
    ? 'No results in what could be read.'
    : `No results${hasAcls ? ' among what your token may read' : ''}.`;
  return (
    <>
      <Targets found={found} leave={leave} />
      <Unread of={unread} />
      <p class="quiet" role="status">
        {found.length === 0 && (isWaiting ? 'Searching…' : nothing)}
        {isTooLarge && ' There are too many keys to search. Start with a folder, such as config/.'}
      </p>
    </>
  );
}

function Targets({ found, leave }: { found: readonly Target[]; leave: () => void }) {
  const { href } = useScope();
  return (
    <ul>
      {found.map(({ name, kind, section, parts, filter }) => (
        <li key={`${kind} ${name}`}>
          {/* Close the dialog before navigating, or the new page cannot take focus. */}
          <a href={href(section, ...parts) + queryText({ filter })} onClick={leave}>
            {name}
            <span class="quiet">{kind}</span>
          </a>
        </li>
      ))}
    </ul>
  );
}

/** Moves focus between the input and the results with the arrow keys. */
function moveFocus(event: KeyboardEvent & { readonly currentTarget: HTMLElement }): void {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step === undefined) return;
  event.preventDefault();
  const stops = [...event.currentTarget.querySelectorAll<HTMLElement>('input, a')];
  const current = stops.indexOf(document.activeElement as HTMLElement);
  // Skip the first result: it is already selected while the input has focus.
  stops[Math.max(0, current + step + (current === 0 && step > 0 ? 1 : 0))]?.focus();
}
