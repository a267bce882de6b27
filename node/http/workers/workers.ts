/** Runs the HTTP listeners on worker threads, to keep socket I/O, TLS and parsing off the main thread. */

import { repeat } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { requestMemory } from '../../../shared/http/request-memory.ts';
import type { Logger } from '../../../shared/log.ts';
import { descriptorReserve } from '../../../shared/node/descriptor-reserve.ts';
import { shareRequestMemory } from '../../../shared/node/request-admission.ts';
import { Connection } from '../../../shared/wire/connection.ts';
import type { CacheValidity } from '../../cache/cache-validity.ts';
import { startThread, superviseWorkers, type WorkerLifecycleMessage } from '../../threads.ts';
import { type Listeners, type ListenersOptions, openListeners } from '../listeners.ts';
import { readRequest, WireResponse } from '../message.ts';
import type { ListenAddress } from '../options.ts';
import {
  type CacheHits,
  type FromHttpWorker,
  type HttpWorkerData,
  NEVER_MS,
  type ToHttpWorker,
} from './messages.ts';
import { PortStream } from './port-stream.ts';
import { COUNTS_BYTES, forgetCounts } from './shared-counts.ts';

/** Polling interval for certificates renewed on disk or by the servers. */
const TLS_POLL_MS = 1000;

export interface WorkerListenersOptions extends ListenersOptions {
  /** Invalidates the workers' response caches. Undefined disables caching. */
  readonly cacheValidity: CacheValidity | undefined;
  readonly countsLookups: boolean;
  /** Receives the counts of requests that workers served from their caches. */
  readonly served: (requests: CacheHits) => void;
}

/**
 * Like `openListeners`, using `threads` workers. Unix sockets stay on the main thread.
 *
 * @throws Error see `openListeners`
 */
export async function openWorkerListeners(
  options: WorkerListenersOptions,
  threads: number,
  log: Logger,
): Promise<Listeners> {
  const { clock, listen, settings, tls } = options;
  const isUnixSocket = (address: ListenAddress) => 'path' in address;
  // Workers bind with SO_REUSEPORT, which could hide a conflict with another process. An exclusive trial bind
  // detects it.
  const tried = await openListeners({ ...options, listen: listen.filter((each) => !isUnixSocket(each)) });
  await tried.close(0);
  const counts = new SharedArrayBuffer(COUNTS_BYTES);
  const published = { tls: tls(), maxConnectionsPerClient: settings.maxConnectionsPerClient };
  const memory = shareRequestMemory(threads);
  const reserve = descriptorReserve.share(threads);
  const isRunning = [true, ...Array<boolean>(threads).fill(false)];
  const task = (): HttpWorkerData => ({
    listen: tried.addresses.map(({ host, port, url }) => ({
      host,
      port,
      isSecure: url.startsWith('https:'),
    })),
    settings: {
      blockEndpoints: settings.blockEndpoints,
      httpsHandshakeTimeoutMs: settings.httpsHandshakeTimeoutMs,
      maxConnectionsPerClient: published.maxConnectionsPerClient,
      maxHeaderBytes: settings.maxHeaderBytes,
    },
    tls: published.tls,
    memory,
    reserve,
    thread: isRunning.indexOf(false),
    counts,
    ownCounts: new SharedArrayBuffer(COUNTS_BYTES),
    cacheValidity: options.cacheValidity?.memory,
    countsLookups: options.countsLookups,
  });
  const start = () => {
    const begun = task();
    const worker = startThread('./http-thread.ts', import.meta.url, begun);
    isRunning[begun.thread] = true;
    worker.on('exit', () => {
      forgetCounts(counts, begun.ownCounts);
      memory.usage[begun.thread] = 0;
      descriptorReserve.forget(begun.thread);
      isRunning[begun.thread] = false;
    });
    return worker;
  };
  const onMessage = (message: Exclude<FromHttpWorker, WorkerLifecycleMessage>) => {
    switch (message.kind) {
      case 'refused':
        requestMemory.onRefusal?.();
        break;
      case 'reserve':
        descriptorReserve.onEvent?.(message.event);
        break;
      case 'limited':
        options.onLimit(message.address);
        break;
      case 'served':
        for (const served of message.requests) options.served(served);
        break;
      case 'requests':
        serveForwardedRequests(new PortStream(message.port), options);
        break;
      case 'gateway':
        options.openGateway(new PortStream(message.port, message), Buffer.alloc(0));
    }
  };
  const failed = (error: unknown) => log.error('HTTP worker thread failed', { error: messageOf(error) });
  const serving = await superviseWorkers<ToHttpWorker, FromHttpWorker>({
    clock,
    count: threads,
    start,
    onMessage,
    failed,
  });
  let unixListeners: Listeners;
  try {
    // Open these last: a client that gets a response on one address expects the others to be ready.
    unixListeners = await openListeners({ ...options, listen: listen.filter(isUnixSocket) });
  } catch (error) {
    await serving.close({ kind: 'close', graceMs: 0 }, 0);
    throw error;
  }
  const refreshTls = () => {
    const now = tls();
    if (now === published.tls) return;
    published.tls = now;
    serving.broadcast({ kind: 'tls', tls: now });
  };
  const watch = repeat(clock, TLS_POLL_MS, refreshTls);
  const addresses = listen.map((each) => (isUnixSocket(each) ? unixListeners : tried).addresses);
  return {
    addresses: listen.map((each, i) => {
      const among = addresses[i] ?? [];
      return among[
        listen.slice(0, i).filter((other) => isUnixSocket(other) === isUnixSocket(each)).length
      ] as (typeof among)[0];
    }),
    setMaxConnectionsPerClient(maxConnectionsPerClient) {
      // Called on reload, which may also have changed the certificates.
      refreshTls();
      published.maxConnectionsPerClient = maxConnectionsPerClient;
      unixListeners.setMaxConnectionsPerClient(maxConnectionsPerClient);
      serving.broadcast({ kind: 'limit', maxConnectionsPerClient });
    },
    async close(graceMs) {
      watch.cancel();
      await Promise.all([unixListeners.close(graceMs), serving.close({ kind: 'close', graceMs }, graceMs)]);
    },
  };
}

/** Serves requests forwarded by a worker. The first line of each head is the client's address and port. */
function serveForwardedRequests(port: PortStream, { clock, dispatch }: ListenersOptions): void {
  const connection = new Connection({
    clock,
    hello: { service: 'http' },
    helloLimitMs: NEVER_MS,
    // Connections and request bodies are limited elsewhere, and many responses share the same buffer.
    maxHeldBytes: Number.POSITIVE_INFINITY,
    admit: () => ({
      request(stream, head, body) {
        const end = head.indexOf('\n');
        const blank = head.indexOf(' ');
        const peer = { remoteAddress: head.slice(0, blank), remotePort: Number(head.slice(blank + 1, end)) };
        const request = readRequest(head.slice(end + 1), body, peer);
        dispatch(request, new WireResponse(stream, request.method, true));
      },
    }),
    closed: () => port.destroy(),
  });
  connection.start(port);
}
