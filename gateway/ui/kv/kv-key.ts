/** Treats keys as paths: folders, breadcrumbs and URL encoding. */

export interface Crumb {
  readonly label: string;
  /** Empty for the root, else ends with a slash. */
  readonly folder: string;
}

/** The parent of a key or folder. The result is empty or ends with a slash. */
export function parentFolder(key: string): string {
  return key.slice(0, key.replace(/\/$/, '').lastIndexOf('/') + 1);
}

/** The last path segment, including a folder's trailing slash. */
export function lastPart(key: string): string {
  return key.slice(parentFolder(key).length);
}

/** The breadcrumbs from the root to the folder, inclusive. */
export function crumbsOf(folder: string): Crumb[] {
  const crumbs: Crumb[] = [{ label: 'Key/Value', folder: '' }];
  let path = '';
  for (const part of folder.split('/').slice(0, -1)) {
    path += `${part}/`;
    crumbs.push({ label: part, folder: path });
  }
  return crumbs;
}

/** Splits a folder listing into subfolders and keys. */
export function splitListing(keys: readonly string[], folder: string): { folders: string[]; keys: string[] } {
  const inside = keys.filter((key) => key.startsWith(folder) && key !== folder);
  return {
    folders: inside.filter((key) => key.endsWith('/')),
    keys: inside.filter((key) => !key.endsWith('/')),
  };
}

/** The target of a URL below `kv`. */
export type KvLocation =
  /** `folder` is empty or ends with a slash. */
  | { readonly kind: 'folder'; readonly folder: string }
  | { readonly kind: 'new'; readonly folder: string }
  | { readonly kind: 'key'; readonly key: string };

/** Parses a URL below `kv`. Only the final `/edit` is removed, because a key can itself end with `/edit`. */
export function parseKvLocation(parts: readonly string[]): KvLocation {
  const rest = parts.join('/');
  if (rest === '' || rest.endsWith('/')) return { kind: 'folder', folder: rest };
  if (rest.endsWith('/edit')) return { kind: 'key', key: rest.slice(0, -'/edit'.length) };
  if (rest === 'create' || rest.endsWith('/create'))
    return { kind: 'new', folder: rest.slice(0, -'create'.length) };
  return { kind: 'key', key: rest };
}

/** The inverse of `parseKvLocation`. */
export function kvParts(place: KvLocation): string[] {
  if (place.kind === 'key') return [...place.key.split('/'), 'edit'];
  const parts = place.folder.split('/');
  return place.kind === 'new' ? [...parts.slice(0, -1), 'create'] : parts;
}

/** Percent-encodes a key for a URL, preserving slashes. */
export function keyPath(key: string): string {
  return key.split('/').map(encodeURIComponent).join('/');
}

/**
 * Checks that a key can be used in a URL. Browsers and agents normalize paths, so a request for some keys
 * would reach a different key.
 *
 * @returns an error message, or undefined if the key is valid
 */
export function keyProblem(key: string): string | undefined {
  if (key === '') return 'A key needs a name.';
  if (key.startsWith('/')) return 'A key must not begin with a slash.';
  if (key.includes('//')) return 'A key must not have two slashes in a row.';
  if (key.split('/').some((part) => part === '.' || part === '..'))
    return 'No part of a key may be “.” or “..”: a URL cannot carry it.';
  // biome-ignore lint/suspicious/noControlCharactersInRegex: agents refuse exactly these in a path
  if (/[\x00-\x1f\x7f]/.test(key)) return 'A key must not contain control characters.';
  return undefined;
}
