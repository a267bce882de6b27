/** Snapshot save and restore requests, and their RPC client. */

import { badRequest } from '../../shared/errors.ts';
import type { Stream } from '../../shared/wire/stream.ts';
import type { ReadMeta } from './backend.ts';
import type { ConnectionPool } from './connection-pool.ts';
import { readMetaHead } from './messages.ts';

export interface SnapshotOptions {
  /** '' means the agent's own. */
  readonly datacenter: string;
  /** ACL token secret; '' means anonymous. */
  readonly token: string;
  /** Allows a follower to serve a save. */
  readonly isStale: boolean;
  /** Makes a restore keep none of the present floating services. */
  readonly isExact?: boolean;
}

export interface SnapshotRequest extends SnapshotOptions {
  readonly kind: 'save' | 'restore';
  /** Set by a server in the same datacenter. The receiver must not forward the request again. */
  readonly isForwarded: boolean;
}

export interface SavedSnapshot {
  readonly meta: ReadMeta;
  /** A gzipped tar. Consume it or close its iterator to release the snapshot. Throws if it is truncated. */
  readonly archive: AsyncIterable<Uint8Array>;
}

/** A server that has accepted a restore and awaits the archive. */
export interface RestoreTarget {
  /**
   * Resolves with warnings for the operator, when every later read sees the restored state. Rejects with a
   * `ConsulError`; nothing is applied then.
   */
  take(archive: AsyncIterable<Uint8Array>): Promise<string[]>;
  /** Called instead of `take` when there will be no archive. */
  abandon(): void;
}

/** Both methods reject with a `ConsulError`, before any archive data is transferred. */
export interface SnapshotService {
  save(request: SnapshotRequest): Promise<SavedSnapshot>;
  restore(request: SnapshotRequest): Promise<RestoreTarget>;
}

/** Saving and restoring as the agent's HTTP API needs it. */
export interface SnapshotAccess {
  saveSnapshot(options: SnapshotOptions): Promise<SavedSnapshot>;
  restoreSnapshot(options: SnapshotOptions, archive: AsyncIterable<Uint8Array>): Promise<string[]>;
}

const NO_BYTES = new Uint8Array(0);
const EXACT_RESTORE = 'restore-exact';

/** A client for the server at `address` (`host:port`). Rejects with its error or a transport error. */
export function remoteSnapshots(address: string, pool: ConnectionPool): SnapshotService {
  return {
    async save(request) {
      const { body, head } = await pool.request(address, snapshotHead(request), NO_BYTES);
      return { meta: readMetaHead(head).meta, archive: body instanceof Uint8Array ? once(body) : body };
    },
    async restore(request) {
      const accepted = Promise.withResolvers<Stream>();
      const response = pool.request(address, snapshotHead(request), NO_BYTES, undefined, accepted.resolve);
      response.catch(accepted.reject);
      const stream = await accepted.promise;
      return {
        abandon: () => stream.cancel(),
        async take(archive) {
          try {
            // Race both, so that a rejection does not wait for the upload, nor a failed upload for the
            // response.
            await Promise.race([response, stream.writeAll(archive)]);
            return new URLSearchParams((await response).head).getAll('warning');
          } finally {
            stream.cancel();
          }
        },
      };
    },
  };
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

/** Encodes the request head. For a restore, the archive follows as the body. */
function snapshotHead({ datacenter, isExact, isForwarded, isStale, kind, token }: SnapshotRequest): string {
  const flags = { stale: String(isStale), forwarded: String(isForwarded) };
  return new URLSearchParams({
    kind: isExact ? EXACT_RESTORE : kind,
    dc: datacenter,
    token,
    ...flags,
  }).toString();
}

/** Encodes the response head of a restore. */
export function restoredHead(warnings: readonly string[]): string {
  return new URLSearchParams(warnings.map((text): [string, string] => ['warning', text])).toString();
}

/** @throws ConsulError 400 if the head is malformed */
export function readSnapshotHead(head: string): SnapshotRequest {
  const fields = new URLSearchParams(head);
  const isExact = fields.get('kind') === EXACT_RESTORE;
  const kind = isExact ? 'restore' : fields.get('kind');
  if (kind !== 'save' && kind !== 'restore') throw badRequest('malformed RPC message');
  return {
    kind,
    ...(isExact && { isExact }),
    datacenter: fields.get('dc') ?? '',
    token: fields.get('token') ?? '',
    isStale: fields.get('stale') === 'true',
    isForwarded: fields.get('forwarded') === 'true',
  };
}
