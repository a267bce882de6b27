/** Control messages between the main thread and the HTTP workers. */

import type { TlsOptions } from 'node:tls';
import type { MessagePort } from 'node:worker_threads';
import type { ReserveEvent } from '../../../shared/node/descriptor-reserve.ts';
import type { ThreadMemory } from '../../../shared/node/request-admission.ts';
import type { WorkerLifecycleMessage } from '../../threads.ts';
import type { ListenersOptions } from '../listeners.ts';

/**
 * The maximum timer delay, which disables timeouts between threads. A busy thread is not dead, and a dead one
 * closes its port.
 */
export const NEVER_MS = 2 ** 31 - 1;

/** A worker's startup data. */
export interface HttpWorkerData extends Pick<ListenersOptions, 'listen'> {
  readonly settings: Pick<
    ListenersOptions['settings'],
    'blockEndpoints' | 'httpsHandshakeTimeoutMs' | 'maxConnectionsPerClient' | 'maxHeaderBytes'
  >;
  readonly tls: TlsOptions | undefined;
  readonly memory: ThreadMemory;
  /** The state of `descriptorReserve`. */
  readonly reserve: Int32Array;
  /** This worker's index in `memory.usage`, and its number in the reserve. */
  readonly thread: number;
  /** Connection counts per address, for all workers and for this one. See `shared-counts.ts`. */
  readonly counts: SharedArrayBuffer;
  readonly ownCounts: SharedArrayBuffer;
  /** Shared memory that invalidates cached responses. Undefined disables caching. */
  readonly cacheValidity: SharedArrayBuffer | undefined;
  /** Whether cache hits are reported with their clients. */
  readonly countsLookups: boolean;
}

/** A worker's cache hits for one request target. */
export interface CacheHits {
  readonly url: string;
  times: number;
  /** How many of the responses were an empty list. */
  emptyTimes: number;
  /** Total over all hits. */
  tookMs: number;
  /** For each set of request headers, the hits by client address. Empty unless lookups are counted. */
  readonly clients: {
    readonly rawHeaders: readonly string[];
    readonly bodyBytes: number;
    readonly times: Map<string, number>;
  }[];
}

export type ToHttpWorker =
  | { readonly kind: 'tls'; readonly tls: TlsOptions | undefined }
  | { readonly kind: 'limit'; readonly maxConnectionsPerClient: number }
  | { readonly kind: 'close'; readonly graceMs: number };

export type FromHttpWorker =
  | WorkerLifecycleMessage
  | { readonly kind: 'refused' }
  | { readonly kind: 'reserve'; readonly event: ReserveEvent }
  | { readonly kind: 'limited'; readonly address: string }
  | { readonly kind: 'served'; readonly requests: readonly CacheHits[] }
  /** Carries the `shared/wire` connection for forwarded requests. */
  | { readonly kind: 'requests'; readonly port: MessagePort }
  /** A gateway connection that is relayed to the main thread. */
  | {
      readonly kind: 'gateway';
      readonly port: MessagePort;
      readonly remoteAddress: string | undefined;
      readonly remotePort: number | undefined;
    };
