/** Asks the agent whose a token is, and whether a visitor without one may see anything. */

import { AUTHORIZE, readToken, type Token } from '../acl/acl.ts';
import { ApiError, type CallApi, parseJson, postJson } from '../api.ts';
import { record, records } from '../model.ts';

export interface Account extends Pick<Token, 'accessor' | 'description' | 'endsMs' | 'isLocal' | 'user'> {
  /** Identifies the person of a single sign-on in this browser. Unlike `user`, nobody else can take it. */
  readonly subject?: string | undefined;
}

const SELF = '/v1/acl/token/self';
const RECOVERY: Account = readToken({ Description: 'Agent recovery token' });

/**
 * @returns null if the token of `call` does not exist
 * @throws ApiError if that is unknown
 */
export async function accountOf(call: CallApi): Promise<Account | null> {
  const found =
    // A stale read works without a leader, but may miss a new token.
    (await unlessUnknown(call({ path: SELF, query: { stale: true } }))) ??
    (await unlessUnknown(call({ path: SELF })));
  if (found !== null) return readToken(record(parseJson(found)));
  // The servers do not know an agent's recovery token.
  return (await unlessUnknown(postJson(call, AUTHORIZE, []))) === null ? null : RECOVERY;
}

/** Asks the leader, because followers and agents' caches still accept a token just after its end. Never rejects. */
export async function hasEnded(call: CallApi, account: Account): Promise<boolean> {
  return account.accessor !== RECOVERY.accessor && call({ path: SELF }).then(() => false, isUnknownToken);
}

/** Like `hasEnded`, it asks the leader, and no response is no evidence. */
export function isValid(call: CallApi): Promise<boolean> {
  return call({ path: SELF }).then(
    ({ isFound }) => isFound,
    () => false,
  );
}

export function isUnknownToken(error: unknown): boolean {
  return error instanceof ApiError && error.status === 403 && error.message.includes('ACL not found');
}

function unlessUnknown<T>(request: Promise<T>): Promise<T | null> {
  return request.catch((error: unknown) => (isUnknownToken(error) ? null : Promise.reject(error)));
}

const SHOWN_RESOURCES = ['acl', 'key', 'node', 'operator', 'service', 'session'];

/** @param call makes requests without a token @throws ApiError */
export async function seesNothing(call: CallApi): Promise<boolean> {
  if (!(await call({ path: '/v1/catalog/datacenters' })).isPartial) return false;
  const wanted = SHOWN_RESOURCES.map((Resource) => ({ Resource, Access: 'read-any' }));
  try {
    return records(await postJson(call, AUTHORIZE, wanted)).every(({ Allow }) => Allow === false);
  } catch (error) {
    // Consul rejects `read-any`.
    if (error instanceof ApiError && error.status === 400) return listsNothing(call);
    throw error;
  }
}

async function listsNothing(call: CallApi): Promise<boolean> {
  const listings = await Promise.all([
    call({ path: '/v1/catalog/nodes' }),
    call({ path: '/v1/catalog/services' }),
    call({ path: '/v1/kv/', query: { keys: true, separator: '/' }, acceptedStatus: 403 }),
  ]);
  // A name is a JSON string.
  return listings.every(({ text }) => !/^\s*[[{].*"/s.test(text));
}
