/** An HTTP client for identity providers, with an optional custom CA. */

import http from 'node:http';
import https from 'node:https';
import { trustSystem } from '../../../shared/node/system-trust.ts';

export interface WebRequest {
  /** PEM. Defaults to the system trust store. */
  readonly ca?: string | undefined;
  readonly bearer?: string;
  /** If set, it is sent as JSON in a POST request. */
  readonly body?: unknown;
}

const TIMEOUT_MS = 10_000;
const MAX_BYTES = 1024 * 1024;

/** Resolves with the body of a 2xx response, and rejects otherwise. */
export function fetchText(url: string, { bearer, body, ca }: WebRequest = {}): Promise<string> {
  const target = new URL(url);
  const { request } = target.protocol === 'http:' ? http : https;
  if (request === https.request && ca === undefined) trustSystem();
  const json = body === undefined ? undefined : JSON.stringify(body);
  const headers = {
    Accept: 'application/json',
    ...(bearer !== undefined && { Authorization: `Bearer ${bearer}` }),
    ...(json !== undefined && {
      'Content-Type': 'application/json',
      'Content-Length': Buffer.byteLength(json),
    }),
  };
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const options = {
    method: json === undefined ? 'GET' : 'POST',
    headers,
    signal,
    ...(ca !== undefined && { ca }),
  };
  return new Promise((resolve, reject) => {
    const fail = (error: Error) =>
      reject(
        signal.aborted ? new Error(`${target.host} did not respond within ${TIMEOUT_MS / 1000} s`) : error,
      );
    const asked = request(target, options, (answer) => {
      const chunks: Buffer[] = [];
      let length = 0;
      answer.on('data', (chunk: Buffer) => {
        length += chunk.length;
        if (length > MAX_BYTES)
          asked.destroy(new Error(`${target.host} returned more than ${MAX_BYTES} bytes`));
        else chunks.push(chunk);
      });
      answer.on('error', fail);
      answer.on('end', () => {
        const text = Buffer.concat(chunks).toString();
        const status = answer.statusCode ?? 0;
        if (status >= 200 && status < 300) resolve(text);
        else reject(new Error(`${status} ${answer.statusMessage}: ${text.slice(0, 200)}`));
      });
    });
    asked.on('error', fail);
    asked.end(json);
  });
}
