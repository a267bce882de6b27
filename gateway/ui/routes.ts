/** The route table. To add a page, create a file in `pages` and list it here. */

import type { ComponentType } from 'preact';
import { onDemand } from './on-demand.tsx';
import { Overview } from './pages/overview.tsx';
import { Service } from './pages/service.tsx';
import { Services } from './pages/services.tsx';
import type { PageProps } from './scope.ts';

export interface Route {
  /** The path segment after the datacenter. */
  readonly section: string;
  /** The navigation label. */
  readonly label: string;
  readonly page: ComponentType<PageProps>;
  /** Replaces `page` if the path continues after the section. */
  readonly item?: ComponentType<PageProps>;
  /** The page stays mounted during navigation within its section. */
  readonly hasPanes?: true;
  /** Hidden from the navigation if ACLs are disabled. */
  readonly needsAcls?: true;
}

export const ROUTES: readonly Route[] = [
  { section: '', label: 'Overview', page: Overview },
  { section: 'services', label: 'Services', page: Services, item: Service },
  { section: 'instances', label: 'Instances', page: onDemand('InstancesSection') },
  { section: 'nodes', label: 'Nodes', page: onDemand('Nodes'), item: onDemand('NodePage') },
  { section: 'kv', label: 'Key/Value', page: onDemand('KeyValue'), hasPanes: true },
  { section: 'sessions', label: 'Sessions', page: onDemand('Sessions') },
  { section: 'timeline', label: 'Timeline', page: onDemand('Timeline') },
  { section: 'cluster', label: 'Cluster', page: onDemand('Cluster') },
  { section: 'acls', label: 'Access', page: onDemand('Access'), needsAcls: true },
];

/** The routes available in this cluster. */
export function routesFor(hasAcls: boolean): readonly Route[] {
  return ROUTES.filter(({ needsAcls }) => hasAcls || needsAcls === undefined);
}
