/** The collectors of `telemetry`: statsd, statsite and DogStatsD, fed from the agent's metrics. */

import type { Clock, Timer } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import type { Config } from '../../config/config.ts';
import type { Metrics } from '../../lib/metrics.ts';
import { type Collector, type PacketSender, tcpSender, udpSender, unixSender } from './senders.ts';
import { type StatsdDialect, StatsdLines } from './statsd-lines.ts';

/** Delay between the first value of a batch and its flush. */
const FLUSH_MS = 100;

export interface TelemetryTransports {
  readonly udp: typeof udpSender;
  readonly tcp: typeof tcpSender;
}

/** Forwards metrics to every configured collector. @returns a function that flushes and stops */
export function startTelemetrySinks(
  settings: Config['telemetry'],
  metrics: Metrics,
  clock: Clock,
  log: Logger,
  transports: TelemetryTransports = { udp: udpSender, tcp: tcpSender },
): () => void {
  const { statsd, statsite, dogstatsd, dogstatsdTags } = settings;
  const { udp, tcp } = transports;
  const datagrams = (to: Collector | string) =>
    typeof to === 'string' ? unixSender(to.slice('unix://'.length), log) : udp(to, clock, log);
  const batches = [
    ...(statsd === undefined ? [] : [new Batches({}, udp(statsd, clock, log), clock)]),
    ...(statsite === undefined ? [] : [new Batches({}, tcp(statsite, clock, log), clock)]),
    ...(dogstatsd === undefined ? [] : [new Batches({ tags: dogstatsdTags }, datagrams(dogstatsd), clock)]),
  ];
  if (batches.length === 0) return () => undefined;
  metrics.setSink((metric, value) => {
    for (const { lines } of batches) lines.add(metric, value);
  });
  return () => {
    for (const each of batches) each.close();
  };
}

/** Invariant: `#timer` is set while, and only while, there are lines that have not been sent. */
class Batches {
  readonly lines: StatsdLines;
  readonly #sender: PacketSender;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(dialect: StatsdDialect, sender: PacketSender, clock: Clock) {
    this.#sender = sender;
    this.lines = new StatsdLines(dialect, () => {
      if (!this.#isClosed) this.#timer = clock.setTimer(FLUSH_MS, () => this.#flush());
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#flush();
    this.#sender.close();
  }

  #flush(): void {
    this.#timer = undefined;
    for (const packet of this.lines.take()) this.#sender.send(packet);
  }
}
