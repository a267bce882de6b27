/** The description of an HTTP API operation, and helpers to declare one. */

import type { Schema } from '../schema.ts';
import type { QueryParameter } from './parameters.ts';

export type HttpMethod = 'GET' | 'PUT' | 'POST' | 'DELETE';

/** A JSON body with a schema, or raw bytes of a media type. */
export type Content = Schema | { readonly bytes: string };

export interface Operation {
  readonly method: HttpMethod;
  /** The path template with `{…}` parameters. The last parameter may contain slashes. */
  readonly path: string;
  readonly summary: string;
  /** The response body. Undefined means 200 without a body. */
  readonly response: Content | undefined;
  readonly query: readonly QueryParameter[];
  readonly body?: Content;
  /** Descriptions of other statuses that occur in normal use. */
  readonly otherwise?: Readonly<Record<number, string>>;
}

/** Operations by name. The first word of a name is its group. */
export type Operations = Readonly<Record<string, Operation>>;

export const CONSISTENCY = ['dc', 'stale', 'consistent', 'max_stale'] as const;
/** The parameters that most reads take. */
export const READ = [...CONSISTENCY, 'index', 'wait'] as const;
/** The parameters of catalog and health reads. */
export const DISCOVERY = [...READ, 'filter', 'peer'] as const;
export const LISTING = [...DISCOVERY, 'near', 'node-meta'] as const;
export const INSTANCES = [...LISTING, 'cached', 'passing'] as const;

export const BYTES = { bytes: 'application/octet-stream' };
export const PLAIN_TEXT = { bytes: 'text/plain' };
export const MISSING = { 404: 'Not found.' };
export const ACLS_DISABLED = { 401: 'ACLs are disabled.' };

const operation =
  (method: HttpMethod) =>
  (
    path: string,
    summary: string,
    response?: Content,
    query: readonly QueryParameter[] = [],
    extra: Pick<Operation, 'body' | 'otherwise'> = {},
  ): Operation => ({ method, path, summary, response, query, ...extra });

export const get = operation('GET');
export const put = operation('PUT');
export const post = operation('POST');
export const remove = operation('DELETE');
