/** `/v1/connect/intentions`: a per-source view of the `service-intentions` config entries. */

import { randomUuid } from '../../../shared/env.ts';
import { badRequest, notFound, refused } from '../../../shared/errors.ts';
import {
  INTENTIONS_KIND,
  Intention,
  IntentionDefinition,
  type IntentionSource,
} from '../../../shared/model/intention.ts';
import { filterInSteps } from '../../lib/filter/apply.ts';
import { runInTurns } from '../../lib/steps.ts';
import { configEntryList } from '../../rpc/endpoints.ts';
import {
  authorizeConnection,
  destinationOf,
  matching,
  type SourcesUpdate,
  sortedIntentions,
  updateSources,
} from '../../rpc/intentions.ts';
import { PLAIN_READ, serveValue } from '../read.ts';
import { booleanReply, EMPTY_OK, errorReply, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { callOptions, decodeBytes } from './parts.ts';

const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

export const intentionHandlers = {
  meshIntentions: list,
  meshCreateIntention: create,
  meshMatchIntentions: match,
  meshCheckIntention: check,
  meshIntention: byId,
  meshUpdateIntention: update,
  meshDeleteIntention: remove,
  meshExactIntention: exact,
  meshPutExactIntention: putExact,
  meshDeleteExactIntention: deleteExact,
};

function list(request: HttpRequest): Promise<Reply> {
  return serveAll(request, async (all, headers) => {
    const matching = await runInTurns(filterInSteps(Intention, request.query.text('filter'), all));
    return jsonReply(matching, request.isPretty, headers);
  });
}

function byId(request: HttpRequest): Promise<Reply> {
  const id = requireId(request.rest);
  return serveAll(request, (all, headers) =>
    intentionReply(
      request,
      all.find(({ ID }) => ID === id),
      headers,
    ),
  );
}

function exact(request: HttpRequest): Promise<Reply> {
  const { destination, source } = sourceAndDestination(request);
  return serveAll(request, (all, headers) =>
    intentionReply(
      request,
      all.find(({ DestinationName, SourceName }) => DestinationName === destination && SourceName === source),
      headers,
    ),
  );
}

function intentionReply(
  request: HttpRequest,
  intention: Intention | undefined,
  headers: readonly string[],
): Reply {
  return intention === undefined
    ? errorReply(notFound('Intention not found'), headers)
    : jsonReply(intention, request.isPretty, headers);
}

/** Lists matching intentions, highest precedence first. */
function match(request: HttpRequest): Promise<Reply> {
  const { query } = request;
  if (!query.has('by')) throw refused("required query parameter 'by' not set");
  const by = query.text('by');
  if (by !== 'source' && by !== 'destination')
    throw refused("'by' parameter must be one of 'source' or 'destination'");
  const names = query.all('name');
  if (names.length === 0) throw refused("required query parameter 'name' not set");
  return serveAll(request, (all, headers) => {
    const matches = names.map((name) => [name, matching(all, by, plainName(name))]);
    return jsonReply(Object.fromEntries(matches), request.isPretty, headers);
  });
}

function check(request: HttpRequest): Promise<Reply> {
  const { destination, source } = sourceAndDestination(request);
  return serveAll(request, (all) => {
    const { Authorized } = authorizeConnection(
      matching(all, 'destination', destination),
      source,
      request.context.config,
    );
    return jsonReply({ Allowed: Authorized }, request.isPretty);
  });
}

async function create(request: HttpRequest): Promise<Reply> {
  const given = await definition(request);
  if (given.ID !== undefined) throw refused('ID must be empty when creating a new intention');
  const { clock, random } = request.context.dependencies.env;
  const id = randomUuid(random);
  const now = new Date(clock.nowMs()).toISOString();
  await change(request, given.DestinationName, (sources) => {
    const other = sources.find(({ Name }) => Name === given.SourceName);
    if (other !== undefined)
      throw refused(
        `duplicate intention found: ${(other.Action ?? '').toUpperCase()} default/${other.Name} => default/${given.DestinationName} (ID: ${other.LegacyID ?? ''}, Precedence: ${other.Precedence})`,
      );
    return [...sources, { ...sourceFrom(given), LegacyID: id, LegacyCreateTime: now, LegacyUpdateTime: now }];
  });
  return jsonReply({ ID: id }, request.isPretty);
}

async function update(request: HttpRequest): Promise<Reply> {
  const id = requireId(request.rest);
  const given = await definition(request);
  const before = await destinationOf(request.context.dependencies.backend, callOptions(request), id);
  if (before === undefined) throw refused(`Cannot modify non-existent intention: '${id}'`);
  if (given.DestinationName !== before)
    throw refused('Cannot modify DestinationNS or DestinationName for an intention once it exists.');
  const LegacyUpdateTime = new Date(request.context.dependencies.env.clock.nowMs()).toISOString();
  await change(request, before, (sources) =>
    sources.map((source) =>
      source.LegacyID === id
        ? { ...sourceFrom(given), LegacyID: id, LegacyUpdateTime, ...createdAt(source) }
        : source,
    ),
  );
  return jsonReply({ ID: id }, request.isPretty);
}

async function remove(request: HttpRequest): Promise<Reply> {
  const id = requireId(request.rest);
  const destination = await destinationOf(request.context.dependencies.backend, callOptions(request), id);
  if (destination === undefined) throw refused(`Cannot delete non-existent intention: '${id}'`);
  await change(request, destination, (sources) => sources.filter(({ LegacyID }) => LegacyID !== id));
  return booleanReply(true, request.isPretty);
}

async function putExact(request: HttpRequest): Promise<Reply> {
  const { destination, source } = sourceAndDestination(request);
  const given = sourceFrom({ ...(await definition(request)), SourceName: source });
  await change(request, destination, (sources) => [...sources.filter(({ Name }) => Name !== source), given]);
  return booleanReply(true, request.isPretty);
}

async function deleteExact(request: HttpRequest): Promise<Reply> {
  const { destination, source } = sourceAndDestination(request);
  await change(request, destination, (sources) => sources.filter(({ Name }) => Name !== source));
  return EMPTY_OK;
}

/** Reads all intentions, highest precedence first, and passes them to `render`. */
function serveAll(
  request: HttpRequest,
  render: (all: Intention[], headers: readonly string[]) => Reply | Promise<Reply>,
): Promise<Reply> {
  const args = { kind: INTENTIONS_KIND, filter: '' };
  return serveValue(request, configEntryList, args, PLAIN_READ, (entries, headers) =>
    render(sortedIntentions(entries), headers),
  );
}

function change(request: HttpRequest, destination: string, next: SourcesUpdate): Promise<void> {
  return updateSources(request.context.dependencies.backend, callOptions(request), destination, next);
}

async function definition(request: HttpRequest) {
  const given = decodeBytes(await request.jsonBody(), IntentionDefinition, 'Failed to decode request body: ');
  return { ...given, DestinationName: plainName(given.DestinationName) };
}

function sourceFrom(
  given: Pick<Intention, 'Action' | 'Description' | 'Meta' | 'Permissions' | 'SourceName' | 'SourceType'>,
): IntentionSource {
  const { Action, Description, Meta, Permissions, SourceName, SourceType } = given;
  if (Permissions === undefined && Action !== 'allow' && Action !== 'deny')
    throw badRequest("Action must be set to 'allow' or 'deny'");
  return {
    Name: plainName(SourceName),
    ...(Action !== undefined && { Action }),
    ...(Permissions !== undefined && { Permissions }),
    Precedence: 0,
    Type: SourceType,
    ...(Description !== undefined && { Description }),
    ...(Meta !== undefined && { LegacyMeta: Meta }),
  };
}

function createdAt({ LegacyCreateTime }: IntentionSource): object {
  return LegacyCreateTime === undefined ? {} : { LegacyCreateTime };
}

/** `?source=` and `?destination=`. @throws ConsulError */
function sourceAndDestination({ query }: HttpRequest): {
  readonly source: string;
  readonly destination: string;
} {
  for (const end of ['source', 'destination'])
    if (!query.has(end)) throw refused(`required query parameter '${end}' not set`);
  return { source: plainName(query.text('source')), destination: plainName(query.text('destination')) };
}

/** Strips the `default/` namespace prefix. */
function plainName(name: string): string {
  return name.replace(/^default\//, '');
}

/** @throws ConsulError */
function requireId(id: string): string {
  if (!UUID.test(id)) throw badRequest('failed intention lookup: index error: UUID must be 36 characters');
  return id;
}
