/**
 * Serf's internal keyring queries: handles install, use, remove and list requests, and aggregates the
 * responses.
 */

import { type KeyResponse, keyRequest, keyResponse } from '../codec/serf-messages.ts';
import type { Keyring } from '../keyring.ts';
import type { KeyOperationResult } from '../types.ts';

export const KEY_QUERY = {
  install: '_serf_install-key',
  use: '_serf_use-key',
  remove: '_serf_remove-key',
  list: '_serf_list-keys',
} as const;

/** Leaves room for the message and framing within the 1024-byte response limit. */
const MAX_KEY_LIST_BYTES = 700;

const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');

/** Keeps a response within that limit, even at three bytes per character. */
const MAX_ERROR_LENGTH = 200;

/** A response, or an accepted change, which gets its response once the keyring is saved. */
export type KeyQueryResult = Uint8Array | 'accepted';

/** Returns undefined if `name` is not a keyring query. */
export function handleKeyQuery(
  name: string,
  payload: Uint8Array,
  keyring: Keyring,
): KeyQueryResult | undefined {
  switch (name) {
    case KEY_QUERY.list:
      return keyResponse.encode(listKeys(keyring));
    case KEY_QUERY.install:
      return modify(payload, keyring, (key) => keyring.install(key));
    case KEY_QUERY.use:
      return modify(payload, keyring, (key) => keyring.use(key));
    case KEY_QUERY.remove:
      return modify(payload, keyring, (key) => keyring.remove(key));
    default:
      return undefined;
  }
}

function modify(
  payload: Uint8Array,
  keyring: Keyring,
  change: (key: Uint8Array) => string | undefined,
): KeyQueryResult {
  const problem = keyring.isEmpty
    ? 'No keyring to modify (encryption not enabled)'
    : applied(payload, change);
  return problem === undefined ? 'accepted' : changeResponse(problem);
}

/** The response to an accepted change. @param error why the keyring could not be saved */
export function saveResponse(error: string | undefined): Uint8Array {
  if (error === undefined) return changeResponse(undefined);
  return changeResponse(`Failed to write keyring file: ${error.slice(0, MAX_ERROR_LENGTH)}`);
}

function changeResponse(problem: string | undefined): Uint8Array {
  return keyResponse.encode({
    isDone: problem === undefined,
    message: problem ?? '',
    keys: [],
    primaryKey: '',
  });
}

function applied(payload: Uint8Array, change: (key: Uint8Array) => string | undefined): string | undefined {
  const request = keyRequest.decode(payload);
  return request === undefined ? 'failed to decode key request' : change(request.key);
}

function listKeys(keyring: Keyring): KeyResponse {
  const { primary } = keyring;
  if (primary === undefined)
    return {
      isDone: false,
      message: 'Keyring is empty (encryption not enabled)',
      keys: [],
      primaryKey: '',
    };
  const all = keyring.keys.map(base64);
  const shown: string[] = [];
  let bytes = 0;
  for (const key of all) {
    bytes += key.length + 2;
    if (bytes > MAX_KEY_LIST_BYTES) break;
    shown.push(key);
  }
  const isComplete = shown.length === all.length;
  const message = isComplete
    ? ''
    : `truncated key list response, showing first ${shown.length} of ${all.length} keys`;
  return { isDone: true, message, keys: shown, primaryKey: base64(primary) };
}

/**
 * Aggregates the responses. A malformed one counts as a failure of its sender.
 *
 * @param expected the members that must respond; others may have joined meanwhile
 */
export function summarizeKeyResponses(
  responses: ReadonlyMap<string, Uint8Array>,
  expected: readonly string[],
): KeyOperationResult {
  const messages: Record<string, string> = {};
  const keys: Record<string, number> = {};
  const primaryKeys: Record<string, number> = {};
  let numErrors = 0;
  for (const [from, payload] of responses) {
    const decoded = keyResponse.decode(payload);
    if (decoded === undefined) {
      numErrors += 1;
      messages[from] = 'Invalid key query response';
      continue;
    }
    if (!decoded.isDone) numErrors += 1;
    if (decoded.message !== '') messages[from] = decoded.message;
    for (const key of decoded.keys) keys[key] = (keys[key] ?? 0) + 1;
    if (decoded.primaryKey !== '')
      primaryKeys[decoded.primaryKey] = (primaryKeys[decoded.primaryKey] ?? 0) + 1;
  }
  const numResponses = responses.size;
  const numNodes = new Set([...expected, ...responses.keys()]).size;
  const error =
    numErrors > 0
      ? `${numErrors}/${numNodes} nodes reported failure`
      : numResponses === numNodes
        ? undefined
        : `${numResponses}/${numNodes} nodes reported success`;
  return { numNodes, numResponses, numErrors, messages, keys, primaryKeys, error };
}
