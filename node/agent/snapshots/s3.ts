/** A snapshot store in Amazon S3 or an S3-compatible service. */

import { openAsBlob } from 'node:fs';
import { isIP } from 'node:net';
import { AwsClient } from 'aws4fetch';
import type { Config } from '../../config/config.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';
import { ask, type Cloud, everyPage, xmlTexts } from '../cloud-join/ask.ts';
import { credentials, ownRegion } from '../cloud-join/aws.ts';
import { withWholeFile } from './folder.ts';

/** Long enough for a large archive on a slow link. */
const UPLOAD_MS = 30 * 60_000;

/** @param scratch directory for staging the archive, because the upload needs its length in advance */
export function s3Store(
  settings: Config['snapshotAgent']['awsStorage'],
  scratch: string,
  cloud: Cloud,
): SnapshotStore {
  const prefix = settings.s3KeyPrefix.replace(/^\/+|\/+$/g, '');
  const keyOf = (name: string) => (prefix === '' ? name : `${prefix}/${name}`);

  async function send(
    method: string,
    key: string,
    init: RequestInit = {},
    limitMs?: number,
  ): Promise<string> {
    const region =
      settings.s3Region ||
      cloud.env.AWS_REGION ||
      (settings.s3Endpoint === '' ? await ownRegion(cloud) : 'us-east-1');
    const given: Readonly<Record<string, string>> = {
      access_key_id: settings.accessKeyId,
      secret_access_key: settings.secretAccessKey,
    };
    const keys = await credentials((name) => given[name] ?? '', cloud);
    const client = new AwsClient({ ...keys, service: 's3', region });
    const url = `${bucketUrl(settings, region)}/${key}`;
    return ask(cloud, await client.sign(url, { ...init, method }), limitMs);
  }

  return {
    async names() {
      const query = { 'list-type': '2', prefix: keyOf('consul-') };
      const pages = await everyPage(
        (next) => {
          const from = next === '' ? {} : { 'continuation-token': next };
          return send('GET', `?${new URLSearchParams({ ...query, ...from })}`);
        },
        (page) => xmlTexts(page, 'NextContinuationToken')[0] ?? '',
      );
      return pages.flatMap((page) => xmlTexts(page, 'Key').map((key) => key.slice(key.lastIndexOf('/') + 1)));
    },
    save: (name, archive) =>
      withWholeFile(scratch, name, archive, async (path, sha256) => {
        const headers = {
          'content-type': 'application/gzip',
          // S3 verifies the received body against this digest.
          'x-amz-content-sha256': sha256,
          ...(settings.s3ServerSideEncryption && { 'x-amz-server-side-encryption': 'AES256' }),
        };
        await send('PUT', escaped(keyOf(name)), { body: await openAsBlob(path), headers }, UPLOAD_MS);
      }),
    remove: async (name) => void (await send('DELETE', escaped(keyOf(name)))),
  };
}

/** Uses virtual-hosted style, unless path style is forced or the endpoint is an IP address or localhost. */
function bucketUrl(settings: Config['snapshotAgent']['awsStorage'], region: string): string {
  const given = settings.s3Endpoint || `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
  const url = new URL(given.includes('://') ? given : `https://${given}`);
  const isNameless = isIP(url.hostname.replace(/^\[|\]$/g, '')) !== 0 || url.hostname === 'localhost';
  return settings.s3ForcePathStyle || isNameless
    ? `${url.origin}/${settings.s3Bucket}`
    : `${url.protocol}//${settings.s3Bucket}.${url.host}`;
}

const escaped = (key: string) => key.split('/').map(encodeURIComponent).join('/');
