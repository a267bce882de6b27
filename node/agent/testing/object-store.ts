/** A fake in-memory S3 server on loopback that verifies request signatures and body digests. */

import { createHash, createHmac } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

export interface ObjectStore {
  readonly url: string;
  /** By bucket and key. */
  readonly objects: Map<string, Buffer>;
  /** Error statuses to return for the next requests. */
  readonly failures: number[];
  close(): void;
}

/** Keys per page of a list response. */
const PAGE = 2;

export async function startObjectStore(secret: string): Promise<ObjectStore> {
  const objects = new Map<string, Buffer>();
  const failures: number[] = [];

  function respond(request: IncomingMessage, body: Buffer): [status: number, text: string] {
    const failure = failures.shift();
    if (failure !== undefined) return [failure, '<Code>SlowDown</Code>'];
    if (request.headers.authorization?.endsWith(`Signature=${signatureOf(request, secret)}`) !== true)
      return [403, '<Code>SignatureDoesNotMatch</Code>'];
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://store');
    const key = decodeURIComponent(pathname.slice(1));
    if (request.method === 'PUT') {
      if (request.headers['content-length'] === undefined) return [411, '<Code>MissingContentLength</Code>'];
      if (request.headers['x-amz-content-sha256'] !== sha256(body))
        return [400, '<Code>XAmzContentSHA256Mismatch</Code>'];
      // Required by buckets with Object Lock.
      if (request.headers['content-md5'] !== createHash('md5').update(body).digest('base64'))
        return [400, '<Code>InvalidRequest</Code>'];
      objects.set(key, body);
      return [200, ''];
    }
    if (request.method === 'DELETE') return [objects.delete(key) ? 204 : 404, ''];
    const wanted = `${key}${searchParams.get('prefix')}`;
    const delimiter = searchParams.get('delimiter');
    const found = [...objects.keys()]
      .filter((each) => each.startsWith(wanted) && !(delimiter && each.includes(delimiter, wanted.length)))
      .sort();
    const from = Number(searchParams.get('continuation-token')?.replace('&', '') ?? 0);
    const keys = found.slice(from, from + PAGE).map((each) => `<Key>${each.slice(key.length)}</Key>`);
    // SeaweedFS uses object keys as continuation tokens, so they may contain XML escapes.
    const next =
      from + PAGE < found.length ? `<NextContinuationToken>&amp;${from + PAGE}</NextContinuationToken>` : '';
    return [200, `<ListBucketResult>${keys.join('')}${next}</ListBucketResult>`];
  }

  const server = createServer(async (request, response) => {
    // Like S3, it stores nothing of an interrupted upload.
    const body = await buffer(request).catch(() => undefined);
    if (body === undefined) return;
    const [status, text] = respond(request, body);
    response.writeHead(status).end(text);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    objects,
    failures,
    close: () => void server.close(),
  };
}

/** Computes the AWS Signature Version 4 of a received request. */
function signatureOf({ headers, method, url = '' }: IncomingMessage, secret: string): string {
  const [, scope = '', signed = ''] =
    /Credential=[^/]+\/([^,]+), ?SignedHeaders=([^,]+)/.exec(headers.authorization ?? '') ?? [];
  const [path, query = ''] = url.split('?');
  const lines = signed.split(';').map((name) => `${name}:${String(headers[name]).trim()}\n`);
  const sorted = query.split('&').sort().join('&');
  const request = [method, path, sorted, lines.join(''), signed, headers['x-amz-content-sha256']].join('\n');
  const text = ['AWS4-HMAC-SHA256', headers['x-amz-date'], scope, sha256(request)].join('\n');
  const key = scope.split('/').reduce<string | Buffer>((with_, part) => hmac(with_, part), `AWS4${secret}`);
  return hmac(key, text).toString('hex');
}

const sha256 = (content: string | Buffer) => createHash('sha256').update(content).digest('hex');
const hmac = (key: string | Buffer, text: string) => createHmac('sha256', key).update(text).digest();
