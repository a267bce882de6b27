/** Entry point of the web UI bundle. */

import { render } from 'preact';
import { realEnv } from '../../shared/env.ts';
import { Root } from './root.tsx';
import { applyTheme } from './shell/theme.ts';

applyTheme();
const base = document.querySelector('base');
// A relative base must not follow later navigation.
base?.setAttribute('href', document.baseURI);
const apiPrefix = new URL(base?.dataset.api ?? '/', document.baseURI).pathname.slice(0, -1);
const dnsPort = base?.dataset.dnsPort === undefined ? undefined : Number(base.dataset.dnsPort);
const host = document.getElementById('app');
// The root comes from the document's base URI, because agents can serve the UI at a path other than /ui/.
if (host !== null)
  render(
    <Root root={new URL(document.baseURI).pathname} apiPrefix={apiPrefix} env={realEnv} dnsPort={dnsPort} />,
    host,
  );
