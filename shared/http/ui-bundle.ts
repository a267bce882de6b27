/** The web UI's files and response headers, shared by agents and gateways. */

export interface UiFile {
  readonly body: Uint8Array;
  readonly contentType: string;
  /** Quoted; changes with the body. */
  readonly etag: string;
}

/** A file of the bundle by its name, such as `index.html`; undefined when there is none. */
export type UiFiles = (name: string) => UiFile | undefined;

/** The files of a built bundle and their content types. */
export const UI_FILE_TYPES: Readonly<Record<string, string>> = {
  'index.html': 'text/html; charset=utf-8',
  'app.js': 'text/javascript; charset=utf-8',
  'on-demand.js': 'text/javascript; charset=utf-8',
  'readers.js': 'text/javascript; charset=utf-8',
  'app.css': 'text/css; charset=utf-8',
  'favicon.svg': 'image/svg+xml',
  'robots.txt': 'text/plain; charset=utf-8',
};

/**
 * Response headers as alternating names and values. They allow only same-origin resources and forbid framing.
 */
export const UI_HEADERS: readonly string[] = [
  'Content-Security-Policy',
  "default-src 'self'; base-uri 'self'; form-action 'self'; frame-ancestors 'none'; object-src 'none'",
  'X-Content-Type-Options',
  'nosniff',
  'Referrer-Policy',
  'no-referrer',
  // Browsers revalidate on every load, so an upgrade is visible immediately.
  'Cache-Control',
  'no-cache',
];

/**
 * Loads the bundle and sets the base path in `index.html`.
 *
 * @param read returns a file's bytes, or undefined if it does not exist
 * @param root the base path, with leading and trailing slashes
 * @returns undefined if the bundle is incomplete
 */
export function assembleUi(
  read: (name: string) => Uint8Array | undefined,
  root: string,
): UiFiles | undefined {
  const files = new Map<string, UiFile>();
  for (const [name, contentType] of Object.entries(UI_FILE_TYPES)) {
    const found = read(name);
    if (found === undefined) return undefined;
    const body = name === 'index.html' ? atRoot(found, root) : found;
    let etag: string | undefined;
    files.set(name, {
      body,
      contentType,
      get etag() {
        etag ??= etagOf(body);
        return etag;
      },
    });
  }
  return (name) => files.get(name);
}

/** A placeholder page for when the bundle has not been built. */
export function missingUi(): UiFiles {
  const body = new TextEncoder().encode(
    '<!doctype html><html lang="en"><meta charset="utf-8"><title>Proconsul</title><h1>The web UI is not built</h1>' +
      '<p>Run <code>npm run build</code> and restart. The HTTP API is at <code>/v1/</code>.</p></html>\n',
  );
  const page: UiFile = { body, contentType: 'text/html; charset=utf-8', etag: etagOf(body) };
  return (name) => (name === 'index.html' ? page : undefined);
}

/** Whether an `If-None-Match` header matches the ETag (RFC 9110 §13.1.2). */
export function isUnchanged(ifNoneMatch: string | undefined, etag: string): boolean {
  if (ifNoneMatch === undefined) return false;
  return ifNoneMatch.split(',').some((tag) => tag.trim().replace(/^W\//, '') === etag || tag.trim() === '*');
}

const BASE = /<base href="[^"]*">/;
const ESCAPES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '"': '&quot;' };

/**
 * Makes the index page find its files and the API relative to its own URL, whatever precedes `root`.
 *
 * @param path the requested path, still escaped
 * @param root the UI's base path, with leading and trailing slashes
 * @param dnsPort the DNS port of the gateway that serves the page, which its agents do not know, or 0 if it has none
 */
export function withRelativeBase(page: Uint8Array, path: string, root: string, dnsPort?: number): Uint8Array {
  const up = (from: string, to: string) =>
    '../'.repeat(Math.max(0, from.split('/').length - to.split('/').length)) || './';
  const dns = dnsPort === undefined ? '' : ` data-dns-port="${dnsPort}"`;
  const base = `<base href="${up(path, root)}" data-api="${up(root, '/')}"${dns}>`;
  return new TextEncoder().encode(new TextDecoder().decode(page).replace(BASE, base));
}

function atRoot(page: Uint8Array, root: string): Uint8Array {
  const escaped = encodeURI(root).replace(/[&<"]/g, (character) => ESCAPES[character] ?? character);
  const html = new TextDecoder().decode(page).replace(BASE, () => `<base href="${escaped}">`);
  return new TextEncoder().encode(html);
}

/** The length and a 32-bit FNV-1a hash. It distinguishes builds but is not cryptographic. */
function etagOf(bytes: Uint8Array): string {
  let hash = 0x811c9dc5;
  for (let i = 0; i < bytes.length; i++) hash = Math.imul(hash ^ (bytes[i] ?? 0), 0x01000193);
  return `"${bytes.length.toString(36)}-${(hash >>> 0).toString(36)}"`;
}
