/** Shortens a check's output for lists. */

const LONGEST_LINE = 200;

/** The first line that is not blank, at most 200 characters. It keeps the reason, like `withLeadingReason`. */
export function outputSummary(output: string): string {
  return cutLine(withLeadingReason(output));
}

/**
 * Replaces a response body or JSON document with its message, if the first 200 characters of the first line lack it.
 * The history stores the result, so a change to it needs a protocol level.
 */
export function withLeadingReason(output: string): string {
  if (output.length <= LONGEST_LINE && !output.includes('\n')) return output;
  const text = ownOutput(output);
  const [, code, phrase = '', body = text] = HTTP_RESPONSE.exec(text) ?? [];
  if (code === undefined ? !JSON_START.test(text) : code.startsWith('2')) return output;
  if (failureReason(cutLine(output).slice(0, LONGEST_LINE - 1)) === failureReason(output)) return output;
  if (code === undefined) return messageIn(body);
  const request = text.slice(0, Math.min(text.indexOf(`: ${code}`), LONGEST_REQUEST));
  return `${request}: ${code}${phrase} Output: ${messageIn(body)}`.toWellFormed();
}

/**
 * Why a check fails, without its URL or address: `503: disk full`, `connection refused`. Output in a format
 * that neither Proconsul's nor Consul's check runners produce keeps its first line.
 *
 * @param output complete, or its `outputSummary`
 */
export function failureReason(output: string): string {
  const text = ownOutput(output);
  const [, code, phrase = '', body = ''] = HTTP_RESPONSE.exec(text) ?? [];
  if (code !== undefined) {
    const message = messageIn(body);
    const isRedundant = !/[\p{L}\p{N}]/u.test(message) || `${code}${phrase}`.endsWith(message);
    return firstLine(isRedundant ? code + phrase : `${code}: ${message}`);
  }
  if (JSON_START.test(text)) return firstLine(messageIn(text));
  const line = firstLine(text);
  return REWRITES.reduce((rest, [pattern, replacement]) => rest.replace(pattern, replacement), line) || line;
}

/** The host that the check probed, if the output names it. An IPv6 address is in brackets. */
export function probedHost(output: string): string | undefined {
  return TARGET.exec(ownOutput(output))?.[1];
}

/** Like `probedHost`, with the port if the output names one. */
export function probedTarget(output: string): string | undefined {
  return TARGET.exec(ownOutput(output))?.slice(1).join('');
}

/** Whether the check got no response at all, as from a host that is down. */
export function isUnreachable(output: string): boolean {
  return probedHost(output) !== undefined && UNREACHABLE.test(failureReason(output));
}

/** Bounds the work of the patterns. It is the default size limit of a check's output. */
const LONGEST_OUTPUT = 4096;
/** Leaves room for the reason after a long URL. */
const LONGEST_REQUEST = 70;
const JSON_START = /^(?:\[\s*)?\{\s*"/;
const HTTP_RESPONSE = /^HTTP \S+ \S+: (\d{3})(.*?) Output:([\s\S]*)/;
const TARGET =
  /^(?:(?:HTTP \S+ |[A-Z][a-z]+ "?)https?:\/\/(?:[^\s/@]*@)?|TCP\S* connect |gRPC check |Failed to dial to |(?:rpc error: .*?)?dial (?:tcp|udp) )(\[[^\]]+\]|[^\s:/?"]+)(:\d+)?/;
const UNREACHABLE =
  /^(?:connection refused|no route to host|network is unreachable|host is down|no such host|name resolution timed out|timeout)$/;

/** Applied in order, each to the result of the previous one. */
const REWRITES: readonly (readonly [RegExp, string])[] = [
  [/^(?:[A-Z][a-z]+ "?https?:\/\/\S+|Failed to dial to \S+): /, ''],
  [/^rpc error: .*? dialing:? (dial [^"]*)"?$/, '$1'],
  [/^dial (?:tcp|udp): lookup \S+(?: on \S+)?: (?:.*: )?i\/o timeout$/, 'name resolution timed out'],
  [/^(?:dial|read|write) (?:tcp|udp)(?: \S+)?: (?:lookup \S+(?: on \S+)?: )?/, ''],
  [/^(?:connect|read|write): /, ''],
  [/^rpc error: code = (\w+) desc = /, '$1: '],
  [/^gRPC \S+ serving status: /, ''],
  [
    /^(?:i\/o timeout|connection timed out|(?:DeadlineExceeded: )?context deadline exceeded|.*\(Client\.Timeout exceeded.*)$/,
    'timeout',
  ],
  [/^TTL expired \(last output.*/, 'TTL expired'],
];

/** Removes what agents put around a result: an alias's prefix, a truncation notice and a second opinion. */
function ownOutput(output: string): string {
  return output
    .slice(0, LONGEST_OUTPUT)
    .trimStart()
    .replace(/^(?:Aliased check ".*?" failing: (?=\S))+|^Captured \d+ of \d+ bytes\n\.\.\.\n/, '')
    .replace(/(?:^|\n)Observed by .*$/, '');
}

/** The title of an HTML page, the error in a JSON document, or else the first line. */
function messageIn(body: string): string {
  const text = body.trim();
  if (text.startsWith('<')) return /<title>([^<]*)/i.exec(text)?.[1]?.replace(/\s+/g, ' ').trim() ?? '';
  if (!/^[{[]/.test(text)) return firstLine(text);
  const field = (names: string) =>
    new RegExp(`"(?:${names})"\\s*:\\s*"((?:[^"\\\\]|\\\\.)+)"`, 'i').exec(text)?.[1];
  const message =
    field('message|msg|reason|detail|error_?message') ?? field('error|err') ?? field('description|title');
  return (message === undefined ? text : unescapeJson(message)).replace(/\s+/g, ' ');
}

function unescapeJson(content: string): string {
  try {
    return String(JSON.parse(`"${content}"`)).toWellFormed();
  } catch {
    // Handwritten JSON may have invalid escapes, and is still readable.
    return content;
  }
}

function firstLine(text: string): string {
  return cutLine(text).trimEnd();
}

function cutLine(text: string): string {
  const [line = ''] = text
    .slice(0, 4 * LONGEST_LINE)
    .trimStart()
    .split('\n', 1);
  return line.slice(0, LONGEST_LINE);
}
