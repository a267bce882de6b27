/** Recognizes what cells hold, whatever their column is called. */

import { parseIp } from '../../formats/ip.ts';
import { halfWidth, hostAndPort, isHost, isIp } from '../../instances/address.ts';
import { hidePasswords, isCredentialName } from '../../instances/passwords.ts';
import { YES_OR_NO } from '../credentials.ts';
import { parsePort } from '../row.ts';
import { firstCell, type TableRow } from './cells.ts';
import { fieldOfTitle } from './headers.ts';

const SAMPLE_CELLS = 200;
const SAMPLE_LENGTH = 1000;

/** Private keys, JSON Web Tokens, password hashes, the tokens of well-known services, and `password: …` in a note. */
const SECRET =
  /-----BEGIN [A-Z ]*PRIVATE KEY|\beyJ[\w-]{8,}\.[\w-]{8,}\.|^\$(\d\w?|apr1|argon2\w*|y)\$.{16}|\b(AKIA[A-Z\d]{16}|(gh[pousr]_|glpat-|xox[abp]-|hvs\.)[\w-]{20})|(\b(password|passwd|pwd|secret|token)|密码|口令)\s*[:=：]\s*\S/i;
const LOGIN = /^(root|admin|administrator)\s*[/:]\s*\S+$/i;
/** Letters, digits and a symbol that names, versions and mail addresses lack. */
const GENERATED = /^(?=.*[a-z])(?=.*\d)(?=.*[!$#%^&*])[^\s/]{8,64}$/i;
const USER = /^(root|admin|administrator|ec2-user)$/i;

/** Whether more than half of a column's first cells pass the test. */
export function mostly(cells: readonly string[], test: (cell: string) => boolean): boolean {
  const sample = cells.slice(0, SAMPLE_CELLS);
  return sample.filter(test).length > sample.length / 2;
}

/** `10.0.0.2` for `10.0.0.2/24`. Any other text stays as it is, including a network such as `10.0.0.0/24`. */
export function withoutPrefixLength(cell: string): string {
  const [, address = '', length] = /^([\da-f.:]+)\/(\d{1,3})$/i.exec(cell) ?? [];
  const bytes = length === undefined ? undefined : parseIp(address);
  if (bytes === undefined) return cell;
  const hostBits = (address.includes(':') ? 128 : 32) - Number(length);
  const value = [...bytes].reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
  // A point-to-point link has no network address (RFC 3021).
  return hostBits >= 0 && (hostBits < 2 || BigInt.asUintN(hostBits, value) > 0n) ? address : cell;
}

export const NETWORK_PROBLEM = 'is a network; list the addresses of its hosts';

export function isNetwork(cell: string): boolean {
  const [, address = '', length] = /^(.+)\/(\d+)$/.exec(withoutPrefixLength(cell)) ?? [];
  return isIp(address) && Number(length) < (address.includes(':') ? 128 : 32);
}

/** An IP address, with or without a port. */
export function looksLikeIp(cell: string): boolean {
  return isIp(hostAndPort(withoutPrefixLength(halfWidth(cell.trim()))).host);
}

/** Whether a cell can hardly be anything but an address: an IP address, `host:port` or a domain name. */
export function looksLikeAddress(cell: string): boolean {
  const { host, port } = hostAndPort(withoutPrefixLength(halfWidth(cell.trim())));
  if (isIp(host) || host === 'localhost') return true;
  return isHost(host) && (port !== '' || /\.[a-z]{2,}\.?$/i.test(host)) && fieldOfTitle(host) === '';
}

/** An address, or a numbered name such as `web01`. */
export function looksLikeHost(cell: string): boolean {
  return looksLikeAddress(cell) || /^[a-z][a-z_-]+\d[\w-]*$/i.test(cell.trim());
}

export function looksLikeUrl(cell: string): boolean {
  return /^https?:\/\//i.test(cell) && URL.canParse(cell);
}

/** Excludes the small or zero-padded numbers of racks and rows. */
export function looksLikePort(cell: string): boolean {
  return parsePort(halfWidth(cell)) > 20 && !cell.startsWith('0');
}

/** @param addressAt the index of the address column, or -1 */
export function isTotal(row: TableRow, addressAt: number): boolean {
  return looksLikeTotal(firstCell(row)) && !looksLikeHost(row.cells[addressAt] ?? '');
}

/** The label of a row that sums up the others. In lower case, the same words may be host names. */
function looksLikeTotal(cell: string): boolean {
  return /^(((grand|sub) ?)?totals?|sum)(?![\w.-])|^(合计|总计|小计)/i.test(cell) && !/^[a-z]+$/.test(cell);
}

/**
 * @param cells the column's cells that are not blank
 * @param previous those of the column to its left. Without titles, a password is known by the user name before it
 */
export function holdsCredentials(
  title: string,
  cells: readonly string[],
  previous: readonly string[],
): boolean {
  if (isCredentialName(title) && !cells.every((cell) => YES_OR_NO.test(cell))) return true;
  // Such a title declares what is stored, as in an export, so only an unmistakable secret counts.
  if (/^(meta\.|tags$)/.test(fieldOfTitle(title))) return cells.some(hasSecret);
  if (title === '' && previous.some((cell) => USER.test(cell)))
    if (!mostly(cells, (cell) => looksLikeAddress(cell) || looksLikePort(cell))) return cells.length > 0;
  return mostly(cells, looksLikeSecret) || cells.some(hasSecret);
}

/** A login or a generated password. */
export function looksLikeSecret(cell: string): boolean {
  return cell.length < SAMPLE_LENGTH && (LOGIN.test(cell) || GENERATED.test(cell));
}

function hasSecret(cell: string): boolean {
  const start = cell.slice(0, SAMPLE_LENGTH);
  return SECRET.test(start) || (/[@=]/.test(start) && hidePasswords(start) !== start);
}

const SECTION = /^\[([^\]]+)\]\s*([#;].*)?$/;

/** `[web]`, but not `[::1]`. */
export function isSection(line: string): boolean {
  const name = SECTION.exec(line)?.[1];
  return name !== undefined && !isIp(name);
}
