/** The errors that tell an unavailable registry, an unavailable instance and an empty service apart. */

import { unsentByBinding } from '../http/binding-errors.ts';

/**
 * No address of the registry responded, or accepted another connection. Like a failed `fetch`, it is a `TypeError`
 * whose `cause` is the network error or the refusal. After a timeout its `name` is `TimeoutError`.
 *
 * @example
 * const limit = await client.kv.text('limit').catch((error) => {
 *   if (error instanceof RegistryUnavailableError) return '100';
 *   throw error;
 * });
 */
export class RegistryUnavailableError extends TypeError {
  static {
    shareIdentity(RegistryUnavailableError, 'RegistryUnavailableError');
  }
  readonly code = 'REGISTRY_UNAVAILABLE';
  /** The address that was tried last. */
  readonly address: string;

  constructor(address: string, failure: unknown) {
    super(`the registry at ${address} is unavailable: ${describe(failure)}`, { cause: causeOf(failure) });
    this.name = isTimeout(failure) ? 'TimeoutError' : 'RegistryUnavailableError';
    this.address = address;
  }
}

/**
 * The last attempt of a balanced request got no response. `name` and `cause` are as for
 * {@link RegistryUnavailableError}.
 *
 * @example
 * await client.fetch('http://orders.service.consul/').catch((error) => {
 *   if (error instanceof InstanceUnavailableError) console.error(error.service, error.url);
 * });
 */
export class InstanceUnavailableError extends TypeError {
  static {
    shareIdentity(InstanceUnavailableError, 'InstanceUnavailableError');
  }
  readonly code = 'INSTANCE_UNAVAILABLE';
  readonly service: string;
  /** The origin of the instance that was tried last. */
  readonly url: string;

  constructor(service: string, url: string, failure: unknown) {
    super(`the instance ${url} of service ${service} is unavailable: ${describe(failure)}`, {
      cause: causeOf(failure),
    });
    this.name = isTimeout(failure) ? 'TimeoutError' : 'InstanceUnavailableError';
    this.service = service;
    this.url = url;
  }
}

/**
 * The registry lists no healthy instance that matches the selection and that the token can read.
 *
 * @example
 * app.onError((error, c) => c.text(error.message, error instanceof NoHealthyInstanceError ? 503 : 500));
 */
export class NoHealthyInstanceError extends Error {
  static {
    shareIdentity(NoHealthyInstanceError, 'NoHealthyInstanceError');
  }
  readonly code = 'NO_HEALTHY_INSTANCE';
  readonly service: string;

  constructor(service: string) {
    super(`service ${service} has no healthy instance that the token can read`);
    this.name = 'NoHealthyInstanceError';
    this.service = service;
  }
}

/**
 * Makes `instanceof` recognize the errors of every copy of the library: `proconsul/client` and `proconsul-client`,
 * each as an ES module and as CommonJS.
 */
export function shareIdentity(errorClass: { readonly prototype: Error }, name: string): void {
  const brand = Symbol.for(`proconsul.${name}`);
  Object.defineProperty(errorClass.prototype, brand, { value: true });
  Object.defineProperty(errorClass, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      return this === errorClass
        ? brand in Object(value)
        : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}

export function isTimeout(error: unknown): boolean {
  return Object(error).name === 'TimeoutError';
}

/** Whether no connection was established. Always false on runtimes that do not expose the cause. */
export function isUnsent(error: unknown): boolean {
  const { code, syscall, message, cause, errors } = Object(error);
  if (Array.isArray(errors)) return errors.every(isUnsent);
  return (
    syscall === 'connect' ||
    syscall === 'getaddrinfo' ||
    code === 'UND_ERR_CONNECT_TIMEOUT' ||
    message === 'bad port' ||
    unsentByBinding(String(message)) !== undefined ||
    (cause !== undefined && isUnsent(cause))
  );
}

/** Unwraps `TypeError: fetch failed`, so that `cause.code` is where callers of `fetch` expect it. */
function causeOf(failure: unknown): unknown {
  return Object(failure).cause ?? failure;
}

function describe(failure: unknown): string {
  const { message = String(failure), cause } = Object(failure);
  const detail = Object(cause).message || Object(cause).code;
  return detail ? `${message} (${detail})` : message;
}
