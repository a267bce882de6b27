/** `/v1/operator/keyring`: the gossip keys of all pools. */

import { badRequest } from '../../../shared/errors.ts';
import { parseBool } from '../../../shared/formats/parse-bool.ts';
import { KeyringEntry, KeyringRequest } from '../../../shared/model/agent.ts';
import { pickSchemaFields } from '../../../shared/model/schema.ts';
import type { KeyringArgs, KeyringResult } from '../../rpc/endpoints.ts';
import { sortedByKey } from '../agent-json.ts';
import { EMPTY_OK, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { decodeBytes } from './parts.ts';

const MAX_RELAY_FACTOR = 5;
const FAILURE = 'Request decode failed: ';

export const keyringHandlers = {
  operatorKeyringList: (request: HttpRequest) => keyring(request, 'list'),
  operatorKeyringInstall: (request: HttpRequest) => keyring(request, 'install'),
  operatorKeyringUse: (request: HttpRequest) => keyring(request, 'use'),
  operatorKeyringRemove: (request: HttpRequest) => keyring(request, 'remove'),
};

async function keyring(request: HttpRequest, operation: KeyringArgs['operation']): Promise<Reply> {
  const key = operation === 'list' ? '' : decodeBytes(await request.jsonBody(), KeyringRequest, FAILURE).Key;
  const relayFactor = relayFactorOf(request.query.text('relay-factor'));
  const isLocalOnly = localOnlyOf(request.query.text('local-only'));
  if (isLocalOnly && operation !== 'list')
    throw badRequest('Invalid use of local-only: local-only can only be set for list requests');
  const { agent } = request.context.dependencies;
  const responses = await agent.keyring({ operation, key, relayFactor }, isLocalOnly, request.token());
  return operation === 'list' ? jsonReply(responses.map(keyringJson), request.isPretty) : EMPTY_OK;
}

function relayFactorOf(given: string): number {
  if (given === '') return 0;
  if (!/^[+-]?\d+$/.test(given))
    throw badRequest(
      `Error parsing relay factor: strconv.Atoi: parsing ${JSON.stringify(given)}: invalid syntax`,
    );
  const factor = Number(given);
  if (factor < 0 || factor > MAX_RELAY_FACTOR)
    throw badRequest(`Invalid relay-factor: Relay factor must be in range: [0, ${MAX_RELAY_FACTOR}]`);
  return factor;
}

function localOnlyOf(given: string): boolean {
  if (given === '') return false;
  const isLocalOnly = parseBool(given);
  if (isLocalOnly === undefined)
    throw badRequest(
      `Error parsing local-only: strconv.ParseBool: parsing ${JSON.stringify(given)}: invalid syntax`,
    );
  return isLocalOnly;
}

function keyringJson(response: KeyringResult): KeyringEntry {
  return pickSchemaFields<KeyringEntry>(KeyringEntry, {
    ...response,
    Segment: '',
    Messages: sortedByKey(response.Messages),
    Keys: sortedByKey(response.Keys),
    PrimaryKeys: sortedByKey(response.PrimaryKeys),
  });
}
