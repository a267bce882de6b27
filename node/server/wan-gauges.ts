/** Reports how many servers of each other datacenter the WAN pool sees alive. */

import type { GossipPool } from '../gossip/types.ts';
import { defineMetric, type Gauge } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import { serverMember } from '../rpc/server-members.ts';

const ALIVE = defineMetric(
  'gauge',
  'wan.alive_servers',
  'servers',
  'Live servers of the datacenter `remote`, until all of its servers have left or were reaped. Only servers that know another datacenter report it.',
);

export function collectWanGauges(metrics: Metrics, wan: Pick<GossipPool, 'members'>, own: string): void {
  let reported: Gauge[] = [];
  metrics.onCollect(() => {
    for (const gauge of reported) gauge.clear();
    const servers = wan
      .members()
      .flatMap((member) => serverMember(member) ?? [])
      .filter(({ datacenter, status }) => datacenter !== own && status !== 'left');
    reported = [...Map.groupBy(servers, ({ datacenter }) => datacenter)].map(([remote, group]) => {
      const gauge = metrics.gauge(ALIVE, { remote });
      gauge.set(group.filter(({ status }) => status === 'alive').length);
      return gauge;
    });
  });
}
