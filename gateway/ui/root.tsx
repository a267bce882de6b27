/** The root component, which shows either the sign-in or the pages of the current visit. */

import { useEffect, useLayoutEffect, useMemo, useState } from 'preact/hooks';
import type { Env } from '../../shared/env.ts';
import { addressPath, parseAddress } from './address.ts';
import { BackgroundWrites } from './components/jobs.tsx';
import { withKeyTransactions } from './kv/kv-transactions.ts';
import { Support } from './live/support.ts';
import { createWatches } from './live/watches.ts';
import { type Scope, ScopeContext } from './scope.ts';
import { isPaletteKey, onKey } from './shell/keyboard.ts';
import { Notice } from './shell/notice.tsx';
import { Palette } from './shell/palette.tsx';
import { Shell } from './shell/shell.tsx';
import { type Place, usePlace } from './shell/use-place.ts';
import { type SignIn, useSession } from './sign-in/use-session.ts';
import { AccountDialog, SignInPage } from './sign-in/views.tsx';

interface RootProps {
  /** The UI's base path, with leading and trailing slashes. */
  readonly root: string;
  /** The path that precedes `/v1/`. */
  readonly apiPrefix: string;
  readonly dnsPort?: number | undefined;
  readonly env: Env;
}

export function Root(props: RootProps) {
  const { root, apiPrefix, env } = props;
  const signIn = useSession(root, apiPrefix, env);
  const { state, visit } = signIn.session;
  const place = usePlace(root);
  useLayoutEffect(() => {
    const askFirst = (event: Event) => visit.hasUnsavedWork && event.preventDefault();
    addEventListener('beforeunload', askFirst);
    return () => removeEventListener('beforeunload', askFirst);
  }, [visit]);
  const showsPages = state.kind === 'signed-in' || (state.kind === 'anonymous' && !state.isLockedOut);
  return (
    <>
      {showsPages ? (
        // The key discards the state of every component with the visit.
        <Pages key={visit} {...props} place={place} signIn={signIn} />
      ) : (
        <SignInPage root={root} signIn={signIn} />
      )}
      {!visit.isSuspended && <Notice visit={visit} clock={env.clock} />}
    </>
  );
}

function Pages({
  root,
  apiPrefix,
  dnsPort,
  env,
  place,
  signIn,
}: RootProps & { place: Place; signIn: SignIn }) {
  const { state, visit } = signIn.session;
  const { go, hash, narrow, path, search } = place;
  const { dc, parts, section } = parseAddress(path.slice(root.length));
  const [isAccountOpen, setAccountOpen] = useState(signIn.failure !== '');
  const [isPaletteOpen, setPaletteOpen] = useState(false);
  useEffect(() => {
    const onKeyDown = (event: KeyboardEvent) => {
      if (!isPaletteKey(event)) return onKey(event);
      event.preventDefault();
      setPaletteOpen(true);
    };
    document.addEventListener('keydown', onKeyDown);
    return () => document.removeEventListener('keydown', onKeyDown);
  }, []);

  const [support] = useState(() => new Support());
  const [backend, setBackend] = useState(support.backend);
  useLayoutEffect(() => support.follow(visit.call, env.clock, () => setBackend(support.backend)), []);
  const watches = useMemo(
    () => createWatches(withKeyTransactions(support.guard(visit.call), env.clock), env, visit.responses),
    [visit.responses],
  );
  useLayoutEffect(() => watches.close, [watches]);

  const scope = useMemo(
    (): Scope => ({
      visit,
      call: watches.call,
      watch: watches.watch,
      backend,
      dc,
      origin: location.origin + apiPrefix,
      dnsPort,
      clock: env.clock,
      href: (...target) => root + addressPath(dc, ...target),
      go,
      query: new URLSearchParams(`${search}&${hash.slice(1)}`),
      narrow,
      setTitle: (title) => {
        document.title = [title, dc, 'Proconsul'].filter((part) => part !== '').join(' · ');
      },
      openTokenDialog: () => setAccountOpen(true),
      announce: visit.announce,
    }),
    [watches, backend, dc, go, search, hash],
  );
  return (
    <ScopeContext.Provider value={scope}>
      <Shell
        root={root}
        path={path}
        section={section}
        parts={parts}
        session={state}
        watches={watches}
        openPalette={() => setPaletteOpen(true)}
      />
      <BackgroundWrites />
      {isPaletteOpen && <Palette close={() => setPaletteOpen(false)} />}
      {isAccountOpen && <AccountDialog signIn={signIn} onClose={() => setAccountOpen(false)} />}
    </ScopeContext.Provider>
  );
}
