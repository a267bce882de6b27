/** The entry point of `on-demand.js`: the views that nobody needs during an outage, and that `app.js` omits. */

import { InstanceForm } from './instance-editing/form.tsx';
import { ImportPage } from './instance-editing/import.tsx';
import { InstancePage } from './instance-editing/instance.tsx';
import { ScrapeConfigPage } from './instance-editing/scrape-config.tsx';
import { Access } from './pages/access.tsx';

declare const PROCONSUL_UI_VERSION: string;

export const version = PROCONSUL_UI_VERSION;
export const views = { Access, ImportPage, InstanceForm, InstancePage, ScrapeConfigPage };
