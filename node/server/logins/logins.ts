/** Stores auth methods and exchanges valid credentials for ACL tokens. Runs on the leader. */

import { formatDurationNs, parseDurationNs } from '../../../shared/durations.ts';
import { type Env, randomUuid } from '../../../shared/env.ts';
import { ConsulError, messageOf, permissionDenied, refused } from '../../../shared/errors.ts';
import { LruCache } from '../../../shared/lru-cache.ts';
import { type AclToken, AuthMethod, type AuthMethodRequest } from '../../../shared/model/acl.ts';
import { pickSchemaFields } from '../../../shared/model/schema.ts';
import { nameKey } from '../../state/byte-text.ts';
import type { Tables } from '../../state/tables.ts';
import { expirationOf, tokenOf } from '../endpoints/acl-token.ts';
import { loggedIn, setObjects } from '../writes/acl-commands.ts';
import { type Command, resultOf } from '../writes/commands.ts';
import { bindingsOf } from './bindings.ts';
import { jwtValidator } from './jwt.ts';
import { kubernetesValidator } from './kubernetes.ts';
import type { Validator } from './validator.ts';

const TYPES = ['jwt', 'kubernetes'];
/** The validator cache is cleared when it reaches this size. */
const MAX_CACHED = 256;

export interface LoginsOptions {
  readonly env: Env;
  readonly datacenter: string;
  readonly tables: () => Tables;
  readonly propose: (command: Command) => Promise<unknown>;
}

export interface LoginArgs {
  readonly method: string;
  readonly credential: string;
  readonly meta: Readonly<Record<string, string>>;
}

/** @throws ConsulError 500 for an unknown type or a bad configuration */
export function validatorOf({ Config, Type }: Pick<AuthMethod, 'Config' | 'Type'>, env: Env): Validator {
  if (Type === 'jwt') return jwtValidator(Config, env.clock);
  if (Type === 'kubernetes') return kubernetesValidator(Config);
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
  readonly #o: LoginsOptions;
  /** Validators by method name, with the method's ModifyIndex. They cache fetched keys. */
  readonly #validators = new LruCache<string, { readonly index: number; readonly validator: Validator }>(
    MAX_CACHED,
  );

  constructor(options: LoginsOptions) {
    this.#o = options;
  }

  /**
   * Stores a method after probing its identity provider.
   *
   * @throws ConsulError 500
   */
  async setMethod(
    method: Omit<AuthMethod, 'CreateIndex' | 'ModifyIndex'>,
    propose = this.#o.propose,
  ): Promise<AuthMethod> {
    const validator = validatorOf(method, this.#o.env);
    try {
      await validator.probe();
    } catch (error) {
      throw refused(`Invalid Auth Method: ${messageOf(error)}`);
    }
    return resultOf(await propose(setObjects('acl-auth-methods', method))) as AuthMethod;
  }

  /** @throws ConsulError 403 if the credential is valid but grants nothing, or 500 if it is invalid */
  async login({ credential, meta, method: name }: LoginArgs, propose = this.#o.propose): Promise<AclToken> {
    const { datacenter, env, tables } = this.#o;
    const method = tables().authMethods.get(nameKey(name));
    if (method === undefined)
      throw new ConsulError(
        'permission-denied',
        403,
        `ACL not found: auth method ${JSON.stringify(name)} not found`,
      );
    const validator = this.#validatorOf(method);
    const identity = await validator.identify(credential).catch((error: unknown) => {
      throw refused(messageOf(error));
    });
    const bindings = bindingsOf(tables(), method.Name, validator, identity, datacenter);
    if (Object.values(bindings).every((list) => list.length === 0)) throw permissionDenied();
    const about = Object.keys(meta).length === 0 ? '' : `: ${JSON.stringify(sorted(meta))}`;
    const content = {
      Description: `token created via login${about}`,
      ...bindings,
      Local: method.TokenLocality !== 'global',
    };
    const nowMs = env.clock.nowMs();
    const ExpirationTTL = method.MaxTokenTTL === undefined ? 0 : parseDurationNs(method.MaxTokenTTL);
    const ExpirationTime = expirationOf({ ExpirationTime: '', ExpirationTTL }, nowMs);
    const token = tokenOf(content, {
      AccessorID: randomUuid(env.random),
      SecretID: randomUuid(env.random),
      AuthMethod: method.Name,
      ...(ExpirationTime !== undefined && { ExpirationTime }),
      CreateTime: new Date(nowMs).toISOString(),
    });
    return resultOf(await propose(loggedIn({ token }))) as AclToken;
  }

  #validatorOf(method: AuthMethod): Validator {
    const key = nameKey(method.Name);
    const cached = this.#validators.get(key);
    if (cached?.index === method.ModifyIndex) return cached.validator;
    const validator = validatorOf(method, this.#o.env);
    this.#validators.set(key, { index: method.ModifyIndex, validator });
    return validator;
  }
}

function sorted(meta: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(Object.entries(meta).sort(([a], [b]) => (a < b ? -1 : 1)));
}
