/** GCE provider: discovers a project's instances by network tag or label. */

import { createSign } from 'node:crypto';
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseJsonFile } from '../../../shared/formats/json-file.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import {
  at,
  type Cloud,
  type FindAgents,
  fetchAllPages,
  fetchJson,
  fetchText,
  form,
  listAt,
  textAt,
} from './cloud-api.ts';

const SCOPE = 'https://www.googleapis.com/auth/compute.readonly';
const TOKEN_URL = 'https://oauth2.googleapis.com/token';

export const findOnGoogle: FindAgents = async (of, cloud) => {
  const credentials = credentialsFrom(of('credentials_file'), cloud.env);
  const project =
    of('project_name') ||
    textAt(credentials, 'project_id') ||
    (await fetchMetadata(cloud, 'project/project-id'));
  const authorization = `Bearer ${await tokenFor(credentials, cloud)}`;
  const zonePattern = new RegExp(`^(?:${of('zone_pattern') || '.*'})$`);
  // Without the parameter, one unreachable zone can fail the whole listing.
  const url = `https://compute.googleapis.com/compute/v1/projects/${project}/aggregated/instances?returnPartialSuccess=true`;
  const pages = await fetchAllPages(
    (next) =>
      fetchJson(cloud, `${url}&pageToken=${encodeURIComponent(next)}`, { headers: { authorization } }),
    (page) => textAt(page, 'nextPageToken'),
  );
  return pages
    .flatMap((page) => Object.entries(at(page, 'items') ?? {}))
    .filter(([zone]) => zonePattern.test(zone.replace('zones/', '')))
    .flatMap(([, inZone]) => listAt(inZone, 'instances'))
    .filter((instance) => !of('tag_value') || listAt(instance, 'tags', 'items').includes(of('tag_value')))
    .filter((instance) => !of('label_key') || at(instance, 'labels', of('label_key')) === of('label_value'))
    .map((instance) => textAt(listAt(instance, 'networkInterfaces')[0], 'networkIP'))
    .filter(Boolean);
};

/**
 * Reads the given file or the Application Default Credentials. Undefined selects the instance's service
 * account.
 */
function credentialsFrom(file: string, env: NodeJS.ProcessEnv): unknown {
  const named = file || env.GOOGLE_APPLICATION_CREDENTIALS;
  const defaultPath = join(
    env.HOME ?? homedir(),
    '.config',
    'gcloud',
    'application_default_credentials.json',
  );
  if (!named && !existsSync(defaultPath)) return undefined;
  return parseJsonFile(readTextFile(named || defaultPath), named || defaultPath);
}

async function tokenFor(credentials: unknown, cloud: Cloud): Promise<string> {
  if (credentials === undefined) {
    const response = await fetchMetadata(cloud, `instance/service-accounts/default/token?scopes=${SCOPE}`);
    return textAt(JSON.parse(response), 'access_token');
  }
  const of = (key: string) => textAt(credentials, key);
  const url = of('token_uri') || TOKEN_URL;
  switch (of('type')) {
    case 'service_account': {
      const assertion = assertionOf(of, url, Math.floor(cloud.clock.nowMs() / 1000));
      const grant_type = 'urn:ietf:params:oauth:grant-type:jwt-bearer';
      return textAt(await fetchJson(cloud, url, form({ grant_type, assertion })), 'access_token');
    }
    case 'authorized_user': {
      const [client_id, client_secret, refresh_token] = ['client_id', 'client_secret', 'refresh_token'].map(
        of,
      );
      const fields = { grant_type: 'refresh_token', client_id, client_secret, refresh_token };
      return textAt(await fetchJson(cloud, url, form(fields as Record<string, string>)), 'access_token');
    }
    default:
      throw new Error(`credentials of type "${of('type')}": want service_account or authorized_user`);
  }
}

/** The signed JWT that a service account exchanges for an access token (RFC 7523). */
function assertionOf(of: (key: string) => string, audience: string, nowSeconds: number): string {
  const claims = {
    iss: of('client_email'),
    scope: SCOPE,
    aud: audience,
    iat: nowSeconds,
    exp: nowSeconds + 3600,
  };
  const encoded = [{ alg: 'RS256', typ: 'JWT' }, claims].map((part) =>
    Buffer.from(JSON.stringify(part)).toString('base64url'),
  );
  const text = encoded.join('.');
  return `${text}.${createSign('RSA-SHA256').update(text).sign(of('private_key'), 'base64url')}`;
}

function fetchMetadata(cloud: Cloud, path: string): Promise<string> {
  const host = cloud.env.GCE_METADATA_HOST || 'metadata.google.internal';
  const headers = { 'metadata-flavor': 'Google' };
  return fetchText(cloud, `http://${host}/computeMetadata/v1/${path}`, { headers, isDirect: true });
}
