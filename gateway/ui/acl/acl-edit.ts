/** An edit of a token, policy or role, as a difference from the version that the form showed. */

import type { ConflictField } from '../components/conflict.tsx';
import { mergeTexts } from '../components/text-difference.ts';
import { type Fields, records, stringList, text } from '../model.ts';
import { type Link, limited, readGrants } from './acl.ts';

export type AclKind = 'policy' | 'role' | 'token';

/** The form's fields, under their names in the API. Service identities read `web, api (dc1, dc2)`. */
export interface AclInput {
  readonly Name: string;
  readonly Description: string;
  readonly Rules: string;
  readonly Datacenters: string;
  readonly ServiceIdentities: string;
  readonly Policies: readonly Link[];
  readonly Roles: readonly Link[];
  /** Only for a new token. */
  readonly ExpirationTTL: string;
}

export interface AclEdit {
  /** The object as the API returned it. A new one has at most an `AccessorID`. */
  readonly base: Fields;
  readonly input: AclInput;
}

const TEXTS = ['Name', 'Description', 'Rules'] as const;

export function inputOf(row: Fields): AclInput {
  const { policies, roles } = readGrants(row);
  return {
    Name: text(row.Name),
    Description: text(row.Description),
    Rules: text(row.Rules),
    Datacenters: stringList(row.Datacenters).join(', '),
    ServiceIdentities: identitiesText(records(row.ServiceIdentities)),
    Policies: policies,
    Roles: roles,
    ExpirationTTL: '',
  };
}

/** Returns `row` with the edit's changes. All else is kept, including fields that the form does not know. */
export function applyEdit({ base, input }: AclEdit, row: Fields): Fields {
  const before = inputOf(base);
  const changed: Record<string, unknown> = {};
  const changeList = <T>(name: string, from: readonly T[], to: readonly T[], keyOf: (item: T) => unknown) => {
    const lacks = (list: readonly T[], item: T) => !list.some((each) => keyOf(each) === keyOf(item));
    const stored = (row[name] ?? []) as readonly T[];
    const kept = stored.filter((item) => lacks(from, item) || !lacks(to, item));
    const added = to.filter((item) => lacks(from, item) && lacks(stored, item));
    if (kept.length < stored.length || added.length > 0) changed[name] = [...kept, ...added];
  };
  for (const name of TEXTS) if (input[name] !== before[name]) changed[name] = input[name];
  changeList('Datacenters', namesIn(before.Datacenters), namesIn(input.Datacenters), (name) => name);
  if (replacesDatacenters({ base, input }, row)) changed.Datacenters = namesIn(input.Datacenters);
  const wanted = identitiesIn(input.ServiceIdentities);
  const edited = changedServices(records(base.ServiceIdentities), wanted);
  const isEdited = ({ ServiceName }: Fields) => edited.has(ServiceName);
  if (edited.size > 0)
    changed.ServiceIdentities = [
      ...records(row.ServiceIdentities).filter((each) => !isEdited(each)),
      ...wanted.filter(isEdited),
    ];
  // Links are compared by ID, because a name can pass to another policy.
  const links = (list: readonly Link[]) => list.map(({ id, name }) => ({ ID: id, Name: name }));
  for (const name of ['Policies', 'Roles'] as const)
    changeList(name, links(before[name]), links(input[name]), ({ ID }) => ID);
  return { ...row, ...changed };
}

/** An empty list means every datacenter, so a merge by element may neither start from one nor end in one. */
function replacesDatacenters({ base, input }: AclEdit, row: Fields): boolean {
  const [seen, stored] = [stringList(base.Datacenters), stringList(row.Datacenters)];
  const wanted = namesIn(input.Datacenters);
  const merged = [...stored, ...wanted].filter(
    (name) => !seen.includes(name) || (stored.includes(name) && wanted.includes(name)),
  );
  return listed(seen) !== listed(wanted) && [seen, wanted, stored, merged].some(({ length }) => length === 0);
}

/**
 * Continues the edit from a newer version.
 *
 * @returns that edit, and the fields in which it replaces their change, because the two cannot be merged
 */
export function rebased(edit: AclEdit, theirs: Fields): { edit: AclEdit; replaced: string[] } {
  const { base, input: mine } = edit;
  const input = inputOf(applyEdit(edit, theirs));
  const Rules = mergeRules(text(base.Rules), text(theirs.Rules), mine.Rules);
  const differs = (name: 'Datacenters' | 'Description' | 'Name') =>
    [inputOf(base), input].every((other) => other[name] !== inputOf(theirs)[name]);
  const theirServices = records(theirs.ServiceIdentities);
  const isReplaced = {
    Name: differs('Name'),
    Description: differs('Description'),
    Rules: Rules === undefined,
    Datacenters: differs('Datacenters') && replacesDatacenters(edit, theirs),
    Identities: !changedServices(records(base.ServiceIdentities), theirServices).isDisjointFrom(
      changedServices(theirServices, identitiesIn(input.ServiceIdentities)),
    ),
  };
  return {
    edit: { base: theirs, input: { ...input, Rules: Rules ?? mine.Rules } },
    replaced: Object.entries(isReplaced).flatMap(([name, is]) => (is ? name : [])),
  };
}

