/** The UI's calls through the client's transport, and user-facing explanations of its errors. */

import { exchange, type Query, RequestError } from '../../shared/client/transport.ts';
import { UNCOUNTED } from '../../shared/consumers/header.ts';
import type { Clock } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { knownLeaderOf } from '../../shared/http/known-leader.ts';
import { FINGERPRINT_HEADER } from '../../shared/http/permission-epoch.ts';

/** A response with status 200 or 404. Both describe the state of the requested resource. */
export interface ApiResponse {
  readonly isFound: boolean;
  readonly text: string;
  /** X-Consul-Index; undefined where the endpoint doesn't block. */
  readonly index: number | undefined;
  /** False only if the response reports that no leader is known. */
  readonly isLeaderKnown: boolean;
  /** Whether ACLs may have filtered the result. */
  readonly isPartial: boolean;
  /** A gateway sent a stored response, because it got none from an agent. */
  readonly isStale?: boolean;
  /** X-Consul-LastContact of a response that is stored or lacks a leader: how far it may be behind. */
  readonly ageMs?: number;
  /** A digest of the token's permissions, from `/v1/acl/token/self`. */
  readonly fingerprint?: string | undefined;
}

/** Stands for the empty 400 with which agents refuse a path. */
export const UNPRINTABLE =
  'The name has a control character, an invisible one or an unusual space, which agents accept in a URL only with disable_http_unprintable_char_filter.';

/** A failed API request. `message` is the server's error text, and never empty; `status` is 0 if there was no response. */
export class ApiError extends RequestError {
  override readonly name = 'ApiError';

  constructor(status: number, message: string) {
    super('', status, message);
    this.message =
      message ||
      (status === 400 ? UNPRINTABLE : `The request failed with status ${status}, and no reason was given.`);
  }
}

/** The cluster lacks the request's operation. */
export class AbsenceError extends ApiError {
  /** Why, as a clause. */
  readonly absence: string;

  constructor(absence: string, status = 404) {
    super(status, absence);
    this.absence = absence;
  }
}

export const NO_LEADER = 'No cluster leader';

export interface ApiRequest {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** Absolute and percent-encoded: `/v1/kv/a%20b`. */
  readonly path: string;
  readonly query?: Query;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer>;
  readonly signal?: AbortSignal;
  /** Polling interval for endpoints without blocking queries. Default: 10 s. */
  readonly everyMs?: number;
  /** Polls although the endpoint could block. */
  readonly isPolled?: true;
  /** The response describes the configuration, so a page is current even if its watch is not. */
  readonly isConfiguration?: true;
  /** The watch holds the page's main content, and takes a blocking query before those that started earlier. */
  readonly isMain?: true;
  /** The page's read of `/v1/status/leader`, which never waits for other reads. */
  readonly isProbe?: true;
  /** A read's behaviour without a leader. Default: `stale` for a watch, and `wait` for most other reads. */
  readonly withoutLeader?: 'fail' | 'stale' | 'wait';
  /** Request timeout. Default: 90 s. */
  readonly timeoutMs?: number;
  /** A larger response fails with status 413. */
  readonly maxBytes?: number;
  /** A status to accept as a result in addition to 200 and 404. */
  readonly acceptedStatus?: number;
}

/** @throws ApiError; DOMException `AbortError` when the signal fired */
export type CallApi = (request: ApiRequest) => Promise<ApiResponse>;

/** Detects dead connections. Must exceed the wait time of every blocking query. */
const DEFAULT_TIMEOUT_MS = 90_000;

/** @param prefix the path that precedes `/v1/` */
export function createApi(token: () => string, clock: Clock, prefix = ''): CallApi {
  return async ({
    method = 'GET',
    timeoutMs = DEFAULT_TIMEOUT_MS,
    acceptedStatus = 404,
    signal,
    maxBytes,
    ...input
  }) => {
    const secret = token() || undefined;
    const read = async (response: Response): Promise<ApiResponse> => {
      const { headers, status } = response;
      const isLeaderKnown = knownLeaderOf((name) => headers.get(name)) !== false;
      return {
        isFound: status !== 404,
        text: await textOf(response, maxBytes),
        index: indexOf(headers.get('X-Consul-Index')),
        isLeaderKnown,
        fingerprint: headers.get(FINGERPRINT_HEADER) ?? undefined,
        isPartial:
          headers.get('X-Consul-Results-Filtered-By-ACLs') === 'true' ||
          // The server omits the filtered-results header for anonymous requests.
          (secret === undefined && headers.get('X-Consul-Default-ACL-Policy') === 'deny'),
        ...(headers.get('X-Proconsul-Stale') === 'true' && { isStale: true }),
        ...(!isLeaderKnown && { ageMs: Number(headers.get('X-Consul-LastContact')) || 0 }),
      };
    };
    try {
      return await exchange(
        { fetch: fetchUncached, token: secret, clock, timeoutMs, datacenter: undefined },
        prefix,
        // Looking at a service does not make the browser its consumer.
        {
          ...input,
          headers: { ...input.headers, ...UNCOUNTED },
          method,
          accept: [404, acceptedStatus],
          options: { signal },
        },
        read,
      );
    } catch (error) {
      if (signal?.aborted === true) throw error;
      if (error instanceof RequestError) throw new ApiError(error.status, error.reason.trim());
      const cause: unknown = Object(error).cause ?? error;
      throw cause instanceof ApiError ? cause : new ApiError(0, messageOf(cause));
    }
  };
}

