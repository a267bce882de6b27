/** The `oidc` auth method: the authorization code flow of OpenID Connect, with PKCE and a nonce. */

import { hash } from 'node:crypto';
import type { Env } from '../../../shared/env.ts';
import { badRequest, ConsulError, messageOf, refused } from '../../../shared/errors.ts';
import type { AuthMethod } from '../../../shared/model/acl.ts';
import { claimAt, claimsProblem, type JwtClaims, requireMappedClaims } from './claims.ts';
import { claimBindings, identityOf, probeSetting } from './jwt.ts';
import { endpointOf, exchangeCode, fetchUserinfo, type Tokens } from './oidc-client.ts';
import { isAllowedRedirect, type OidcConfig, readOidcConfig } from './oidc-config.ts';
import { type LoginSecrets, openState, type PendingLogin, type StateKey, sealState } from './oidc-state.ts';
import { type Metadata, Provider } from './provider.ts';
import type { Identity, Validator } from './validator.ts';

const STATE_TTL_MS = 600_000;
/** The state travels in URLs, whose length providers limit. */
const MAX_META_BYTES = 512;
/** Bounds the connections that anonymous callers can hold open to a slow provider. */
const MAX_EXCHANGES = 64;
const MAX_NAME_LENGTH = 64;
const MAX_ACCOUNT_LENGTH = 128;

export interface AuthUrlArgs {
  readonly redirectUri: string;
  readonly clientNonce: string;
  readonly meta: Readonly<Record<string, string>>;
}

export interface CallbackArgs extends Omit<AuthUrlArgs, 'redirectUri'> {
  readonly state: string;
  readonly code: string;
}

/** The person who signed in. */
export interface Person extends Identity {
  readonly user: string;
  /** Unlike `user`, it is unique and stable (OpenID Connect Core 1.0, §5.7). */
  readonly subject: string;
  /** Set if the method asks for verbose logging. */
  readonly claims?: JwtClaims;
}

export class OidcValidator implements Validator {
  readonly selectable: Validator['selectable'];
  readonly variables: Validator['variables'];
  readonly #config: OidcConfig;
  readonly #stateKey: StateKey;
  readonly #provider: Provider;
  readonly #env: Env;
  #exchanges = 0;