/** The order of rules has no meaning, so what both sides add at the end does not conflict. */
function mergeRules(base: string, theirs: string, mine: string): string | undefined {
  if (mine === base || mine === theirs) return theirs;
  if (theirs === base) return mine;
  const start = base.trimEnd();
  const isAppended = (rules: string) =>
    start === '' || (rules.startsWith(start) && /^\s/.test(rules.slice(start.length)));
  if (!isAppended(theirs) || !isAppended(mine) || mine.trimStart().startsWith('{'))
    return mergeTexts(base, theirs, mine);
  return `${theirs.trimEnd()}\n${mine.slice(start.length).replace(/^ *\n?/, '')}`;
}

/** The consequences of an edit that its author may not expect. @param isOwn it changes the token of this sign-in */
export function editWarnings(edit: AclEdit, isOwn: boolean): string[] {
  const [before, after] = [edit.base, applyEdit(edit, edit.base)];
  const [had, has] = [records(before.ServiceIdentities), records(after.ServiceIdentities)];
  const edited = changedServices(had, has);
  const isEdited = ({ ServiceName }: Fields) => edited.has(ServiceName);
  const isLimited = ({ Datacenters }: Fields) => stringList(Datacenters).length > 0;
  const widened = had.filter(isEdited).some(isLimited)
    ? has.filter((each) => isEdited(each) && !isLimited(each))
    : [];
  const linksOf = (row: Fields) =>
    new Set([...records(row.Policies), ...records(row.Roles)].map(({ ID }) => ID));
  return [
    ...widened.map(({ ServiceName }) => `${text(ServiceName)} will apply in every datacenter.`),
    ...(isOwn && !linksOf(before).isSubsetOf(linksOf(after))
      ? ['You are signed in with this token. Removing a policy or role from it can lock you out.']
      : []),
  ];
}

/** Whether two versions grant and say the same. Indexes and the names of linked objects do not count. */
export function isSameContent(a: Fields, b: Fields): boolean {
  const [first, second] = [a, b].map((row) => JSON.stringify(describe(row, ({ id }) => id)));
  return first === second;
}

export function conflictFields(edit: AclEdit, theirRow: Fields): ConflictField[] {
  const named = (row: Fields) => describe(row, ({ name }) => name);
  const [mine, theirs] = [named(applyEdit(edit, edit.base)), named(theirRow)];
  return Object.entries(named(edit.base)).map(([name, base]) => ({
    name,
    base,
    mine: mine[name] ?? '',
    theirs: theirs[name] ?? '',
  }));
}

function describe(row: Fields, labelOf: (link: Link) => string): Readonly<Record<string, string>> {
  const { identities, policies, roles } = readGrants(row);
  return {
    ...Object.fromEntries(TEXTS.map((name) => [name, text(row[name])])),
    Datacenters: listed(stringList(row.Datacenters)),
    Policies: listed(policies.map(labelOf)),
    Roles: listed(roles.map(labelOf)),
    Identities: listed(identities),
  };
}

const listed = (items: readonly string[]): string => items.toSorted().join(', ');

export function namesIn(list: string): string[] {
  return [...new Set(list.match(/[^\s,;]+/g))];
}

function identitiesText(identities: readonly Fields[]): string {
  const texts = identities.map(({ Datacenters, ServiceName }) => limited(text(ServiceName), Datacenters));
  return [...new Set(texts)].join(', ');
}

function identitiesIn(list: string): Fields[] {
  return [...list.matchAll(/([^\s,;(]+)\s*(?:\(([^)]*)\)?)?/g)].map(([, ServiceName, datacenters]) => ({
    ServiceName,
    ...(datacenters && { Datacenters: namesIn(datacenters) }),
  }));
}

/** The names of the services whose identities differ. */
function changedServices(a: readonly Fields[], b: readonly Fields[]): Set<unknown> {
  const of = (list: readonly Fields[], name: unknown) =>
    identitiesText(list.filter(({ ServiceName }) => ServiceName === name));
  return new Set(
    [...a, ...b].map(({ ServiceName }) => ServiceName).filter((name) => of(a, name) !== of(b, name)),
  );
}
