/** `/v1/session`: sessions, which hold locks. */

import type { SessionRequest } from '../model/requests.ts';
import type { Session } from '../model/session.ts';
import { type Calls, pathSegment } from './calls.ts';
import { type ReadOptions, RequestError, type WriteOptions } from './transport.ts';

/**
 * Sessions, which hold locks on keys.
 *
 * @example
 * const id = await client.session.create({ TTL: '30s' });
 * const isHeld = await client.kv.put('locks/report', '', { acquire: id });
 */
export interface SessionClient {
  /** @returns the session ID */
  create(request?: SessionRequest, options?: WriteOptions): Promise<string>;
  /** Destroys the session and releases its locks. */
  destroy(id: string, options?: WriteOptions): Promise<void>;
  /** Resets the session's TTL. Returns undefined if the session no longer exists. */
  renew(id: string, options?: WriteOptions): Promise<Session | undefined>;
  /** Returns undefined if the session does not exist. */
  info(id: string, options?: ReadOptions): Promise<Session | undefined>;
  list(options?: ReadOptions): Promise<Session[]>;
  ofNode(node: string, options?: ReadOptions): Promise<Session[]>;
}

export function createSessionClient({ read, write }: Calls): SessionClient {
  return {
    create: async (request = {}, options) =>
      (await write<{ ID: string }>('PUT', '/v1/session/create', {}, request, options)).ID,
    destroy: async (id, options) => {
      await write('PUT', `/v1/session/destroy/${pathSegment(id)}`, {}, undefined, options);
    },
    renew: async (id, options) => {
      try {
        const path = `/v1/session/renew/${pathSegment(id)}`;
        return (await write<Session[]>('PUT', path, {}, undefined, options))[0];
      } catch (error) {
        if (error instanceof RequestError && error.status === 404) return undefined;
        throw error;
      }
    },
    info: async (id, options) =>
      (await read<Session[]>(`/v1/session/info/${pathSegment(id)}`, {}, options)).value[0],
    list: async (options) => (await read<Session[]>('/v1/session/list', {}, options)).value,
    ofNode: async (node, options) =>
      (await read<Session[]>(`/v1/session/node/${pathSegment(node)}`, {}, options)).value,
  };
}
