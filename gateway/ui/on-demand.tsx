/** Renders a view of `on-demand-pages.ts`, and loads that script when the first one is needed. */

import { type ComponentProps, type FunctionComponent, h } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { views } from './on-demand-pages.ts';

declare const PROCONSUL_UI_VERSION: string;

type Views = typeof views;

let loaded: Views | undefined;

/** @param isPage false for a part of a page, which leaves the focus where it is */
export function onDemand<Name extends keyof Views>(
  name: Name,
  isPage = true,
): FunctionComponent<ComponentProps<Views[Name]>> {
  return (props) => {
    const [outcome, setOutcome] = useState<'loaded' | 'failed'>();
    useEffect(() => {
      if (loaded === undefined) void load().then(setOutcome);
    }, []);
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
    // Browsers remember a failed import until the page is reloaded.
    return (
      <div class="note critical" role="alert">
        This part of the UI could not be loaded. The agent is unreachable or has been upgraded.
        <button type="button" onClick={() => location.reload()}>
          Reload
        </button>
      </div>
    );
  };
}

async function load(): Promise<'loaded' | 'failed'> {
  // The script imports minified names from `app.js`, which differ between releases.
  const script = await import('./on-demand-pages.ts').catch(() => undefined);
  if (script?.version !== PROCONSUL_UI_VERSION) return 'failed';
  loaded = script.views;
  return 'loaded';
}
