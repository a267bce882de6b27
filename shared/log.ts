/** Log levels and Consul-compatible log formats. Each program supplies its own sinks. */

export const LOG_LEVELS = ['TRACE', 'DEBUG', 'INFO', 'WARN', 'ERROR'] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

/** Values are printed with `String`; text with blanks, quotes or `=` is quoted. Order is kept. */
export type LogFields = Readonly<Record<string, string | number | boolean | undefined>>;

export interface LogRecord {
  readonly timeMs: number;
  readonly level: LogLevel;
  /** Dotted logger name, such as `agent.server.raft`. */
  readonly name: string;
  readonly message: string;
  readonly fields: LogFields;
}

export interface Logger {
  write(level: LogLevel, message: string, fields?: LogFields): void;
  trace(message: string, fields?: LogFields): void;
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
  /** False when a record of that level would reach no sink; lets callers skip building fields. */
  isEnabled(level: LogLevel): boolean;
  /** Creates a child logger: `named('raft')` on `agent.server` gives `agent.server.raft`. */
  named(part: string): Logger;
}

export interface LogSink {
  /** Whether the sink wants records of this level now. */
  wants(level: LogLevel): boolean;
  write(record: LogRecord): void;
}

/** `level` is at or above `threshold`. */
export function isAtLeast(level: LogLevel, threshold: LogLevel): boolean {
  return LOG_LEVELS.indexOf(level) >= LOG_LEVELS.indexOf(threshold);
}

/** Level named by a flag or key, any case, `err` included; undefined when unknown. */
export function parseLogLevel(text: string): LogLevel | undefined {
  const upper = text.toUpperCase();
  if (upper === 'ERR') return 'ERROR';
  return LOG_LEVELS.find((level) => level === upper);
}

export function createLogger(name: string, sinks: readonly LogSink[], nowMs: () => number): Logger {
  const isEnabled = (level: LogLevel) => sinks.some((sink) => sink.wants(level));
  const write = (level: LogLevel, message: string, fields: LogFields = {}) => {
    if (!isEnabled(level)) return;
    const record: LogRecord = {
      timeMs: nowMs(),
      level,
      name,
      message: truncate(message),
      fields: shortened(fields),
    };
    for (const sink of sinks) if (sink.wants(level)) sink.write(record);
  };
  return {
    write,
    trace: (message, fields) => write('TRACE', message, fields),
    debug: (message, fields) => write('DEBUG', message, fields),
    info: (message, fields) => write('INFO', message, fields),
    warn: (message, fields) => write('WARN', message, fields),
    error: (message, fields) => write('ERROR', message, fields),
    isEnabled,
    named: (part) => createLogger(`${name}.${part}`, sinks, nowMs),
  };
}

/** Errors quote client input, so truncate it to keep clients from filling the disk. */
const MAX_LENGTH = 10_000;

function truncate(text: string): string {
  return text.length <= MAX_LENGTH ? text : `${text.slice(0, MAX_LENGTH)}… (${text.length} characters)`;
}

function shortened(fields: LogFields): LogFields {
  const isLong = (value: unknown) => typeof value === 'string' && value.length > MAX_LENGTH;
  if (!Object.values(fields).some(isLong)) return fields;
  return Object.fromEntries(
    Object.entries(fields).map(([key, value]) => [key, typeof value === 'string' ? truncate(value) : value]),
  );
}

/** Drops everything. */
export const silentLogger: Logger = createLogger('silent', [], () => 0);

/** `2026-11-21T07:14:52.007Z [INFO]  agent: message: key=value`, without indent or line end. */
export function formatLogLine(record: LogRecord, offsetMinutes = 0): string {
  let tail = '';
  for (const key in record.fields) {
    const value = record.fields[key];
    if (value !== undefined) tail += `${tail === '' ? ': ' : ' '}${key}=${formatFieldValue(String(value))}`;
  }
  const level = `[${record.level}]`.padEnd(7);
  return `${formatLogTime(record.timeMs, offsetMinutes)} ${level} ${record.name}: ${record.message}${tail}`;
}

/** The JSON form: `@level`, `@message`, `@module`, `@timestamp` (microseconds), then the fields. */
export function formatLogJson(record: LogRecord): string {
  return JSON.stringify({
    '@level': record.level.toLowerCase(),
    '@message': record.message,
    '@module': record.name,
    '@timestamp': new Date(record.timeMs).toISOString().replace('Z', '000Z'),
    ...record.fields,
  });
}

/** Milliseconds with a numeric offset, `Z` for UTC. `offsetMinutes` is east of Greenwich. */
function formatLogTime(timeMs: number, offsetMinutes: number): string {
  const iso = new Date(timeMs + offsetMinutes * 60_000).toISOString();
  if (offsetMinutes === 0) return iso;
  const sign = offsetMinutes < 0 ? '-' : '+';
  const abs = Math.abs(offsetMinutes);
  const two = (n: number) => String(n).padStart(2, '0');
  return `${iso.slice(0, -1)}${sign}${two(Math.floor(abs / 60))}${two(abs % 60)}`;
}

/** Quotes values with special characters, and escapes quotes, backslashes and control characters. */
function formatFieldValue(text: string): string {
  if (/^[!#-%'-~]*$/.test(text)) return text;
  // biome-ignore lint/suspicious/noControlCharactersInRegex: exactly these are what a line must not hold
  return `"${text.replace(/[\x00-\x1f\x7f"\\]/g, (c) => JSON.stringify(c).slice(1, -1))}"`;
}
