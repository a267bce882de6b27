/** Client-side routing: the current address, and the scroll position and focus after a navigation. */

import { useCallback, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Scope } from '../scope.ts';

/** The scroll position and focus saved in the browser history when the user follows a link. */
interface SavedPosition {
  readonly y: number;
  /** The URL of the followed link. */
  readonly address: string;
}

export interface Place extends Pick<Scope, 'go' | 'narrow'> {
  readonly path: string;
  readonly search: string;
  readonly hash: string;
}

/** @param root the UI's base path. Links below it do not reload the page. */
export function usePlace(root: string): Place {
  const [place, setPlace] = useState(currentPlace);
  const isNavigating = useRef(false);
  const navigations = useRef(0);
  const onNavigate = useCallback(() => {
    navigations.current++;
    isNavigating.current = true;
    setPlace(currentPlace());
  }, []);
  const navigate = useCallback(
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
  // A slow write may end after the user has moved on.
  const arrival = navigations.current;
  const go = useCallback<Scope['go']>(
    (...target) => {
      if (navigations.current === arrival) navigate(...target);
    },
    [arrival, navigate],
  );
  const narrow = useCallback<Scope['narrow']>((parameters) => {
    const query = new URLSearchParams(location.search);
    for (const [name, value] of Object.entries(parameters))
      if (value === '') query.delete(name);
      else query.set(name, value);
    const fragment = new URLSearchParams(location.hash.slice(1));
    const hash = Object.keys(parameters).some((name) => fragment.has(name)) ? '' : location.hash;
    history.replaceState(null, '', location.pathname + (query.size > 0 ? `?${query}` : '') + hash);
    setPlace(currentPlace());
  }, []);
  useEffect(() => {
    history.scrollRestoration = 'manual';
    const onClick = (event: MouseEvent) => {
      const target = linkTarget(event, root);
      if (target === undefined) return;
      event.preventDefault();
      // The first click of a double click may have moved this link under the pointer.
      if (event.detail <= 1) navigate(target);
    };
    document.addEventListener('click', onClick);
    addEventListener('popstate', onNavigate);
    return () => {
      document.removeEventListener('click', onClick);
      removeEventListener('popstate', onNavigate);
    };
  }, [root, navigate, onNavigate]);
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
  return { ...place, go, narrow };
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
