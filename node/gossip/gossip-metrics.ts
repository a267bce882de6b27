/** Metrics of a pool's protocols. Their label `network` is `lan` or `wan`. */

import { defineMetric, type Gauge, type Sample } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { Swim } from './swim/swim.ts';

export type GossipSamples = Readonly<Record<keyof typeof SAMPLES, Sample>> & { readonly stateSize: Gauge };

const SAMPLES = {
  gossip: defineMetric(
    'sample',
    'memberlist.gossip',
    'ms',
    'Time to send a round of gossip, by `network`. There are no rounds while nothing is queued.',
  ),
  adjustment: defineMetric(
    'sample',
    'serf.coordinate.adjustment-ms',
    'ms',
    "Distance by which a probe moved this agent's coordinate, by `network`.",
  ),
  append: defineMetric(
    'sample',
    'serf.snapshot.appendLine',
    'ms',
    'Time to append a batch of lines to the member snapshot, by `network`.',
  ),
  compact: defineMetric(
    'sample',
    'serf.snapshot.compact',
    'ms',
    'Time to rewrite the member snapshot, by `network`.',
  ),
  probe: defineMetric(
    'sample',
    'memberlist.probeNode',
    'ms',
    'Round-trip time of a direct probe, by `network`.',
  ),
  pushPull: defineMetric(
    'sample',
    'memberlist.pushPullNode',
    'ms',
    'Time of a periodic full state exchange, by `network`.',
  ),
  sent: defineMetric(
    'sample',
    'serf.msgs.sent',
    'bytes',
    'Size of a gossiped join, leave, event or query, by `network`.',
  ),
  received: defineMetric(
    'sample',
    'serf.msgs.received',
    'bytes',
    'Size of a received join, leave, event or query, by `network`.',
  ),
};
const accepted = (state: string) =>
  defineMetric(
    'counter',
    `memberlist.msg.${state}`,
    'messages',
    `Accepted messages that an agent is ${state}, by \`network\`.`,
  );
const COUNTERS = [
  ['alive', accepted('alive')],
  ['suspect', accepted('suspect')],
  ['dead', accepted('dead')],
  [
    'degradedProbes',
    defineMetric(
      'counter',
      'memberlist.degraded.probe',
      'probes',
      'Probes that were slowed down because the health score was above 0, by `network`.',
    ),
  ],
] as const;
const QUEUED = defineMetric(
  'sample',
  'memberlist.queue.broadcasts',
  'messages',
  'Membership messages queued for gossip, by `network`.',
);
const STATE_SIZE = defineMetric(
  'gauge',
  'memberlist.size.local',
  'bytes',
  'Size of the state that this agent last sent in a full exchange, by `network`.',
);
const NODES = defineMetric(
  'gauge',
  'memberlist.node.instances',
  'agents',
  'Known agents, by `network` and `node_state`: `alive`, `suspect`, `dead` or `left`.',
);

export function gossipSamples(metrics: Metrics, network: string): GossipSamples {
  const sample = (key: keyof typeof SAMPLES) => metrics.sample(SAMPLES[key], { network });
  return {
    gossip: sample('gossip'),
    adjustment: sample('adjustment'),
    append: sample('append'),
    compact: sample('compact'),
    stateSize: metrics.gauge(STATE_SIZE, { network }),
    probe: sample('probe'),
    pushPull: sample('pushPull'),
    sent: sample('sent'),
    received: sample('received'),
  };
}

/** Reads the SWIM core's counts before every report. */
export function collectSwim(metrics: Metrics, network: string, swim: Swim): void {
  let reported = { ...swim.counts };
  metrics.onCollect(() => {
    for (const [key, definition] of COUNTERS) {
      const counter = metrics.counter(definition, { network });
      if (swim.counts[key] > reported[key]) counter.add(swim.counts[key] - reported[key]);
    }
    reported = { ...swim.counts };
    metrics.sample(QUEUED, { network }).add(swim.queuedBroadcasts);
    for (const [state, count] of Object.entries(swim.sizeByState()))
      metrics.gauge(NODES, { network, node_state: state }).set(count);
  });
}
