/** The `oidc-provider` package on loopback, with a sign-in form that asks only for an account name. */

import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import Provider, { type ClientMetadata } from 'oidc-provider';

export const CLIENT = { OIDCClientID: 'proconsul', OIDCClientSecret: 'client secret/+%4f7c1e' };
export const ADA = 'Ada Lovelace (ada@example.com)';

const ACCOUNTS: Readonly<Record<string, object>> = {
  ada: { name: 'Ada Lovelace', email: 'ada@example.com', groups: ['operators', 'staff'] },
  namesake: { name: 'Ada Lovelace', email: 'ada@example.com', groups: ['staff'] },
  reader: {
    preferred_username: 'reader',
    email: 'ada@example.com',
    email_verified: false,
    groups: ['staff'],
  },
  guest: { name: 'Guest\n\u001b[31m', groups: [] },
};
/** Shared by all providers, so that only the issuer tells their tokens apart. */
const KEY = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' });
const FORM =
  '<!doctype html><title>Provider</title><form method="post"><input name="account"><button>Go</button></form>';

export interface TestProvider extends AsyncDisposable {
  readonly issuer: string;
  /** Changes the provider's responses, by path. */
  tamper: Record<string, (response: { status: number; body: Record<string, unknown> }) => void>;
  /** Every ID token that the provider has issued. */
  readonly idTokens: readonly string[];
}

export async function startProvider(
  redirect_uris: readonly string[],
  client: Partial<ClientMetadata> = {},
): Promise<TestProvider> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { OIDCClientID: client_id, OIDCClientSecret: client_secret } = CLIENT;
  const provider = new Provider(issuer, {
    clients: [{ client_id, client_secret, redirect_uris: [...redirect_uris], ...client }],
    jwks: { keys: [{ ...KEY, kid: 'k1' }] },
    cookies: { keys: ['test'] },
    claims: {
      profile: ['name', 'preferred_username'],
      email: ['email', 'email_verified'],
      groups: ['groups'],
    },
    features: { devInteractions: { enabled: false } },
    pkce: { required: () => true },
    ttl: {
      AccessToken: 3600,
      AuthorizationCode: 600,
      Grant: 3600,
      IdToken: 3600,
      Interaction: 3600,
      Session: 3600,
    },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...ACCOUNTS[sub] }) }),
  });
  const idTokens: string[] = [];
  const started: TestProvider = {
    issuer,
    tamper: {},
    idTokens,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await new Promise((closed) => server.close(closed));
    },
  };
  provider.use(async (context, next) => {
    await next();
    if (context.path === '/token' && context.status === 200) idTokens.push(context.body.id_token);
    started.tamper[context.path]?.(context);
  });
  const serve = provider.callback();
  server.on('request', (request, response) =>
    request.url?.startsWith('/interaction/')
      ? interact(provider, request, response)
      : serve(request, response),
  );
  return started;
}

async function interact(
  provider: Provider,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (request.method !== 'POST') return void response.setHeader('Content-Type', 'text/html').end(FORM);
  const accountId = new URLSearchParams(await text(request)).get('account') ?? '';
  if (accountId === '')
    return provider.interactionFinished(request, response, {
      error: 'access_denied',
      error_description: 'No account',
    });
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId, clientId: CLIENT.OIDCClientID });
  grant.addOIDCScope(String(params.scope));
  const consent = { grantId: await grant.save() };
  await provider.interactionFinished(request, response, { login: { accountId }, consent });
}

/** Signs in as a browser would. An empty account declines. @returns the URL that the provider redirects to */
export async function signIn(authUrl: string, account: string): Promise<URL> {
  const cookies: string[] = [];
  let url = new URL(authUrl);
  const { origin } = url;
  while (url.origin === origin) {
    const form = url.pathname.startsWith('/interaction/') && { method: 'POST', body: `account=${account}` };
    const response = await fetch(url, {
      ...form,
      redirect: 'manual',
      headers: { cookie: cookies.join('; ') },
    });
    cookies.unshift(...response.headers.getSetCookie().map((cookie) => cookie.replace(/;.*/, '')));
    const location = response.headers.get('location');
    if (location === null) throw new Error(`${url}: ${response.status} ${await response.text()}`);
    url = new URL(location, url);
  }
  return url;
}
