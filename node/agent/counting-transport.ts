/** A gossip transport wrapper that records traffic metrics under memberlist's names. */

import type { GossipStream, GossipTransport } from '../gossip/transport.ts';
import { defineMetric } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';

const counter = (name: string, unit: string, help: string) =>
  defineMetric('counter', `memberlist.${name}`, unit, help);
const UDP_SENT = counter('udp.sent', 'bytes', 'Gossip sent in packets.');
const UDP_RECEIVED = counter('udp.received', 'bytes', 'Gossip received in packets.');
const ACCEPTED = counter('tcp.accept', 'connections', 'Gossip connections that other agents opened.');
const CONNECTED = counter('tcp.connect', 'connections', 'Gossip connections that this agent opened.');
const TCP_SENT = counter('tcp.sent', 'bytes', 'Gossip sent through connections.');

/** Counts packet bytes, bytes written to streams, and connections. */
export function countingTransport(inner: GossipTransport, metrics: Metrics): GossipTransport {
  const [udpSent, udpReceived] = [metrics.counter(UDP_SENT), metrics.counter(UDP_RECEIVED)];
  const [accepted, connected] = [metrics.counter(ACCEPTED), metrics.counter(CONNECTED)];
  const tcpSent = metrics.counter(TCP_SENT);
  const counted = (stream: GossipStream): GossipStream => ({
    ...stream,
    write(bytes) {
      tcpSent.add(bytes.length);
      stream.write(bytes);
    },
  });
  return {
    bind: (host, port, listener) =>
      inner.bind(host, port, {
        onPacket(packet, from) {
          udpReceived.add(packet.length);
          listener.onPacket(packet, from);
        },
        onStream(stream) {
          accepted.add();
          listener.onStream(counted(stream));
        },
        onError: (error) => listener.onError(error),
      }),
    sendPacket(packet, to) {
      udpSent.add(packet.length);
      inner.sendPacket(packet, to);
    },
    async connect(to, timeoutMs) {
      connected.add();
      return counted(await inner.connect(to, timeoutMs));
    },
    resolve: (name) => inner.resolve(name),
    close: () => inner.close(),
  };
}