  /** @throws ConsulError 500 if the configuration is invalid */
  constructor({ Config, Name }: Pick<AuthMethod, 'Config' | 'Name'>, env: Env) {
    this.#config = readOidcConfig(Config);
    this.#stateKey = { method: Name.toLowerCase(), clientSecret: this.#config.OIDCClientSecret };
    this.#provider = new Provider(this.#config, env.clock);
    this.#env = env;
    ({ selectable: this.selectable, variables: this.variables } = claimBindings(this.#config));
  }

  async probe(): Promise<void> {
    const { id_token_signing_alg_values_supported: offered } = await this.#metadata();
    const allowed = this.#provider.algorithms;
    if (Array.isArray(offered) && offered.length > 0 && !allowed.some((name) => offered.includes(name)))
      throw new Error(
        `the provider signs ID tokens with ${offered.join(', ').slice(0, 200)}, but JWTSupportedAlgs allows ${allowed.join(', ')}: select a matching RSA or ECDSA signing key at the provider`,
      );
  }

  async identify(): Promise<never> {
    throw new Error('an auth method of type "oidc" takes no bearer token: use "proconsul login -type=oidc"');
  }

  /** The provider's URL at which the person signs in. @throws ConsulError 400, or 500 if discovery fails */
  async authUrl({ clientNonce, meta, redirectUri }: AuthUrlArgs): Promise<string> {
    const { OIDCACRValues, OIDCClientID, OIDCClientUsePKCE, OIDCScopes } = this.#config;
    if (redirectUri === '') throw badRequest('missing redirect_uri');
    if (!isAllowedRedirect(this.#config, redirectUri))
      throw badRequest(
        `unauthorized redirect_uri: ${redirectUri.slice(0, 500)} is not in AllowedRedirectURIs`,
      );
    checkMeta(meta);
    const url = endpointOf(await this.#metadata(), 'authorization_endpoint');
    const expiresMs = this.#env.clock.nowMs() + STATE_TTL_MS;
    const login = { redirectUri, clientNonceHash: sha256(clientNonce), meta, expiresMs };
    const { codeVerifier, nonce, state } = sealState(login, this.#stateKey, this.#env.random);
    const query = {
      client_id: OIDCClientID,
      redirect_uri: redirectUri,
      response_type: 'code',
      scope: [...new Set(['openid', ...OIDCScopes])].join(' '),
      nonce,
      state,
      ...(OIDCClientUsePKCE !== false && {
        code_challenge: sha256(codeVerifier),
        code_challenge_method: 'S256',
      }),
      ...(OIDCACRValues.length > 0 && { acr_values: OIDCACRValues.join(' ') }),
    };
    for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value);
    return url.href;
  }

  /** The login that a callback continues. @throws ConsulError 400 or 500 */
  pendingLogin({ clientNonce, code, meta, state }: CallbackArgs): LoginSecrets & PendingLogin {
    if (code === '') throw loginFailed('OAuth code parameter not provided');
    const login = openState(state, this.#stateKey);
    if (login === undefined || login.expiresMs <= this.#env.clock.nowMs())
      throw loginFailed('Expired or missing OAuth state.');
    if (login.clientNonceHash !== sha256(clientNonce))
      throw loginFailed('ClientNonce differs from the one that began the login');
    const merged = { ...login.meta, ...meta };
    checkMeta(merged);
    return { ...login, meta: merged };
  }

  /** Spends the code. @throws ConsulError 500, or 429 while too many exchanges are in progress */
  async redeem(login: LoginSecrets & PendingLogin, code: string): Promise<Person> {
    if (this.#exchanges >= MAX_EXCHANGES)
      throw new ConsulError('rate-limited', 429, 'too many logins are waiting for the identity provider');
    this.#exchanges++;
    try {
      const metadata = await this.#metadata();
      const tokens = await exchangeCode(this.#config, metadata, {
        code,
        redirect_uri: login.redirectUri,
        ...(this.#config.OIDCClientUsePKCE !== false && { code_verifier: login.codeVerifier }),
      }).catch((error: unknown) => {
        throw loginFailed(`Error exchanging oidc code: ${messageOf(error)}`);
      });
      return await this.#personOf(metadata, tokens, login.nonce).catch((error: unknown) => {
        throw refused(`Token verification failed: ${messageOf(error)}`);
      });
    } finally {
      this.#exchanges--;
    }
  }

  async #metadata(): Promise<Metadata> {
    return probeSetting('OIDCDiscoveryURL', async () => {
      const metadata = await this.#provider.metadata();
      for (const name of ['authorization_endpoint', 'token_endpoint']) endpointOf(metadata, name);
      return metadata;
    }).catch((error: unknown) => {
      throw refused(messageOf(error));
    });
  }

  async #personOf(metadata: Metadata, tokens: Tokens, expectedNonce: string): Promise<Person> {
    const config = this.#config;
    const { nonce, ...signed } = await this.#provider.verified(tokens.idToken);
    const problem = idTokenProblem(signed, config) ?? claimsProblem(signed, config, this.#env.clock.nowMs());
    if (problem !== undefined) throw new Error(problem);
    if (nonce !== expectedNonce) throw new Error('Invalid ID token nonce.');
    const userinfo = await fetchUserinfo(config, metadata, tokens).catch((error: unknown) => {
      // Without a mapped claim, a rule such as `"guests" not in list.groups` would match.
      const sources = Object.keys({ ...config.ClaimMappings, ...config.ListClaimMappings });
      const missing = sources.find((source) => claimAt(signed, source) === undefined);
      if (missing === undefined) return undefined;
      throw new Error(`the ID token lacks the claim "${missing}" and userinfo failed: ${messageOf(error)}`);
    });
    if (userinfo !== undefined && userinfo.sub !== signed.sub)
      throw new Error('userinfo describes another subject than the ID token');
    requireMappedClaims(config, signed, userinfo ?? {});
    const claims = { ...signed, ...userinfo };
    return {
      ...identityOf(claims, config),
      user: userOf(claims),
      subject: sha256(JSON.stringify([signed.iss, signed.sub])),
      ...(config.VerboseOIDCLogging && { claims }),
    };
  }
}

/** The checks that OpenID Connect Core 1.0, §2 and §3.1.3.7, requires beyond a valid JWT. */
function idTokenProblem({ aud, azp, exp, sub }: JwtClaims, { OIDCClientID }: OidcConfig): string | undefined {
  if (![aud].flat().includes(OIDCClientID) || (azp ?? OIDCClientID) !== OIDCClientID)
    return `the ID token was not issued to the client ${JSON.stringify(OIDCClientID)}`;
  if (typeof sub !== 'string' || sub === '') return 'the ID token has no subject';
  return exp ? undefined : 'the ID token has no expiration time';
}

/** `Ada Lovelace (ada@example.com)`. People can choose any name, so the account always ends the text. */
function userOf({ email, email_verified, name, preferred_username, sub }: JwtClaims): string {
  const printable = (claim: unknown, length: number) =>
    typeof claim === 'string'
      ? claim
          .replace(/[\p{Cc}\p{Bidi_Control}\s]+/gu, ' ')
          .trim()
          .slice(0, length)
          .toWellFormed()
      : '';
  const accounts = [String(email_verified) === 'false' ? '' : email, preferred_username, sub];
  const account = accounts.map((claim) => printable(claim, MAX_ACCOUNT_LENGTH)).find(Boolean) ?? '';
  const shown = printable(name, MAX_NAME_LENGTH);
  return shown === '' || shown === account ? account : `${shown} (${account})`;
}

function checkMeta(meta: Readonly<Record<string, string>>): void {
  if (Buffer.byteLength(JSON.stringify(meta)) > MAX_META_BYTES)
    throw badRequest(`Meta must not exceed ${MAX_META_BYTES} bytes as JSON`);
}

function loginFailed(reason: string): ConsulError {
  return refused(`Provider login failed: ${reason}`);
}

function sha256(text: string): string {
  return hash('sha256', text, 'base64url');
}
