/** Stores auth methods and exchanges valid credentials for ACL tokens. Runs on the leader. */

import { hash } from 'node:crypto';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { type Env, randomUuid } from '../../../shared/env.ts';
import { badRequest, ConsulError, messageOf, permissionDenied, refused } from '../../../shared/errors.ts';
import { formatDurationNs, parseDurationNs } from '../../../shared/formats/durations.ts';
import { UNKNOWN_WRITE_SESSION } from '../../../shared/http/request-id.ts';
import type { Logger } from '../../../shared/log.ts';
import { type AclToken, AuthMethod, type AuthMethodRequest } from '../../../shared/model/acl.ts';
import { pickSchemaFields } from '../../../shared/model/schema.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import type { Tables } from '../../state/tables.ts';
import { expirationOf, tokenOf } from '../access/token-fields.ts';
import { loggedIn, setObjects } from '../commands/acl-commands.ts';
import { type Command, resultOf } from '../commands/commands.ts';
import { bindingsOf } from './bindings.ts';
import { jwtValidator } from './jwt.ts';
import { kubernetesValidator } from './kubernetes.ts';
import { type AuthUrlArgs, type CallbackArgs, OidcValidator, type Person } from './oidc.ts';
import type { Identity, Validator } from './validator.ts';

const TYPES = ['jwt', 'kubernetes', 'oidc'];
/** A person's token always expires, since nothing else notices that the provider has disabled the account. */
const DEFAULT_OIDC_TTL = '8h';
/** The validator cache is cleared when it reaches this size. */
const MAX_CACHED = 256;

export interface LoginsOptions {
  readonly env: Env;
  readonly log: Logger;
  readonly datacenter: string;
  readonly tables: () => Tables;
  readonly propose: (command: Command) => Promise<unknown>;
  readonly onIssued?: (token: AclToken) => void;
}

export interface LoginArgs {
  readonly method: string;
  readonly credential: string;
  readonly meta: Readonly<Record<string, string>>;
}

/** @throws ConsulError 500 for an unknown type or a bad configuration */
export function validatorOf(
  { Config, Name, Type }: Pick<AuthMethod, 'Config' | 'Name' | 'Type'>,
  env: Env,
): Validator {
  if (Type === 'jwt') return jwtValidator(Config, env.clock);
  if (Type === 'kubernetes') return kubernetesValidator(Config);
  if (Type === 'oidc') return new OidcValidator({ Config, Name }, env);
  throw unknownType();
}

const unknownType = () => refused(`Invalid Auth Method: Type should be one of: [${TYPES.join(' ')}]`);

const METHOD_NAME = /^[A-Za-z0-9_-]{1,128}$/;
const MIN_TTL_NS = 60e9;

/**
 * Validates a method and returns its stored form.
 *
 * @throws ConsulError 500 with Consul's messages and validation order
 */
