/** The entry point of `on-demand.js`: the views that need a leader or are rarely used, and that `app.js` omits. */

import { Dependents, RemovalWarning, ServiceConsumers } from './consumers/views.tsx';
import { InstanceActions } from './instance-editing/actions.tsx';
import { BulkForm } from './instance-editing/bulk-form.tsx';
import { InstanceForm } from './instance-editing/form.tsx';
import { ImportPage } from './instance-editing/import.tsx';
import { InstancePage } from './instance-editing/instance.tsx';
import { ScrapeConfigPage } from './instance-editing/scrape-config.tsx';
import { KvExport } from './kv-transfer/export.tsx';
import { KvImport } from './kv-transfer/import.tsx';
import { Access } from './pages/access.tsx';
import { ClusterLoadLists } from './pages/cluster-load.tsx';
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
  KvExport,
  KvImport,
  ScrapeConfigPage,
  Sessions,
  Timeline,
};
