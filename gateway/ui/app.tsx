/** Entry point of the web UI bundle. */

import { render } from 'preact';
import { realEnv } from '../../shared/env.ts';
import { Root } from './root.tsx';
import { applyTheme } from './theme.ts';

applyTheme();
const host = document.getElementById('app');
// The root comes from the document's base URI, because agents can serve the UI at a path other than /ui/.
if (host !== null) render(<Root root={new URL(document.baseURI).pathname} env={realEnv} />, host);