export function storedMethod(
  given: AuthMethodRequest,
  {
    datacenter,
    primaryDatacenter,
    tables,
  }: Pick<LoginsOptions, 'datacenter' | 'tables'> & { readonly primaryDatacenter: string },
): Omit<AuthMethod, 'CreateIndex' | 'ModifyIndex'> {
  const { Config, Description, DisplayName, MaxTokenTTL: ttlNs, Name, TokenLocality } = given;
  const invalid = (reason: string) => refused(`Invalid Auth Method: ${reason}`);
  if (Name === '') throw invalid('no Name is set');
  if (!METHOD_NAME.test(Name))
    throw invalid("invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
  const existing = tables().authMethods.get(nameKey(Name));
  const Type = given.Type || (existing?.Type ?? '');
  if (existing !== undefined && Type !== existing.Type)
    throw refused('the Type field of an Auth Method is immutable');
  if (!TYPES.includes(Type)) throw unknownType();
  if (ttlNs !== 0 && ttlNs < MIN_TTL_NS)
    throw refused(
      `MaxTokenTTL ${formatDurationNs(ttlNs)} cannot be less than ${formatDurationNs(MIN_TTL_NS)}`,
    );
  if (!['', 'local', 'global'].includes(TokenLocality))
    throw invalid("TokenLocality should be one of 'local' or 'global'");
  if (TokenLocality === 'global' && datacenter !== primaryDatacenter)
    throw invalid("TokenLocality 'global' can only be used in the primary datacenter");
  return pickSchemaFields(AuthMethod, {
    ...(ttlNs !== 0 && { MaxTokenTTL: formatDurationNs(ttlNs) }),
    Name,
    Type,
    DisplayName,
    Description,
    TokenLocality,
    Config,
    CreateIndex: 0,
    ModifyIndex: 0,
  });
}

export class Logins {
  readonly #options: LoginsOptions;
  /** Validators by method name, with the method's ModifyIndex. They cache fetched keys. */
  readonly #validators = new LruCache<string, { readonly index: number; readonly validator: Validator }>(
    MAX_CACHED,
  );
  /**
   * Logins whose code is spent but whose idempotency key was refused. The gateway repeats such a request with a new
   * key, and the provider would refuse the code.
   */
  readonly #redeemed = new LruCache<string, Person>(MAX_CACHED);

  constructor(options: LoginsOptions) {
    this.#options = options;
  }

  /**
   * Stores a method after probing its identity provider.
   *
   * @throws ConsulError 500
   */
  async setMethod(
    method: Omit<AuthMethod, 'CreateIndex' | 'ModifyIndex'>,
    propose = this.#options.propose,
  ): Promise<AuthMethod> {
    const validator = validatorOf(method, this.#options.env);
    try {
      await validator.probe();
    } catch (error) {
      throw refused(`Invalid Auth Method: ${messageOf(error)}`);
    }
    return resultOf(await propose(setObjects('acl-auth-methods', method))) as AuthMethod;
  }

  /** @throws ConsulError 403 if the credential is valid but grants nothing, or 500 if it is invalid */
  async login(
    { credential, meta, method: name }: LoginArgs,
    propose = this.#options.propose,
  ): Promise<AclToken> {
    const method = this.#method(name);
    const identity = await this.#validatorOf(method)
      .identify(credential)
      .catch((error: unknown) => {
        throw refused(messageOf(error));
      });
    return this.#issue(method, identity, meta, propose);
  }

  /** Begins an OIDC login. @returns the provider's URL @throws ConsulError */
  async authUrl({ method, ...args }: AuthUrlArgs & { readonly method: string }): Promise<string> {
    return this.#oidcValidatorOf(this.#method(method)).authUrl(args);
  }

  /** Completes an OIDC login. @throws ConsulError 403 if no binding rule matches */
  async callback(
    args: CallbackArgs & { readonly method: string },
    propose = this.#options.propose,
  ): Promise<AclToken> {
    const method = this.#method(args.method);
    const validator = this.#oidcValidatorOf(method);
    const login = validator.pendingLogin(args);
    const key = hash('sha256', JSON.stringify([method.ModifyIndex, args.state, args.code]), 'base64');
    const redeemed = this.#redeemed.get(key);
    this.#redeemed.delete(key);
    const person = redeemed ?? (await validator.redeem(login, args.code));
    if (person.claims !== undefined)
      this.#options.log.debug('OIDC provider response', {
        method: method.Name,
        claims: JSON.stringify(person.claims),
      });
    try {
      return await this.#issue(method, person, login.meta, propose);
    } catch (error) {
      if (messageOf(error) === UNKNOWN_WRITE_SESSION) this.#redeemed.set(key, person);
      throw error;
    }
  }

  #method(name: string): AuthMethod {
    const method = this.#options.tables().authMethods.get(nameKey(name));
    if (method !== undefined) return method;
    throw new ConsulError(
      'permission-denied',
      403,
      `ACL not found: auth method ${JSON.stringify(name)} not found`,
    );
  }

  async #issue(
    method: AuthMethod,
    identity: Identity | Person,
    meta: LoginArgs['meta'],
    propose: LoginsOptions['propose'],
  ): Promise<AclToken> {
    const { datacenter, env, tables } = this.#options;
    const User = 'user' in identity ? identity.user : undefined;
    const bindings = bindingsOf(tables(), method.Name, this.#validatorOf(method), identity, datacenter);
    if (Object.values(bindings).every((list) => list.length === 0))
      throw permissionDenied(User && `no binding rule grants a permission to ${User}`);
    const about = Object.keys(meta).length === 0 ? '' : `: ${JSON.stringify(sorted(meta))}`;
    const content = {
      Description: `token created via ${User === undefined ? 'login' : 'OIDC login'}${about}`,
      ...bindings,
      Local: method.TokenLocality !== 'global',
    };
    const nowMs = env.clock.nowMs();
    const ExpirationTTL = parseDurationNs(
      method.MaxTokenTTL ?? (User === undefined ? '0' : DEFAULT_OIDC_TTL),
    );
    const ExpirationTime = expirationOf({ ExpirationTime: '', ExpirationTTL }, nowMs);
    const token = tokenOf(content, {
      AccessorID: randomUuid(env.random),
      SecretID: randomUuid(env.random),
      AuthMethod: method.Name,
      ...(User !== undefined && { User }),
      ...(ExpirationTime !== undefined && { ExpirationTime }),
      CreateTime: new Date(nowMs).toISOString(),
    });
    const subject = 'subject' in identity && { Subject: identity.subject };
    const issued = resultOf(await propose(loggedIn({ token, ...subject }))) as AclToken;
    this.#options.onIssued?.(issued);
    return issued;
  }

  #oidcValidatorOf(method: AuthMethod): OidcValidator {
    const validator = this.#validatorOf(method);
    if (validator instanceof OidcValidator) return validator;
    throw badRequest(`auth method ${JSON.stringify(method.Name)} has the type "${method.Type}", not "oidc"`);
  }

  #validatorOf(method: AuthMethod): Validator {
    const key = nameKey(method.Name);
    const cached = this.#validators.get(key);
    if (cached?.index === method.ModifyIndex) return cached.validator;
    const validator = validatorOf(method, this.#options.env);
    this.#validators.set(key, { index: method.ModifyIndex, validator });
    return validator;
  }
}

function sorted(meta: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(Object.entries(meta).sort(([a], [b]) => (a < b ? -1 : 1)));
}
