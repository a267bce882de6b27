/** Every failure that a caller may see: a code, the HTTP status it becomes, and the exact text shown. */

export const ERROR_CODES = [
  /** The request is malformed or invalid. */
  'bad-request',
  'permission-denied',
  'acl-disabled',
  'not-found',
  'method-not-allowed',
  'conflict',
  'too-large',
  'rate-limited',
  /** No leader was known within the hold time; nothing was applied. */
  'no-leader',
  /** This server is not the leader; nothing was applied. */
  'not-leader',
  /** A client agent knows no server, or no server of another datacenter responds; nothing was applied. */
  'no-servers',
  'no-path-to-datacenter',
  /** The connection broke or the leader changed while a write was in flight: it may or may not have been applied. */
  'outcome-unknown',
  /** A deadline passed; whether anything was applied depends on `applied`. */
  'timeout',
  /** The peer or this agent is shutting down; nothing was applied. */
  'shutting-down',
  /** The operation was understood and refused by the state machine or validation. */
  'refused',
  'internal',
] as const;

export type ErrorCode = (typeof ERROR_CODES)[number];

/** Whether a failed request may have changed state. Determines whether it is safe to retry. */
export type Applied = 'no' | 'unknown';

export interface ConsulErrorOptions {
  readonly cause?: unknown;
  readonly applied?: Applied;
}

/**
 * `message` is the exact response body. `status` is 400–599. `applied` defaults to 'unknown' for
 * `outcome-unknown`, `timeout` and `internal`, and to 'no' otherwise.
 */
export class ConsulError extends Error {
  override readonly name = 'ConsulError';
  readonly code: ErrorCode;
  readonly status: number;
  readonly applied: Applied;

  constructor(code: ErrorCode, status: number, message: string, options: ConsulErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.status = status;
    this.applied =
      options.applied ??
      (code === 'outcome-unknown' || code === 'timeout' || code === 'internal' ? 'unknown' : 'no');
  }
}

/** A 400 error with `text` as its body. */
export const badRequest = (text: string): ConsulError => new ConsulError('bad-request', 400, text);

/** A 404 error with `text` as its body. */
export const notFound = (text = ''): ConsulError => new ConsulError('not-found', 404, text);

/** An agent's error for a service or check that it lacks. */
export function unknownId(what: 'service' | 'check', id: string): ConsulError {
  return notFound(
    `Unknown ${what} ID ${JSON.stringify(id)}. Ensure that the ${what} ID is passed, not the ${what} name.`,
  );
}

/** A 500 error with `text` as its body. Consul uses this status for validation and state machine errors. */
export const refused = (text: string): ConsulError => new ConsulError('refused', 500, text);

export const noClusterLeader = (): ConsulError => new ConsulError('no-leader', 500, 'No cluster leader');

export const noKnownServers = (): ConsulError =>
  new ConsulError('no-servers', 500, 'No known Consul servers');

/** The datacenter is unknown, so DNS may deny its names. */
export const noPathToDatacenter = (): ConsulError =>
  new ConsulError('no-path-to-datacenter', 500, 'No path to datacenter');

export const datacenterUnreachable = (): ConsulError =>
  new ConsulError('no-servers', 500, 'Remote DC has no server currently reachable');

export const permissionDenied = (detail = ''): ConsulError =>
  new ConsulError(
    'permission-denied',
    403,
    detail === '' ? 'Permission denied' : `Permission denied: ${detail}`,
  );

/** Consul's prefix for errors returned by another agent. */
export const RPC_ERROR_PREFIX = 'rpc error making call: ';

/** The same error as a caller on another agent sees it. The prefix is added once, however many hops it took. */
export function asRemoteError(error: ConsulError): ConsulError {
  if (error.message === '' || error.message.startsWith(RPC_ERROR_PREFIX)) return error;
  return new ConsulError(error.code, error.status, RPC_ERROR_PREFIX + error.message, {
    applied: error.applied,
    cause: error,
  });
}

/** Any thrown value as a `ConsulError`; an unexpected one becomes 500 with its message. */
export function toConsulError(thrown: unknown): ConsulError {
  if (thrown instanceof ConsulError) return thrown;
  const isDefect = [TypeError, RangeError, ReferenceError].some((type) => thrown instanceof type);
  return new ConsulError('internal', 500, `${isDefect ? DEFECT : ''}${messageOf(thrown)}`, { cause: thrown });
}

/** Marks the text of a JavaScript exception, in a way that survives RPC forwarding. */
const DEFECT = 'internal error: ';

/** The response body for an error. The text of a JavaScript exception goes only to the log. */
export function clientMessage({ message }: ConsulError): string {
  return message.startsWith(DEFECT) ? `${DEFECT}see the log for details` : message;
}

/** The message of any thrown value. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** Formats errors as Consul does: `2 errors occurred:`, one bullet per error, and a trailing blank line. */
export function listErrors(texts: readonly string[]): string {
  const head = texts.length === 1 ? '1 error occurred:' : `${texts.length} errors occurred:`;
  return `${head}\n${texts.map((text) => `\t* ${text}\n`).join('')}\n`;
}

export const SERVICE_MODIFIED = 'The service was created, modified or removed concurrently';

export const serviceModified = (): ConsulError => new ConsulError('conflict', 409, SERVICE_MODIFIED);

/** Refuses the conditional update of a policy, role or prepared query. */
export const INDEX_IS_STALE = 'The object was modified: the cas index is stale';

/** @throws Error whose text begins with `prefix` and a colon */
export async function withErrorPrefix<T>(prefix: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw new Error(`${prefix}: ${messageOf(error)}`);
  }
}

/** Completes the refusal at a limit of which each process has only a share. */
export const withDivision = (refusal: string, processes = 1): string =>
  processes > 1
    ? `${refusal} The limit is divided among ${processes} processes, and this one has used its share.`
    : refusal;

const MAX_CAUSES = 8;

/** The code of the failed system call that is the error or one of its causes, such as `EMFILE`. */
export function systemCodeOf(error: unknown): string | undefined {
  for (let each = error, depth = 0; each instanceof Error && depth < MAX_CAUSES; each = each.cause, depth++)
    if ('syscall' in each && 'code' in each) return String(each.code);
  return undefined;
}

/** Whether the process or the system has no free file descriptor. */
export function isOutOfDescriptors(error: unknown): boolean {
  const code = systemCodeOf(error);
  return code === 'EMFILE' || code === 'ENFILE';
}
