/** The root component, which owns routing, the sign-in, watches, dialogs and notices. */

import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Env } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { addressPath, parseAddress } from './address.ts';
import { ConfirmationDialog } from './components/dialogs.tsx';
import { BackgroundWrites } from './instance-editing/writer.tsx';
import { Support } from './live/support.ts';
import { createWatches } from './live/watches.ts';
import { type Confirmation, type Scope, ScopeContext } from './scope.ts';
import { isPaletteKey, onKey } from './shell/keyboard.ts';
import { Palette } from './shell/palette.tsx';
import { Shell } from './shell/shell.tsx';
import { useSession } from './sign-in/use-session.ts';
import { AccountDialog, SignInPage } from './sign-in/views.tsx';

const NOTICE_MS = 5000;
const UNDO_NOTICE_MS = 30_000;

/** The scroll position and focus saved in the browser history when the user follows a link. */
interface SavedPosition {
  readonly y: number;
  /** The URL of the followed link. */
  readonly address: string;
}

interface RootProps {
  /** The UI's base path, with leading and trailing slashes. */
  readonly root: string;
  /** The path that precedes `/v1/`. */
  readonly apiPrefix: string;
  readonly dnsPort?: number | undefined;
  readonly env: Env;
}

export function Root({ root, apiPrefix, dnsPort, env }: RootProps) {
  const [[notice, undoUrl], showNotice] = useState<[text: string, undoUrl?: string | undefined]>(['']);
  const setNotice = useMemo<Scope['announce']>(() => (text, url) => showNotice([text, url]), []);
  const { session, actions, failure } = useSession(root, apiPrefix, env, setNotice);
  const { call, state } = session;
  const [place, setPlace] = useState(currentPlace);
  const [confirmation, setConfirmation] = useState<Confirmation>();
  const [isTokenDialogOpen, setTokenDialogOpen] = useState(false);
  const [isPaletteOpen, setPaletteOpen] = useState(false);
  const [unsaved] = useState((): Scope['unsaved'] => new Map());
  const isNavigating = useRef(false);
  const address = parseAddress(place.path.slice(root.length));

  const onNavigate = useCallback(() => {
    isNavigating.current = true;
    setPlace(currentPlace());
  }, []);
  const go = useCallback(
    (target: string, isReplacing = false) => {
      if (isReplacing) history.replaceState(null, '', target);
      else {
        history.replaceState({ y: scrollY, address: target } satisfies SavedPosition, '');
        history.pushState(null, '', target);
      }
      onNavigate();
    },
    [onNavigate],
  );
  useEffect(() => {
    history.scrollRestoration = 'manual';
    const onClick = (event: MouseEvent) => {
      const target = linkTarget(event, root);
      if (target === undefined) return;
      event.preventDefault();
      go(target);
    };
    document.addEventListener('click', onClick);
    const onKeyDown = (event: KeyboardEvent) => {
      if (!isPaletteKey(event)) return onKey(event);
      event.preventDefault();
      setPaletteOpen(true);
    };
    document.addEventListener('keydown', onKeyDown);
    addEventListener('popstate', onNavigate);
    // Have the browser ask for confirmation before discarding unsaved changes.
    const onUnload = (event: Event) => unsaved.size > 0 && event.preventDefault();
    addEventListener('beforeunload', onUnload);
    return () => {
      document.removeEventListener('click', onClick);
      document.removeEventListener('keydown', onKeyDown);
      removeEventListener('popstate', onNavigate);
      removeEventListener('beforeunload', onUnload);
    };
  }, [root, go, onNavigate, unsaved]);
  // After navigation, restore the saved scroll position and focus, or reset them as a page load would.
  useLayoutEffect(() => {
    if (!isNavigating.current) return;
    isNavigating.current = false;
    const savedPosition = history.state as SavedPosition | null;
    scrollTo(0, savedPosition?.y ?? 0);
    const focus = (selector: string) =>
      document.querySelector<HTMLElement>(`main ${selector}`)?.focus({ preventScroll: true });
    focus('h1');
    // Wait one frame for virtualized lists to render the visible rows.
    if (savedPosition !== null)
      requestAnimationFrame(() => focus(`a[href="${CSS.escape(savedPosition.address)}"]`));
  }, [place]);
  useEffect(() => {
    if (notice === '') return;
    const timer = env.clock.setTimer(undoUrl ? UNDO_NOTICE_MS : NOTICE_MS, () => setNotice(''));
    return () => timer.cancel();
  }, [notice, undoUrl, env]);

  const [support] = useState(() => new Support());
  const [backend, setBackend] = useState(support.backend);
  const api = useMemo(() => createWatches(support.guard(call), env), [call, env, support]);
  useEffect(() => api.close, [api]);

  const scope = useMemo(
    (): Scope => ({
      call: api.call,
      watch: api.watch,
      backend,
      dc: address.dc,
      origin: location.origin + apiPrefix,
      dnsPort,
      clock: env.clock,
      unsaved,
      href: (section, ...parts) => root + addressPath(address.dc, section, ...parts),
      go,
      query: new URLSearchParams(`${place.search}&${place.hash.slice(1)}`),
      narrow: (parameters) => {
        const query = new URLSearchParams(location.search);
        for (const [name, value] of Object.entries(parameters))
          if (value === '') query.delete(name);
          else query.set(name, value);
        const fragment = new URLSearchParams(location.hash.slice(1));
        const hash = Object.keys(parameters).some((name) => fragment.has(name)) ? '' : location.hash;
        history.replaceState(null, '', location.pathname + (query.size > 0 ? `?${query}` : '') + hash);
        setPlace(currentPlace());
      },
      setTitle: (title) => {
        document.title = [title, address.dc, 'Proconsul'].filter((part) => part !== '').join(' · ');
      },
      openTokenDialog: () => setTokenDialogOpen(true),
      confirm: setConfirmation,
      announce: setNotice,
    }),
    [api, backend, address.dc, go, place.search, place.hash, root, apiPrefix, dnsPort, env, unsaved],
  );

  const signOut = () =>
    session.signOut().then(
      () => setNotice('Signed out'),
      (error: unknown) =>
        setNotice(`Signed out, but the token stays valid until it expires: ${messageOf(error)}`),
    );
  const isLockedOut = state.kind === 'anonymous' && state.isLockedOut;
  const showsPages = state.kind !== 'loading' && !isLockedOut;
  useLayoutEffect(
    () => (showsPages ? support.follow(call, env.clock, () => setBackend(support.backend)) : undefined),
    [showsPages, support, call, env],
  );
  const problem =
    failure || (state.kind === 'anonymous' && state.hasExpired ? 'Your sign-in has expired.' : '');
  const isExpired = state.kind === 'expired';
  // Before the paint, so that it cannot close a dialog that the user has just opened.
  useLayoutEffect(
    () => setTokenDialogOpen(showsPages && (isExpired || failure !== '')),
    [showsPages, isExpired, failure],
  );
  useEffect(() => {
    if (state.kind === 'loading') unsaved.clear();
  }, [state.kind, unsaved]);
  return (
    <ScopeContext.Provider value={scope}>
      <BackgroundWrites>
        {isLockedOut && (
          <SignInPage root={root} actions={actions} problem={problem} wasRefused={failure !== ''} />
        )}
        {showsPages && (
          <Shell
            root={root}
            path={place.path}
            section={address.section}
            parts={address.parts}
            session={state}
            watches={api}
            openPalette={() => setPaletteOpen(true)}
          />
        )}
      </BackgroundWrites>
      <div class="notice" role="status" hidden={notice === ''}>
        {notice}
        {undoUrl && (
          <a href={undoUrl} onClick={() => setNotice('')}>
            Undo
          </a>
        )}
      </div>
      {isPaletteOpen && showsPages && <Palette close={() => setPaletteOpen(false)} />}
      {isTokenDialogOpen && showsPages && (
        <AccountDialog
          state={state}
          actions={actions}
          problem={problem}
          wasRefused={failure !== ''}
          signOut={signOut}
          onClose={() => setTokenDialogOpen(false)}
        />
      )}
      {confirmation !== undefined && (
        <ConfirmationDialog {...confirmation} close={() => setConfirmation(undefined)} />
      )}
    </ScopeContext.Provider>
  );
}

function currentPlace() {
  return { path: location.pathname, search: location.search, hash: location.hash };
}

/** Returns the URL if the event is an unmodified click on an internal link. */
function linkTarget(event: MouseEvent, root: string): string | undefined {
  const isPlain = event.button === 0 && !(event.metaKey || event.ctrlKey || event.shiftKey || event.altKey);
  if (!isPlain || event.defaultPrevented || !(event.target instanceof Element)) return undefined;
  const link = event.target.closest('a');
  if (link === null || link.origin !== location.origin || !link.pathname.startsWith(root)) return undefined;
  return link.pathname + link.search + link.hash;
}
