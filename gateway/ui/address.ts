/** Parses and formats page URLs below the UI root. They match Consul's, so bookmarks keep working. */

export interface Address {
  /** Empty if the URL has no datacenter. */
  readonly dc: string;
  /** For example `services` or `kv`. Empty for the home page. */
  readonly section: string;
  readonly parts: readonly string[];
}

/** @param path percent-encoded path relative to the UI root, without a leading slash: `dc1/kv/a/edit` */
export function parseAddress(path: string): Address {
  const [dc = '', section = '', ...parts] = path.split('/').map(unescapePart);
  return { dc, section, parts };
}

/** The inverse of `parseAddress`: `addressPath('dc1', 'kv', 'a', 'edit')`. */
export function addressPath(...parts: readonly string[]): string {
  return parts.map(encodeURIComponent).join('/');
}

function unescapePart(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    // Treat a stray percent sign as a literal.
    return part;
  }
}
