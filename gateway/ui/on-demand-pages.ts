/** The entry point of `on-demand.js`: the views that `app.js` omits, because the first look at an incident does not need them. */

import { Dependents, ServiceConsumers } from './consumers/views.tsx';
import { Access } from './pages/access.tsx';
import { Cluster } from './pages/cluster.tsx';
import { InstancesSection } from './pages/instances.tsx';
import { KeyValue } from './pages/kv.tsx';
import { NodePage } from './pages/node.tsx';
import { Nodes } from './pages/nodes.tsx';
import { Sessions } from './pages/sessions.tsx';
import { Timeline } from './pages/timeline.tsx';

declare const PROCONSUL_UI_VERSION: string;

export const version = PROCONSUL_UI_VERSION;
export const views = {
  Dependents,
  ServiceConsumers,
  Access,
  Cluster,
  InstancesSection,
  KeyValue,
  NodePage,
  Nodes,
  Sessions,
  Timeline,
};
