/** Scheduled snapshots of a secured cluster in a real MinIO, whose CA is known only to the system trust store. */

import { copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AwsV4Signer } from 'aws4fetch';
import { Agent, request } from 'undici';
import { expect, onTestFinished, test, vi } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { startProcess } from '../../../launch/process.ts';
import { xmlTexts } from '../../../node/agent/cloud-join/cloud-api.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { createPki } from '../private-pki.ts';

const MINIO = join(import.meta.dirname, '../../../.cache/conda/minio-server/bin/minio');
const KEYS = { accessKeyId: 'backup', secretAccessKey: 'backup-secret' };
const RETENTION =
  '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>';

async function startMinio(folder: string) {
  const [port, consolePort] = await freePorts(2);
  const { ca_file, cert_file, key_file } = createPki(folder)('minio');
  const certs = join(folder, 'certs');
  mkdirSync(certs);
  copyFileSync(cert_file, join(certs, 'public.crt'));
  copyFileSync(key_file, join(certs, 'private.key'));
  const minio = startProcess({
    name: 'minio',
    program: MINIO,
    args: [
      'server',
      '--quiet',
      `--address=127.0.0.1:${port}`,
      `--console-address=127.0.0.1:${consolePort}`,
      `--certs-dir=${certs}`,
      join(folder, 'objects'),
    ],
    env: {
      HOME: folder,
      MINIO_ROOT_USER: KEYS.accessKeyId,
      MINIO_ROOT_PASSWORD: KEYS.secretAccessKey,
      MINIO_UPDATE: 'off',
      MINIO_BROWSER: 'off',
    },
  });
  onTestFinished(() => minio.stop('SIGKILL'));
  const url = `https://127.0.0.1:${port}`;
  const dispatcher = new Agent({ connect: { ca: readFileSync(ca_file), allowPartialTrustChain: true } });
  async function s3(method: string, path: string, body: string | null = null, headers = {}): Promise<Buffer> {
    const signed = await new AwsV4Signer({ ...KEYS, service: 's3', url: url + path, method, headers }).sign();
    const response = await request(signed.url, {
      method,
      headers: Object.fromEntries(signed.headers),
      body,
      dispatcher,
    });
    const content = Buffer.from(await response.body.bytes());
    if (response.statusCode !== 200) throw new Error(String(content));
    return content;
  }
  return { url, caFile: ca_file, s3 };
}

test('backs up to a bucket with Object Lock despite a failing destination, and restores from it', async () => {
  const cluster = new LocalCluster();
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await cluster.stop();
  });
  const { url, caFile, s3 } = await startMinio(cluster.folder);
  await cluster.init(CURRENT, 1);
  await eventually(() => s3('PUT', '/site.backups', null, { 'x-amz-bucket-object-lock-enabled': 'true' }));
  await s3('PUT', '/site.backups?object-lock', RETENTION);

  const credentials = join(cluster.folder, 'credentials');
  writeFileSync(
    credentials,
    `[default]\naws_access_key_id=${KEYS.accessKeyId}\naws_secret_access_key=${KEYS.secretAccessKey}\n`,
  );
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined);
  const env = {
    HOME: cluster.folder,
    SSL_CERT_FILE: caFile,
    AWS_SHARED_CREDENTIALS_FILE: credentials,
    AWS_EC2_METADATA_SERVICE_ENDPOINT: url,
    AWS_ENDPOINT_URL: url,
  };
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  const path = join(cluster.folder, 'local');
  const aws_storage = ['missing', 'site.backups'].map((s3_bucket) => ({
    s3_bucket,
    s3_endpoint: url,
    s3_key_prefix: 'dc 1/é',
  }));
  const server = await cluster.agent('server1', {
    snapshot_agent: {
      snapshot: { interval: '1s', retain: 2 },
      backup_destinations: { aws_storage, local_storage: [{ path }] },
    },
  });
  await server.run(CURRENT);
  await eventually(() => cluster.call(server, 'kv/order', 'saved'));

  const afterWrite = `dc 1/é/consul-${new Date().toISOString().replaceAll(':', '-')}`;
  const list = async () => xmlTexts(String(await s3('GET', '/site.backups?list-type=2')), 'Key');
  const file = join(cluster.folder, 'download.snap');
  const downloaded = await eventually(async () => {
    const key = (await list()).find((each) => each > afterWrite);
    if (key !== undefined) writeFileSync(file, await s3('GET', `/site.backups/${encodeURI(key)}`));
    return key;
  });
  await eventuallyHolds(async () => expect(await list()).not.toContain(downloaded));
  expect(readdirSync(path)).toContainEqual(expect.stringMatching(/\.snap$/));
  expect(server.process.output()).toContain('NoSuchBucket');

  await cluster.call(server, 'kv/order', 'overwritten');
  expect(await cluster.cli(server, ['snapshot', 'restore', file])).toMatchObject({ code: 0 });
  expect(await cluster.call(server, 'kv/order?raw')).toBe('saved');
});
