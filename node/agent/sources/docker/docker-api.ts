/** A client of the Docker Engine API. It sends only GET requests. */

import type { IncomingMessage, RequestOptions } from 'node:http';
import { withTimeout } from '../../../../shared/client/resource.ts';
import type { Clock } from '../../../../shared/env.ts';
import { request } from '../../../lib/builtin-http.ts';
import { readJsonLines, readText } from '../../../lib/response-body.ts';
import { textAt } from '../../cloud-join/cloud-api.ts';

const TIMEOUT_MS = 10_000;
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;
const MAX_EVENT_BYTES = 4 * 1024 * 1024;

export interface DockerApi {
  /** The IDs of the running and paused containers. */
  list(): Promise<string[]>;
  /** @returns undefined if the container no longer exists */
  inspect(id: string): Promise<unknown>;
  /** Resolves once subscribed. The daemon first replays the events since `sinceMs` that it still has. */
  events(sinceMs: number): Promise<AsyncIterable<unknown>>;
}

/**
 * Uses the API version that the daemon reports, because no single version is accepted by both old and new daemons.
 *
 * @param host `unix://PATH` or `tcp://HOST:PORT`
 * @param signal ends all requests
 */
export async function connectDocker(host: string, clock: Clock, signal: AbortSignal): Promise<DockerApi> {
  const open = (path: string, signal: AbortSignal) =>
    new Promise<IncomingMessage>((resolve, reject) => {
      request({ ...endpointOf(host), path, signal, agent: false }, resolve)
        .on('error', reject)
        .end();
    });
  const textOf = async (path: string, response: IncomingMessage) => {
    const text = await readText(response, MAX_RESPONSE_BYTES, 'Docker');
    if (response.statusCode === 200) return text;
    throw new Error(`GET ${path}: ${response.statusCode} ${text.trim().slice(0, 500)}`);
  };
  const get = (path: string) =>
    withTimeout(clock, TIMEOUT_MS, signal, async (signal) => {
      const response = await open(path, signal);
      // A proxy's 404 does not show that the container is gone.
      const text = await textOf(path, response).catch((error: unknown) =>
        response.statusCode === 404 && /no such container/i.test(String(error))
          ? undefined
          : Promise.reject(error),
      );
      return { text, version: response.headers['api-version'] };
    });
  const { version } = await get('/_ping');
  if (!/^\d+\.\d+$/.test(String(version))) throw new Error(`${host} reports no Docker API version`);
  const getJson = async (path: string): Promise<unknown> => {
    const { text } = await get(`/v${version}${path}`);
    return text === undefined ? undefined : JSON.parse(text);
  };
  return {
    async list() {
      const containers = await getJson('/containers/json');
      if (!Array.isArray(containers)) throw new Error(`${host} did not return a list of containers`);
      return containers.map((container) => textAt(container, 'Id'));
    },
    inspect: (id) => getJson(`/containers/${encodeURIComponent(id)}/json`),
    async events(sinceMs) {
      const filters = JSON.stringify({ type: ['container', 'network'] });
      const query = new URLSearchParams({ since: (sinceMs / 1000).toFixed(3), filters });
      const response = await open(`/v${version}/events?${query}`, signal);
      if (response.statusCode !== 200) await textOf('/events', response);
      return readJsonLines(response, MAX_EVENT_BYTES);
    },
  };
}

function endpointOf(host: string): RequestOptions {
  if (host.startsWith('unix://')) return { socketPath: host.slice('unix://'.length) };
  const { hostname, port } = new URL(host);
  return { host: hostname.replace(/^\[|\]$/g, ''), port };
}
