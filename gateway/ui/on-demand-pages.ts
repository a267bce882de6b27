/** The entry point of `on-demand.js`: the views that `app.js` omits, because the first look at an incident does not need them. */

import { Dependents, RemovalWarning, ServiceConsumers } from './consumers/views.tsx';
import { InstanceActions } from './instance-editing/actions.tsx';
import { BulkForm } from './instance-editing/bulk-form.tsx';
import { InstanceForm } from './instance-editing/form.tsx';
import { ImportPage } from './instance-editing/import.tsx';
import { InstancePage } from './instance-editing/instance.tsx';
import { ScrapeConfigPage } from './instance-editing/scrape-config.tsx';
import { Access } from './pages/access.tsx';
import { ClusterLoadLists } from './pages/cluster-load.tsx';
import { KeyValue } from './pages/kv.tsx';
import { Sessions } from './pages/sessions.tsx';
import { Timeline } from './pages/timeline.tsx';

declare const PROCONSUL_UI_VERSION: string;

export const version = PROCONSUL_UI_VERSION;
export const views = {
  Dependents,
  RemovalWarning,
  ServiceConsumers,
  Access,
  BulkForm,
  ClusterLoadLists,
  ImportPage,
  InstanceActions,
  InstanceForm,
  InstancePage,
  KeyValue,
  ScrapeConfigPage,
  Sessions,
  Timeline,
};
