/** The response header that explains a request which was accepted, but is probably a mistake. */

export const WARNING_HEADER = 'X-Proconsul-Warning';

/** An agent's and a gateway's warnings together fit nginx's default buffer of 4 KiB for response headers. */
const MAX_WARNINGS = 3;
const MAX_LENGTH = 500;

/** Alternating names and values. Characters other than printable ASCII are escaped as in JSON. */
export function warningHeaders(texts: Iterable<string>, limit = MAX_WARNINGS): string[] {
  return [...texts].slice(0, limit).flatMap((text) => {
    const ascii = text.replace(/[^ -~]/g, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
    return [WARNING_HEADER, ascii.length > MAX_LENGTH ? `${ascii.slice(0, MAX_LENGTH - 3)}...` : ascii];
  });
}
