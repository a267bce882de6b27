/** Stores prepared queries and resolves them by ID, name or template prefix. */

import type { HistoryEntry } from '../../../shared/model/history.ts';
import { PreparedQuery, type PreparedQueryDefinition } from '../../../shared/model/prepared-query.ts';
import type { Change } from '../change.ts';
import { Refusal } from '../change.ts';
import { byteText, compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import { intern, internBySchema } from '../collections/interning.ts';
import { record } from '../history/history.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { PreparedQueryRecord, RenderTemplate } from '../records.ts';
import { raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { captureQuery } from '../undo/capture.ts';
import { compileTemplate, renderedQuery } from './query-template.ts';
import { type CompileStored, compileLogged } from './stored-pattern.ts';

const UUID_LENGTH = 36;
const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

/**
 * Creates or replaces a query.
 *
 * @throws Refusal if its name is taken, its session is unknown or its template is invalid
 */
export function setQuery(change: Change, definition: PreparedQueryDefinition): void {
  const { tables, index } = change;
  const key = definition.ID.toLowerCase();
  refuseAlias(tables, definition, key);
  const problem = sessionProblem(tables, definition.Session);
  if (problem !== undefined) throw new Refusal(problem);
  const existing = tables.preparedQueries.get(key);
  const made = recordOf(
    { ...definition, CreateIndex: existing?.query.CreateIndex ?? index, ModifyIndex: index },
    compileLogged,
  );
  if (existing !== undefined) {
    captureQuery(change, existing.query, made.query);
    unindex(tables, existing.query);
  }
  storeQuery(tables, made);
  touchQuery(change, key);
  recordHistory(change, existing === undefined ? 'created' : 'changed', made.query);
}

/** Removes a query if it exists. */
export function deleteQuery(change: Change, id: string): void {
  const { tables } = change;
  const key = id.toLowerCase();
  const deleted = tables.preparedQueries.delete(key);
  if (deleted === undefined) return;
  captureQuery(change, deleted.query);
  unindex(tables, deleted.query);
  touchQuery(change, key);
  recordHistory(change, 'deleted', deleted.query);
}

/** Unnamed queries are private to their creator, so they are left out of the history. */
function recordHistory(change: Change, action: HistoryEntry['Action'], { Name }: PreparedQuery): void {
  if (Name !== '') record(change, 'config', action, { Key: intern(`prepared-query/${Name}`) });
}

/** Deletes the queries bound to an invalidated session. */
export function deleteQueriesOfSession(change: Change, session: string): void {
  const bound = change.tables.preparedQueriesBySession.values(keysUnder(session.toLowerCase()));
  for (const { query } of bound) deleteQuery(change, query.ID);
}

/** Puts a query into its table and indexes. */
export function storeQuery(tables: Tables, record: PreparedQueryRecord): void {
  const { query } = record;
  const key = query.ID.toLowerCase();
  tables.preparedQueries.set(key, record);
  if (query.Name !== '') tables.preparedQueriesByName.set(nameKey(query.Name), record);
  if (record.render !== undefined) tables.preparedQueryTemplates.set(nameKey(query.Name), record);
  if (query.Session !== '') {
    tables.preparedQueriesBySession.set(compoundKey(query.Session.toLowerCase(), key), record);
  }
}

/**
 * Copies a query and compiles its template.
 *
 * @throws Refusal if the template is invalid
 */
export function recordOf(query: PreparedQuery, compile: CompileStored): PreparedQueryRecord {
  const owned = internBySchema(PreparedQuery, query);
  return { query: owned, render: isTemplate(owned) ? compiled(owned, compile) : undefined };
}

function compiled(query: PreparedQuery, compile: CompileStored): RenderTemplate | 'unusable' {
  try {
    return compileTemplate(query, compile);
  } catch (thrown) {
    if (thrown instanceof Refusal) throw new Refusal(`failed compiling template: ${thrown.message}`);
    throw thrown;
  }
}

function isTemplate(query: PreparedQueryDefinition): boolean {
  return query.Template.Type !== '';
}

/** Rejects a name that equals another query's name or an existing query ID. */
function refuseAlias(tables: Tables, definition: PreparedQueryDefinition, key: string): void {
  const { Name: name } = definition;
  const isOther = (record: PreparedQueryRecord | undefined) =>
    record !== undefined && record.query.ID.toLowerCase() !== key;
  if (name === '') {
    if (isTemplate(definition) && isOther(tables.preparedQueryTemplates.get(''))) {
      throw new Refusal('a query template with an empty name already exists');
    }
    return;
  }
  if (isOther(tables.preparedQueriesByName.get(nameKey(name)))) {
    throw new Refusal(`name '${name}' aliases an existing query name`);
  }
  if (UUID.test(name) && tables.preparedQueries.get(name.toLowerCase()) !== undefined) {
    throw new Refusal(`name '${name}' aliases an existing query ID`);
  }
}

/** Returns an error message if the session to bind to does not exist. */
export function sessionProblem({ sessions }: Tables, session: string): string | undefined {
  const isValid = session === '' || sessions.get(session.toLowerCase()) !== undefined;
  return isValid ? undefined : `invalid session ${JSON.stringify(session)}`;
}

function unindex(tables: Tables, query: PreparedQuery): void {
  const key = query.ID.toLowerCase();
  if (query.Name !== '') tables.preparedQueriesByName.delete(nameKey(query.Name));
  if (isTemplate(query)) tables.preparedQueryTemplates.delete(nameKey(query.Name));
  if (query.Session !== '') {
    tables.preparedQueriesBySession.delete(compoundKey(query.Session.toLowerCase(), key));
  }
}

function touchQuery({ tables, watches, index }: Change, key: string): void {
  raiseTable(tables, 'prepared-queries', index);
  watches.touch(topic.queries);
  watches.touch(topic.query(key));
}

/** @throws Refusal if the ID does not have the length of a UUID */
export function findQuery(tables: Tables, id: string): PreparedQuery | undefined {
  if (id.length !== UUID_LENGTH) {
    throw new Refusal('failed prepared query lookup: index error: UUID must be 36 characters');
  }
  return tables.preparedQueries.get(id.toLowerCase())?.query;
}

/** All queries, ordered by ID. */
export function allQueries(tables: Tables): QueryResult<PreparedQuery[]> {
  const value = tables.preparedQueries.values().map(({ query }) => query);
  return resultFrom(['prepared-queries'], [topic.queries], value, 8 * value.length);
}

/**
 * Resolves a query by ID, then by exact name, then by longest template prefix. Templates are rendered.
 *
 * @throws Refusal if given the ID of a template
 */
export function resolveQuery(tables: Tables, nameOrId: string): PreparedQuery | undefined {
  if (nameOrId === '') return undefined;
  const byId = UUID.test(nameOrId) ? tables.preparedQueries.get(nameOrId.toLowerCase()) : undefined;
  if (byId?.render !== undefined) {
    throw new Refusal('prepared query templates can only be resolved up by name, not by ID');
  }
  if (byId !== undefined) return byId.query;
  const named = tables.preparedQueriesByName.get(nameKey(nameOrId));
  const found =
    named === undefined || named.render === 'unusable' ? longestTemplate(tables, nameOrId) : named;
  if (typeof found?.render !== 'function') return found?.query;
  return renderedQuery(found.query, found.render, nameOrId);
}

function longestTemplate(tables: Tables, name: string): PreparedQueryRecord | undefined {
  const text = byteText(name.toLowerCase());
  let longest: PreparedQueryRecord | undefined;
  let length = -1;
  for (const record of tables.preparedQueryTemplates.values()) {
    const prefix = byteText(record.query.Name.toLowerCase());
    if (record.render === 'unusable' || prefix.length <= length || !text.startsWith(prefix)) continue;
    longest = record;
    length = prefix.length;
  }
  return longest;
}
