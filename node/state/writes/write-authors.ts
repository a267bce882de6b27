/**
 * The owners of write sessions and the authors of writes in a cluster below protocol level 4, whose state has no fields for
 * that. Each server learns it from the log entries that it applies, and knows nothing about those in a snapshot. It is
 * not replicated, so it must never decide whether a command is applied.
 */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { RequestId } from '../../../shared/http/request-id.ts';
import type { WriteSession } from '../records.ts';

export interface WriteAuthor {
  /** The accessor ID, '' for a write without a token. */
  readonly by: string;
  readonly commandType: string;
}

export type SessionUse = Pick<WriteSession, 'owner' | 'isShared'>;

const MAX_SESSIONS = 2048;
/** Retries follow within seconds, so recent writes suffice. */
const MAX_WRITES = 16_384;

export class WriteAuthors {
  readonly #sessions = new LruCache<string, SessionUse>(MAX_SESSIONS);
  readonly #writes = new LruCache<string, WriteAuthor>(MAX_WRITES);
  readonly #digests = new LruCache<string, string>(MAX_WRITES);

  opened(session: string, owner: string): void {
    this.#sessions.set(session, { owner });
  }

  /** Only the proposer knows a request's digest. Of two concurrent requests with one key, the first is applied. */
  proposed(id: RequestId, digest: string): void {
    if (!this.#digests.has(keyOf(id))) this.#digests.set(keyOf(id), digest);
  }

  applied(id: RequestId, author: WriteAuthor): void {
    this.#writes.set(keyOf(id), author);
    const use = this.#sessions.get(id.session);
    if (use !== undefined && use.owner !== author.by)
      this.#sessions.set(id.session, { ...use, isShared: true });
  }

  useOf(session: string): SessionUse {
    return this.#sessions.get(session) ?? {};
  }

  authorOf(id: RequestId): (WriteAuthor & { readonly digest: string | undefined }) | undefined {
    const author = this.#writes.get(keyOf(id));
    return author && { ...author, digest: this.#digests.get(keyOf(id)) };
  }
}

function keyOf({ session, sequence }: RequestId): string {
  return `${session}.${sequence}`;
}
