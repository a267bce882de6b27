/** Renders a view of `on-demand-pages.ts`, and loads that script when the first one is needed. */

import { type ComponentProps, type FunctionComponent, h } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { views } from './on-demand-pages.ts';
import { useScope } from './scope.ts';

declare const PROCONSUL_UI_VERSION: string;

type Views = typeof views;

type Outcome = 'loaded' | 'outdated' | 'unreachable';

const RETRY_MS = 2000;

let loaded: Views | undefined;
let failures = 0;

/** @param isPage false for a part of a page, which leaves the focus where it is */
export function onDemand<Name extends keyof Views>(
  name: Name,
  isPage = true,
): FunctionComponent<ComponentProps<Views[Name]>> {
  return (props) => {
    const { clock } = useScope();
    const [attempt, setAttempt] = useState<{ readonly outcome?: Outcome }>({});
    const { outcome } = attempt;
    useEffect(() => {
      const next = () => void load().then((result) => setAttempt({ outcome: result }));
      if (loaded === undefined && outcome === undefined) next();
      const timer = outcome === 'unreachable' ? clock.setTimer(RETRY_MS, next) : undefined;
      return () => timer?.cancel();
    }, [attempt]);
    // The heading was missing when the navigation moved the focus.
    useEffect(() => {
      if (outcome === 'loaded' && isPage)
        document.querySelector<HTMLElement>('main h1')?.focus({ preventScroll: true });
    }, [outcome]);
    if (loaded !== undefined) return h(loaded[name] as FunctionComponent<object>, props);
    if (outcome === undefined)
      return (
        <p class="quiet loading" role="status">
          Loading…
        </p>
      );
    return (
      <div class="note critical" role="alert">
        This part of the UI could not be loaded.{' '}
        {outcome === 'outdated' ? 'The agent has been upgraded.' : 'The agent is unreachable. Retrying…'}
        <button type="button" onClick={() => location.reload()}>
          Reload
        </button>
      </div>
    );
  };
}

async function load(): Promise<Outcome> {
  // Browsers remember a failed import by its URL.
  const retryUrl = new URL(`on-demand.js?retry=${failures}`, import.meta.url).href;
  try {
    const script: typeof import('./on-demand-pages.ts') = await (failures === 0
      ? import('./on-demand-pages.ts')
      : import(retryUrl));
    // The script imports minified names from `app.js`, which differ between releases.
    if (script.version !== PROCONSUL_UI_VERSION) return 'outdated';
    loaded = script.views;
    return 'loaded';
  } catch (error) {
    failures++;
    return error instanceof TypeError ? 'unreachable' : 'outdated';
  }
}
