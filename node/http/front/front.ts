/** Runs the HTTP listeners on worker threads, to keep socket I/O, TLS and parsing off the main thread. */

import { repeat } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { Connection } from '../../../shared/wire/connection.ts';
import { HeaderLists } from '../../../shared/wire/http.ts';
import type { CacheValidity } from '../../rpc/standing.ts';
import { type FromServing, keepServing, startThread } from '../../threads.ts';
import { type Listeners, type ListenersOptions, openListeners } from '../listeners.ts';
import { readRequest, WireResponse } from '../message.ts';
import type { ListenAddress } from '../options.ts';
import { type FromFront, type FrontTask, NEVER_MS, type Served, type ToFront } from './messages.ts';
import { PortStream } from './port-stream.ts';
import { COUNTS_BYTES, forgetCounts } from './shared-counts.ts';

const MAX_KNOWN_HEADS = 4096;
/** Polling interval for certificates renewed on disk or by the servers. */
const TLS_LOOK_MS = 1000;

export interface FrontOptions extends ListenersOptions {
  /** Invalidates the workers' response caches. Undefined disables caching. */
  readonly standing: CacheValidity | undefined;
  /** Receives the counts of requests that workers served from their caches. */
  readonly served: (requests: Served) => void;
}

/**
 * Like `openListeners`, using `threads` workers. Unix sockets stay on the main thread.
 *
 * @throws Error see `openListeners`
 */
export async function openFront(options: FrontOptions, threads: number, log: Logger): Promise<Listeners> {
  const { clock, listen, settings, tls } = options;
  const isHere = (address: ListenAddress) => 'path' in address;
  // Workers bind with SO_REUSEPORT, which could hide a conflict with another process. An exclusive trial bind
  // detects it.
  const tried = await openListeners({ ...options, listen: listen.filter((each) => !isHere(each)) });
  await tried.close(0);
  const counts = new SharedArrayBuffer(COUNTS_BYTES);
  const shown = { tls: tls(), maxConnectionsPerClient: settings.maxConnectionsPerClient };
  const task = (): FrontTask => ({
    listen: tried.addresses.map(({ host, port, url }) => ({
      host,
      port,
      isSecure: url.startsWith('https:'),
    })),
    settings: {
      blockEndpoints: settings.blockEndpoints,
      httpsHandshakeTimeoutMs: settings.httpsHandshakeTimeoutMs,
      maxConnectionsPerClient: shown.maxConnectionsPerClient,
      maxHeaderBytes: settings.maxHeaderBytes,
    },
    tls: shown.tls,
    counts,
    ownCounts: new SharedArrayBuffer(COUNTS_BYTES),
    standing: options.standing?.memory,
  });
  const start = () => {
    const begun = task();
    const worker = startThread('./front-thread.ts', import.meta.url, begun);
    worker.on('exit', () => forgetCounts(counts, begun.ownCounts));
    return worker;
  };
  const heard = (message: Exclude<FromFront, FromServing>) => {
    switch (message.kind) {
      case 'served':
        for (const served of message.requests) options.served(served);
        break;
      case 'requests':
        answerRequests(new PortStream(message.port), options);
        break;
      case 'gateway':
        options.openGateway(new PortStream(message.port, message), Buffer.alloc(0));
    }
  };
  const failed = (error: unknown) => log.error('HTTP worker thread failed', { error: messageOf(error) });
  const serving = await keepServing<ToFront, FromFront>({ clock, count: threads, start, heard, failed });
  let here: Listeners;
  try {
    // Open these last: a client that gets a response on one address expects the others to be ready.
    here = await openListeners({ ...options, listen: listen.filter(isHere) });
  } catch (error) {
    await serving.close({ kind: 'close', graceMs: 0 }, 0);
    throw error;
  }
  const lookAtTls = () => {
    const now = tls();
    if (now === shown.tls) return;
    shown.tls = now;
    serving.tell({ kind: 'tls', tls: now });
  };
  const watch = repeat(clock, TLS_LOOK_MS, lookAtTls);
  const addresses = listen.map((each) => (isHere(each) ? here : tried).addresses);
  return {
    addresses: listen.map((each, i) => {
      const among = addresses[i] ?? [];
      return among[
        listen.slice(0, i).filter((other) => isHere(other) === isHere(each)).length
      ] as (typeof among)[0];
    }),
    setMaxConnectionsPerClient(maxConnectionsPerClient) {
      // Called on reload, which may also have changed the certificates.
      lookAtTls();
      shown.maxConnectionsPerClient = maxConnectionsPerClient;
      here.setMaxConnectionsPerClient(maxConnectionsPerClient);
      serving.tell({ kind: 'limit', maxConnectionsPerClient });
    },
    async close(graceMs) {
      watch.cancel();
      await Promise.all([here.close(graceMs), serving.close({ kind: 'close', graceMs }, graceMs)]);
    },
  };
}

/** Serves requests forwarded by a worker. The first line of each head is the client's address and port. */
function answerRequests(port: PortStream, { clock, dispatch }: ListenersOptions): void {
  const lists = new HeaderLists(MAX_KNOWN_HEADS);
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
        const request = readRequest(head.slice(end + 1), body, lists, peer);
        dispatch(request, new WireResponse(stream, request.method, true));
      },
    }),
    closed: () => port.destroy(),
  });
  connection.start(port);
}
