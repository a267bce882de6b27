/** Sends the HTTP requests of tests and benchmarks. */

export interface RequestOptions {
  /** Defaults to PUT with a body, and to GET without one. */
  readonly method?: string | undefined;
  /** Text and bytes are sent unchanged, and anything else as JSON. */
  readonly body?: unknown;
  /** '' makes the request anonymous. Without one, a test that called `useSecuredCluster` sends the management token. */
  readonly token?: string | undefined;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

/** Reads the whole response, whatever its status. */
export async function request(url: string | URL, options: RequestOptions = {}): Promise<Reply> {
  const { body, headers, signal = null, token } = options;
  const isRaw = typeof body === 'string' || body instanceof Uint8Array || body instanceof ArrayBuffer;
  const response = await fetch(url, {
    method: methodOf(options),
    headers: { ...(token !== undefined && { 'X-Consul-Token': token }), ...headers },
    body: isRaw ? (body as BodyInit) : (JSON.stringify(body) ?? null),
    signal,
  });
  return { status: response.status, headers: response.headers, text: await response.text() };
}

/** @throws Error unless the status is 200 */
export async function requestText(url: string | URL, options: RequestOptions = {}): Promise<string> {
  const { status, text } = await request(url, options);
  if (status !== 200) throw new Error(`${methodOf(options)} ${url}: ${status} ${text}`);
  return text;
}

/**
 * @returns null for an empty body
 * @throws Error unless the status is 200
 */
export async function requestJson<T>(url: string | URL, options: RequestOptions = {}): Promise<T> {
  return JSON.parse((await requestText(url, options)) || 'null') as T;
}

const methodOf = ({ body, method }: RequestOptions): string => method ?? (body === undefined ? 'GET' : 'PUT');
