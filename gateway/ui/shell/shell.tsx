/** The layout around every page: navigation, datacenter selector, outage banner, account and theme buttons. */

import { useEffect, useMemo, useReducer, useRef } from 'preact/hooks';
import { useHasAcls } from '../acl/acl.ts';
import { Permissions, PermissionsContext } from '../acl/permissions.tsx';
import { addressPath } from '../address.ts';
import { parseJson } from '../api.ts';
import { EmptyState, Loaded, PageHead } from '../components/parts.tsx';
import { Connection, PartialView } from '../live/connection.tsx';
import { PermissionEpoch, PermissionWatch } from '../live/permission-watch.ts';
import type { Watches } from '../live/watches.ts';
import { stringList } from '../model.ts';
import { ROUTES, routesFor } from '../routes.ts';
import { useLive, useScope } from '../scope.ts';
import type { SessionState } from '../sign-in/session.ts';
import { AccountButton, ExpiryWarning } from '../sign-in/views.tsx';
import { switchTheme } from './theme.ts';

export interface ShellProps {
  readonly root: string;
  /** The raw URL path. The page remounts when it changes. */
  readonly path: string;
  readonly section: string;
  readonly parts: readonly string[];
  readonly session: SessionState;
  readonly watches: Watches;
  readonly openPalette: () => void;
}

export function Shell({ root, path, section, parts, session, watches, openPalette }: ShellProps) {
  const { call, clock, dc, href, openTokenDialog } = useScope();
  const hasAcls = useHasAcls();
  const routes = routesFor(hasAcls === true);
  const datacenters = useLive({ path: '/v1/catalog/datacenters', isConfiguration: true }, (response) =>
    stringList(parseJson(response)),
  );
  const remote = datacenters.value?.includes(dc, 1) ? dc : undefined;
  const account = 'account' in session ? session.account : undefined;
  const isForeign = remote !== undefined && account?.isLocal === true;
  const [epoch, nextEpoch] = useReducer((count: number) => count + 1, 0);
  const permissions = useMemo(() => new Permissions(call, clock), [call, clock, epoch]);
  const onPermissionChange = () => {
    watches.invalidate();
    nextEpoch(undefined);
  };
  // The servers do not know an agent's recovery token.
  const hasStoredToken = hasAcls === true && account?.accessor !== '';
  const isLoading =
    hasAcls === undefined || (hasAcls && (datacenters.value ?? datacenters.error) === undefined);
  const ownPermissions = hasAcls && datacenters.value?.[0] === dc ? permissions : undefined;
  const hasPanes = ROUTES.some((route) => route.section === section && route.hasPanes);
  // In `/ui/services`, a section takes the place of the datacenter, unless a datacenter has that name.
  const lacksDatacenter = ROUTES.some((route) => route.section === dc) && !datacenters.value?.includes(dc);
  const count = routes.length;
  const sections = useRef<HTMLElement>(null);
  // Scroll the current section into view, because not all sections fit on a phone.
  useEffect(() => {
    const list = sections.current;
    const current = count > 0 && list?.querySelector<HTMLElement>('[aria-current]');
    if (list && current) list.scrollLeft = current.offsetLeft - list.clientWidth / 2;
  }, [section, count]);
  return (
    <>
      <button class="skip" type="button" onClick={() => document.getElementById('main')?.focus()}>
        Skip to content
      </button>
      <header class="top">
        <a class="brand" href={href('')}>
          <img src={`${root}favicon.svg`} alt="" width="20" height="20" />
          Proconsul
        </a>
        <nav ref={sections} class="sections" aria-label="Sections">
          {routes.map((route) => (
            <a
              key={route.section}
              href={href(route.section)}
              aria-current={route.section === section ? 'page' : undefined}
            >
              {route.label}
            </a>
          ))}
        </nav>
        <div class="tools">
          <button class="find" type="button" onClick={openPalette}>
            Find <kbd>{/^Mac/.test(navigator.platform) ? '⌘K' : 'Ctrl K'}</kbd>
          </button>
          <Datacenters root={root} section={section} known={datacenters.value ?? []} />
          {(hasAcls || session.kind !== 'anonymous') && (
            <AccountButton state={session} open={openTokenDialog} />
          )}
          <button class="plain" type="button" onClick={switchTheme} title="Toggle theme">
            <span aria-hidden="true">◐</span>
            <span class="unseen">Toggle theme</span>
          </button>
        </div>
        <Connection watches={watches} remote={isForeign ? undefined : remote} />
        {hasStoredToken && !isForeign && (
          <PermissionWatch key={remote} remote={remote} onChange={onPermissionChange} />
        )}
      </header>
      <main id="main" tabIndex={-1}>
        <PartialView watches={watches} />
        {session.kind === 'signed-in' && session.account && <ExpiryWarning account={session.account} />}
        {lacksDatacenter ? (
          <Loaded live={datacenters}>
            {([local = 'dc1']) => (
              <Redirect to={root + addressPath(local, '') + path.slice(root.length) + location.search} />
            )}
          </Loaded>
        ) : isForeign ? (
          <>
            <PageHead title={dc} />
            <EmptyState title={`This sign-in is valid only in ${datacenters.value?.[0]}`}>
              Its token is local. Sign in with a global token, or open the UI of a gateway or agent in {dc}.
            </EmptyState>
          </>
        ) : (
          <PermissionsContext.Provider value={isLoading ? 'loading' : ownPermissions}>
            <PermissionEpoch.Provider value={epoch}>
              <Page key={hasPanes ? `${dc} ${section}` : path} section={section} parts={parts} />
            </PermissionEpoch.Provider>
          </PermissionsContext.Provider>
        )}
      </main>
    </>
  );
}

function Page({ section, parts }: Pick<ShellProps, 'section' | 'parts'>) {
  const route = ROUTES.find((each) => each.section === section);
  const View = (parts[0] ?? '') === '' ? route?.page : (route?.item ?? route?.page);
  if (View !== undefined) return <View parts={parts} />;
  return (
    <>
      <PageHead title="Not found" />
      <EmptyState title="There is no such page">Choose one of the lists above.</EmptyState>
    </>
  );
}

/**
 * The datacenter selector. It opens the section's list, because the current item may not exist in the other
 * datacenter.
 */
function Datacenters({ root, section, known }: { root: string; section: string; known: readonly string[] }) {
  const { dc, go } = useScope();
  const choices = known.includes(dc) || dc === '' ? known : [dc, ...known];
  if (choices.length <= 1)
    return (
      <span class="dc">
        <span class="unseen">Datacenter </span>
        {dc}
      </span>
    );
  return (
    <label>
      <span class="unseen">Datacenter</span>
      <select value={dc} onChange={(event) => go(root + addressPath(event.currentTarget.value, section))}>
        {choices.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
    </label>
  );
}

function Redirect({ to }: { to: string }) {
  const { go } = useScope();
  useEffect(() => go(to, true), [to, go]);
  return null;
}
