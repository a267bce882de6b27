/** A snapshot store in Amazon S3 or an S3-compatible service. */

import { createHash } from 'node:crypto';
import { createReadStream, openAsBlob } from 'node:fs';
import { isIP } from 'node:net';
import type { Config } from '../../config/config.ts';
import type { OutboundRequest } from '../../lib/http-client.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';
import { awsClient, awsHost, ownRegion } from '../cloud-join/aws-client.ts';
import { type Cloud, fetchAllPages, xmlTexts } from '../cloud-join/cloud-api.ts';
import { withVerifiedArchive } from './folder.ts';

type S3Settings = Config['snapshotAgent']['awsStorage'];

/** Long enough for a large archive on a slow link. */
const UPLOAD_MS = 30 * 60_000;

/** @param scratch directory for staging the archive, because the upload needs its length in advance */
export function s3Store(settings: S3Settings, scratch: string, cloud: Cloud): SnapshotStore {
  const prefix = settings.s3KeyPrefix.replace(/^\/+|\/+$/g, '');
  const keyOf = (name: string) => (prefix === '' ? name : `${prefix}/${name}`);

  let bucket: Awaited<ReturnType<typeof openBucket>> | undefined;
  async function send(method: string, key: string, request: OutboundRequest = {}): Promise<string> {
    bucket ??= await openBucket(settings, cloud);
    return bucket.client(`${bucket.url}/${key}`, { ...request, method });
  }

  return {
    async names() {
      const query = { 'list-type': '2', prefix: keyOf('consul-'), delimiter: '/' };
      const pages = await fetchAllPages(
        (next) => {
          const from = next === '' ? {} : { 'continuation-token': next };
          return send('GET', `?${new URLSearchParams({ ...query, ...from })}`);
        },
        (page) => xmlTexts(page, 'NextContinuationToken')[0] ?? '',
      );
      return pages.flatMap((page) => xmlTexts(page, 'Key').map((key) => key.slice(key.lastIndexOf('/') + 1)));
    },
    save: (name, archive) =>
      withVerifiedArchive(scratch, name, archive, async (path) => {
        const headers = {
          'content-type': 'application/gzip',
          ...(await digestHeaders(path)),
          ...encryptionHeaders(settings),
        };
        await send('PUT', escaped(keyOf(name)), {
          body: await openAsBlob(path),
          headers,
          timeoutMs: UPLOAD_MS,
        });
      }),
    remove: async (name) => void (await send('DELETE', escaped(keyOf(name)))),
  };
}

async function openBucket(settings: S3Settings, cloud: Cloud) {
  const region =
    settings.s3Region ||
    cloud.env.AWS_REGION ||
    (settings.s3Endpoint === '' ? await ownRegion(cloud) : 'us-east-1');
  return { url: bucketUrl(settings, region), client: await awsClient('s3', region, settings, cloud) };
}

/** S3 verifies the body against both. Buckets with Object Lock refuse uploads without `Content-MD5`. */
async function digestHeaders(path: string): Promise<Record<string, string>> {
  const [sha256, md5] = [createHash('sha256'), createHash('md5')];
  for await (const chunk of createReadStream(path)) {
    sha256.update(chunk);
    md5.update(chunk);
  }
  return { 'x-amz-content-sha256': sha256.digest('hex'), 'content-md5': md5.digest('base64') };
}

function encryptionHeaders({
  s3EnableKms,
  s3KmsKey,
  s3ServerSideEncryption,
}: S3Settings): Record<string, string> {
  const header = 'x-amz-server-side-encryption';
  if (s3KmsKey !== '') return { [header]: 'aws:kms', [`${header}-aws-kms-key-id`]: s3KmsKey };
  if (s3EnableKms) return { [header]: 'aws:kms' };
  return s3ServerSideEncryption ? { [header]: 'AES256' } : {};
}

/** Uses virtual-hosted style where the bucket can be a subdomain of the endpoint, and path style otherwise. */
function bucketUrl(settings: S3Settings, region: string): string {
  const given = settings.s3Endpoint || awsHost('s3', region);
  const url = new URL(given.includes('://') ? given : `https://${given}`);
  const isNameless = isIP(url.hostname.replace(/^\[|\]$/g, '')) !== 0 || url.hostname === 'localhost';
  // A wildcard certificate covers only one label.
  const subdomain = url.protocol === 'https:' ? /^[a-z\d-]+$/ : /^[a-z\d.-]+$/;
  const path = url.pathname.replace(/\/+$/, '');
  return settings.s3ForcePathStyle || isNameless || !subdomain.test(settings.s3Bucket)
    ? `${url.origin}${path}/${settings.s3Bucket}`
    : `${url.protocol}//${settings.s3Bucket}.${url.host}${path}`;
}

const escaped = (key: string) => key.split('/').map(encodeURIComponent).join('/');
