/** The requests that an OIDC login makes to the provider's token and userinfo endpoints. */

import { fetchJson, sendRequest, successText } from '../../lib/http-client.ts';
import type { JwtClaims } from './claims.ts';
import type { OidcConfig } from './oidc-config.ts';
import type { Metadata } from './provider.ts';

/** A login makes up to three of these requests, and must end before a gateway gives up on the agent. */
const TIMEOUT_MS = 5000;

export interface Tokens {
  readonly idToken: string;
  readonly accessToken: string;
}

/** @throws Error unless the provider names the endpoint, with HTTPS if the issuer has it */
export function endpointOf(metadata: Metadata, name: string): URL {
  const url = URL.parse(String(metadata[name]));
  if (url === null) throw new Error(`oidc: the provider names no ${name}`);
  const isPlain = url.protocol === 'http:' && String(metadata.issuer).startsWith('http:');
  if (url.protocol !== 'https:' && !isPlain)
    throw new Error(`oidc: the provider's ${name} does not use HTTPS`);
  return url;
}

/** Redeems an authorization code (RFC 6749 §4.1.3). */
export async function exchangeCode(
  config: OidcConfig,
  metadata: Metadata,
  grant: Readonly<Record<string, string>>,
): Promise<Tokens> {
  const { OIDCClientID: client_id, OIDCClientSecret: client_secret } = config;
  const send = (headers: Readonly<Record<string, string>>, fields: Readonly<Record<string, string>> = {}) =>
    sendRequest(endpointOf(metadata, 'token_endpoint').href, {
      ...transportOf(config),
      method: 'POST',
      headers: {
        ...headers,
        accept: 'application/json',
        'content-type': 'application/x-www-form-urlencoded',
      },
      body: String(new URLSearchParams({ grant_type: 'authorization_code', ...grant, ...fields })),
    });
  const basic = btoa([client_id, client_secret].map(encodeURIComponent).join(':'));
  const first = await send({ authorization: `Basic ${basic}` });
  // Providers fix the authentication method per client and do not publish it. A refusal leaves the code unused.
  const isClientRefused = first.status === 401 || /_client$/.test(String(fieldsOf(first.text).error));
  const response = isClientRefused ? await send({}, { client_id, client_secret }) : first;
  const reasonOf = (body: string) => {
    const { error = 'no OAuth error in the response', error_description } = fieldsOf(body);
    const reason = error_description === undefined ? `${error}` : `${error}: ${error_description}`;
    // The reason goes to an anonymous caller and to the log.
    return [client_secret, encodeURIComponent(client_secret), basic].reduce(
      (text, secret) => text.replaceAll(secret, '<hidden>'),
      reason,
    );
  };
  const { access_token, id_token } = fieldsOf(successText(response, reasonOf));
  if (typeof id_token !== 'string') throw new Error('No id_token found in response.');
  return { idToken: id_token, accessToken: String(access_token) };
}

/** @returns undefined if the provider has no userinfo endpoint */
export async function fetchUserinfo(
  config: OidcConfig,
  metadata: Metadata,
  { accessToken }: Tokens,
): Promise<JwtClaims | undefined> {
  if (metadata.userinfo_endpoint === undefined) return undefined;
  const claims = await fetchJson(endpointOf(metadata, 'userinfo_endpoint').href, {
    ...transportOf(config),
    headers: { authorization: `Bearer ${accessToken}` },
  });
  return { ...(claims as JwtClaims) };
}

function transportOf({ OIDCDiscoveryCACert }: OidcConfig) {
  return { tls: { ca: OIDCDiscoveryCACert || undefined }, timeoutMs: TIMEOUT_MS };
}

function fieldsOf(body: string): Readonly<Record<string, unknown>> {
  try {
    return { ...JSON.parse(body) };
  } catch {
    // The caller reports the missing field.
    return {};
  }
}