/** A browser hides a redirect's status, so a redirect is reported as a failed request. */
const fetchUncached: typeof fetch = (url, init) =>
  fetch(url, { ...init, cache: 'no-store', redirect: 'error' });

/** @throws ApiError 413 as soon as the body exceeds `maxBytes` */
async function textOf(response: Response, maxBytes = Number.POSITIVE_INFINITY): Promise<string> {
  const decoder = new TextDecoder();
  let text = '';
  let bytes = 0;
  for await (const chunk of response.body ?? []) {
    bytes += chunk.length;
    if (bytes > maxBytes) throw new ApiError(413, 'The response is too large.');
    text += decoder.decode(chunk, { stream: true });
  }
  return text + decoder.decode();
}

/** @throws ApiError if the body is not JSON, for example a proxy's error page */
export function parseJson({ text, isFound }: ApiResponse): unknown {
  if (!isFound) return undefined;
  try {
    return JSON.parse(text);
  } catch {
    throw new ApiError(502, 'The response is not JSON.');
  }
}

/** @throws ApiError, also for a 404, which means that the agent lacks the endpoint */
export async function postJson(call: CallApi, path: string, body: unknown): Promise<unknown> {
  const response = await call({ method: 'POST', path, body: new TextEncoder().encode(JSON.stringify(body)) });
  if (!response.isFound) throw new ApiError(404, `The agent does not support ${path}.`);
  return parseJson(response);
}

export interface Explanation {
  readonly title: string;
  readonly advice: string;
  /** A token with more permissions may help. */
  readonly isAboutToken: boolean;
  /** The connection or the cluster has failed, so all pages are affected. */
  readonly isOutage: boolean;
}

/** The errors of a gateway without agents, an agent without servers, and a server without the other datacenter. */
const UNREACHABLE =
  /could be reached|No known Consul servers|No path to datacenter|no server currently reachable/;

/** Turns an API error into a title and advice for the user. */
export function explain(error: ApiError): Explanation {
  const { status, message } = error;
  if (error instanceof AbsenceError) return plain('Not available', '');
  if (status === 0)
    return outage('No response', 'The agent cannot be reached from this browser. Is it running?');
  if (/ACL support disabled/i.test(message)) return plain('ACLs are disabled', 'All requests are allowed.');
  if (/ACL not found/i.test(message))
    return aboutToken('Token not found', 'It may have been deleted or mistyped.');
  if (status === 403 || status === 401)
    return aboutToken('Permission denied', 'Sign in with the required permission.');
  if (/no cluster leader/i.test(message))
    return outage('No cluster leader', 'The servers have not elected a leader.');
  if (status >= 500 && UNREACHABLE.test(message))
    return outage('The cluster cannot be reached', 'Check that its servers are running.');
  if (status === 429 || status === 503)
    return plain('The agent is busy', 'It is temporarily rejecting requests.');
  if (message === UNPRINTABLE) return plain('This name needs disable_http_unprintable_char_filter', '');
  if (status === 413) return plain('Too large', 'The agent does not accept values of this size.');
  return plain(`The agent returned an error (${status})`, '');
}

function plain(title: string, advice: string): Explanation {
  return { title, advice, isAboutToken: false, isOutage: false };
}

function outage(title: string, advice: string): Explanation {
  return { ...plain(title, advice), isOutage: true };
}

function aboutToken(title: string, advice: string): Explanation {
  return { ...plain(title, advice), isAboutToken: true };
}

function indexOf(header: string | null): number | undefined {
  const index = Number(header);
  return header !== null && Number.isSafeInteger(index) && index > 0 ? index : undefined;
}
