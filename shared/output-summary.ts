/** Shortens a check's output for lists. */

const LONGEST_LINE = 200;

/** The first line that is not blank, at most 200 characters. */
export function outputSummary(output: string): string {
  return (
    output
      .slice(0, 4 * LONGEST_LINE)
      .trimStart()
      .split('\n', 1)[0]
      ?.slice(0, LONGEST_LINE) ?? ''
  );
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
    return outputSummary(isRedundant ? code + phrase : `${code}: ${message}`).trimEnd();
  }
  const line = firstLine(text);
  return REWRITES.reduce((rest, [pattern, replacement]) => rest.replace(pattern, replacement), line) || line;
}

/** The host that the check probed, if the output names it. An IPv6 address is in brackets. */
export function probedHost(output: string): string | undefined {
  return TARGET.exec(ownOutput(output))?.[1];
}

/** Whether the check got no response at all, as from a host that is down. */
export function isUnreachable(output: string): boolean {
  return probedHost(output) !== undefined && UNREACHABLE.test(failureReason(output));
}

/** Bounds the work of the patterns. It is the default size limit of a check's output. */
const LONGEST_OUTPUT = 4096;
const HTTP_RESPONSE = /^HTTP \S+ \S+: (\d{3})(.*?) Output:([\s\S]*)/;
const TARGET =
  /^(?:(?:HTTP \S+ |[A-Z][a-z]+ "?)https?:\/\/(?:[^\s/@]*@)?|TCP\S* connect |gRPC check |Failed to dial to |(?:rpc error: .*?)?dial (?:tcp|udp) )(\[[^\]]+\]|[^\s:/?"]+)/;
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
  return field('message|reason|detail') ?? field('error') ?? text.replace(/\s+/g, ' ');
}

function firstLine(text: string): string {
  return outputSummary(text).trimEnd();
}
