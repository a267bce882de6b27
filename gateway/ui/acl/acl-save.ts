/** Writes a token, policy or role without undoing a concurrent change. */

import { ApiError, type CallApi, parseJson } from '../api.ts';
import { type Fields, number, record, text } from '../model.ts';
import { readToken } from './acl.ts';
import { type AclEdit, type AclKind, applyEdit, isSameContent } from './acl-edit.ts';

export type SaveResult =
  { readonly kind: 'saved'; readonly id: string } | { readonly kind: 'conflict'; readonly theirs: Fields };

/** A token's index also changes without an edit, when the leader corrects its dates. */
const MAX_ATTEMPTS = 3;
const OTHER_EXPIRY =
  'An earlier attempt has created this token with another expiry, which cannot be changed. Delete the token, and create it again.';

/** @param lifetimeSeconds of a new token @throws ApiError */
export async function createObject(
  call: CallApi,
  dc: string,
  kind: AclKind,
  edit: AclEdit,
  lifetimeSeconds?: number,
): Promise<SaveResult> {
  const body = applyEdit(edit, edit.base);
  try {
    return await put(
      call,
      `/v1/acl/${kind}`,
      { dc },
      { ...body, ExpirationTTL: lifetimeSeconds && `${lifetimeSeconds}s` },
    );
  } catch (error) {
    // An earlier attempt, whose response was lost, may have taken the name. Nothing else marks the object as ours.
    if (kind !== 'token' && hasText(error, 'already exists')) {
      const name = `name/${encodeURIComponent(edit.input.Name)}`;
      const namesake = await read(call, kind, name, await primaryDatacenter(call, dc));
      if (isSameContent(namesake, body)) return { kind: 'saved', id: idOf(namesake) };
    }
    // The draft chose the accessor, so an earlier attempt has created this token, and its response was lost.
    if (!hasText(error, 'AccessorID is already in use')) throw error;
    const base = await read(call, kind, idOf(edit.base), await primaryDatacenter(call, dc));
    const { createdMs = 0, endsMs = createdMs } = readToken(base);
    if (Math.round((endsMs - createdMs) / 1000) !== (lifetimeSeconds ?? 0))
      throw new ApiError(400, OTHER_EXPIRY);
    return updateObject(call, dc, kind, { base, input: edit.input });
  }
}

/** Reads the object again, since only Proconsul checks `cas`. @throws ApiError */
export async function updateObject(
  call: CallApi,
  dc: string,
  kind: AclKind,
  edit: AclEdit,
): Promise<SaveResult> {
  const id = idOf(edit.base);
  // A secondary datacenter's copy lags, and has indexes of its own.
  const home = edit.base.Local === true ? dc : await primaryDatacenter(call, dc);
  const path = `/v1/acl/${kind}/${id}`;
  for (let attempt = 1; ; attempt++) {
    const theirs = await read(call, kind, id, home);
    if (isSameContent(theirs, applyEdit(edit, edit.base))) return { kind: 'saved', id };
    if (!isSameContent(theirs, edit.base)) return { kind: 'conflict', theirs };
    const body = applyEdit(edit, theirs);
    try {
      return await put(call, path, { dc: home, cas: number(theirs.ModifyIndex) }, body);
    } catch (error) {
      if (!(error instanceof ApiError) || error.status !== 409 || attempt === MAX_ATTEMPTS) throw error;
    }
  }
}

async function primaryDatacenter(call: CallApi, dc: string): Promise<string> {
  const status = await call({ path: '/v1/acl/replication', query: { dc } });
  return text(record(parseJson(status)).SourceDatacenter) || dc;
}

async function read(call: CallApi, kind: AclKind, id: string, dc: string): Promise<Fields> {
  const response = await call({ path: `/v1/acl/${kind}/${id}`, query: { dc, consistent: true } }).catch(
    (error: unknown) => (hasText(error, 'ACL not found') ? undefined : Promise.reject(error)),
  );
  if (response?.isFound) return record(parseJson(response));
  throw new ApiError(400, `The ${kind} has been deleted, or your token is not valid in ${dc}.`);
}

async function put(
  call: CallApi,
  path: string,
  query: { dc: string; cas?: number },
  body: Fields,
): Promise<SaveResult> {
  const response = await call({
    method: 'PUT',
    path,
    query,
    body: new TextEncoder().encode(JSON.stringify(body)),
  });
  if (!response.isFound) throw new ApiError(404, response.text);
  return { kind: 'saved', id: idOf(record(parseJson(response))) };
}

const idOf = (row: Fields): string => text(row.AccessorID ?? row.ID);

function hasText(error: unknown, part: string): boolean {
  return error instanceof ApiError && error.message.includes(part);
}
