/** The limits of load control that depend on each other. Their relations are asserted below. */

const KIB = 1024;
const MIB = 1024 * KIB;

/** Leaves room for the largest requests. */
export const MIN_MEMORY_LIMIT_BYTES = 128 * MIB;
/** Above a head with a JWT or with many cookies. */
export const LARGE_REQUEST_BYTES = 32 * KIB;
/** Smaller responses never wait. */
export const LARGE_RESPONSE_BYTES = 64 * KIB;

/** Parts of the process's memory. They are separate, so that one kind of use cannot exclude the others. */
export const SHARES = {
  request: 1 / 3,
  /** The part of `request` that watches may fill. The rest is for heartbeats. */
  watch: 0.3,
  lightWatch: 0.31,
  largeRequest: 1 / 8,
  partialRequest: 1 / 16,
  response: 1 / 3,
  /** Responses may use this however full the memory is, because the watches that fill it end only with their responses. */
  minResponse: 1 / 32,
  tlsBuffer: 1 / 16,
  http2Window: 1 / 16,
  /** The request bodies that have been read. Their copies and garbage take about as much again. */
  upload: 1 / 8,
  /** The Raft log at which a snapshot begins. The log may double while that is written. */
  raftLog: 1 / 16,
};

/** More bodies at once would not be written faster. */
export const MAX_UPLOAD_BUDGET_BYTES = 128 * MIB;
/** The parts of the budget for bodies at which further uploads wait. Only at its end are they refused. */
export const UPLOAD_PARTS = { oneCaller: 1 / 4, allCallers: 1 / 2 };

/** Levels of the total. What is needed least is refused first. */
export const LEVELS = {
  /** Buffers never shrink, so they leave room for the watchers that return after their responses. */
  tlsBuffer: 0.705,
  idle: 0.905,
  watch: 0.91,
  lightWatch: 0.92,
  connection: 0.94,
  largeRequest: 0.96,
  /** A connection's only stream, which a flood of connections or of streams must not keep out. */
  soleStream: 0.98,
};

/** Watches are refused beyond this share of the heap. From 0.8, V8 may give up on it. */
export const HEAP_SHARES = { watch: 0.68, lightWatch: 0.7 };

/** A caller with fewer open requests is light. Its watches have higher limits, so that one caller's cannot keep them out. */
export const LIGHT_CALLER_REQUESTS = 64;
/** The part of the shares for large requests and responses that is left to the callers who have few or none. */
export const LIGHT_CALLERS_PART = 1 / 4;

/** Uploads without a length never wait, so only these limits leave room for other callers. */
export interface BodyLimits {
  /** Bodies up to this size, such as heartbeats, are exempt from `share`. */
  readonly smallBytes: number;
  /** The part of the budget for large bodies that the caller may fill. */
  readonly share: number;
}
export const LIGHT_CALLER_BODIES: BodyLimits = { smallBytes: 64 * 1024, share: 1 };
export const HEAVY_CALLER_BODIES: BodyLimits = { smallBytes: 4 * 1024, share: 1 - LIGHT_CALLERS_PART };

/** A longer wait in the scheduler is reported, if an overload caused it. */
export const NOTABLE_WAIT_MS = 100;
/** A backlog that lasts longer is an overload. A load that needs under 70 % of every second cannot cause one. */
export const OVERLOAD_MS = 700;
/** How long handshakes wait for the rest of their storm to be accepted. Half of a handshake's timeout. */
export const STORM_MS = 5000;
/** The time for queued work per event-loop turn. */
export const SLICE_MS = {
  /** Long, so that sliced background work barely slows a burst. */
  usual: 25,
  /** Each Raft message, accepted connection and batch of datagrams waits for a turn. */
  overload: 4,
  /** On average, while connections wait in the kernel. A turn accepts one, which takes about three times as long. */
  accepting: 0.03,
};

/** A client that has paused for less than this is at work, and a close would race with its next request. */
export const MIN_IDLE_MS = 1000;
/** How often connections are examined for stalls and timeouts. */
export const SWEEP_MS = 5000;
/** The time allowed to receive a request's head, or to start a connection's first one. It is that of node:http. */
export const RECEIVE_MS = 60_000;
/** A client that reads nothing for this long has stalled. */
export const STALL_MS = 60_000;

const ASCENDING = {
  'the levels': [...Object.values(LEVELS), 1],
  'the shares of requests': [SHARES.watch, SHARES.lightWatch, SHARES.request],
  'the shares of responses': [SHARES.minResponse, SHARES.response],
  'the shares of what can wait': [SHARES.request + SHARES.response, ...Object.values(HEAP_SHARES)],
  'the parts of uploads': [...Object.values(UPLOAD_PARTS), HEAVY_CALLER_BODIES.share],
  'the large sizes': [LARGE_REQUEST_BYTES, LARGE_RESPONSE_BYTES, SHARES.minResponse * MIN_MEMORY_LIMIT_BYTES],
  'the times': [
    SLICE_MS.accepting,
    SLICE_MS.overload,
    SLICE_MS.usual,
    NOTABLE_WAIT_MS,
    OVERLOAD_MS,
    STORM_MS,
  ],
  'the timeouts': [MIN_IDLE_MS, SWEEP_MS, Math.min(RECEIVE_MS, STALL_MS) / 4],
};
for (const [name, values] of Object.entries(ASCENDING))
  if (values.some((value, at) => value >= (values[at + 1] ?? Number.POSITIVE_INFINITY)))
    throw new Error(`load control: ${name} must ascend`);
