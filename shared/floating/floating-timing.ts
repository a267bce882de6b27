/**
 * The timers of floating services and crash detection that depend on each other, across gateways, agents and the
 * leader. floating-timing.test.ts states their relations. A timer without one stays with its code.
 */

/** An agent that is in contact polls the leader again within this time. A witness that does not is replaced. */
export const REPOLL_MS = 500;
/** Witnesses asked per request. Only one that is silent or unable is replaced, so an outage costs one probe each. */
export const MAX_WITNESSES = 3;
/** How long a failure waits for a witness before it is published, and the leader for any acknowledgement. */
export const SECOND_OPINION_MS = 2000;
/** How long agents may need to find a new leader, which delays its verdicts. */
export const RECONNECT_MS = 5000;
/** A request without a verdict is repeated after this time. */
export const VERDICT_MS = 8000;

/** How long a gateway waits for an agent that relays a request through the leader. */
export const RELAY_TIMEOUT_MS = 2500;
/** The new agent of a check needs a moment to learn of its placement, so a relayed heartbeat is repeated. */
export const HANDOVER_ATTEMPTS = 4;
export const HANDOVER_PAUSE_MS = 200;
/** The longest pause between two reads of an agent's placements while they keep changing. */
export const BURST_DEBOUNCE_MS = 500;
/** A move that has not happened this long after the release of its TTL checks was abandoned. */
export const RELEASE_MS = 10_000;
/** How long the leader moves the services of a stopping server, and how much longer that server waits for the response. */
export const STOP_MOVES_MS = 2000;
export const STOP_RESPONSE_MS = 500;

/** An agent announces its isolation after this time, which is longer than switching to another server takes. */
export const ISOLATED_AFTER_MS = 3000;
/** The leader reads those announcements at this interval. */
export const LEADER_TICK_MS = 1000;
/** How long one reading counts. */
export const ISOLATION_REPORT_MS = 1500;
/** The leader moves an agent's services once the announcement has lasted this long. */
export const MIN_ISOLATION_MS = 8000;

/** The probes of a port after a hint. A dying process may close other sockets before its listener. */
export const HINT_DELAYS_MS: readonly number[] = [0, 50, 250, 1000];
export const PORT_TIMEOUT_MS = 1000;
/** While the leader cannot be asked about a closed port, the agent probes it and asks again. */
export const CONFIRM_PAUSE_MS = 500;
export const MAX_CONFIRM_ATTEMPTS = 60;
/** For this long after a crash, a pass may be older than the crash. Gateways retry a heartbeat for as long. */
export const STALE_PASS_MS = 30_000;
/** A gateway that has hung delivers older heartbeats still, but all within this time. */
export const STALE_BURST_MS = 2000;
/** A held request of a process that has since died ends within this time. */
export const STALE_HOLD_MS = 200;

/** The pause between probes of a crashed instance's port, and then between the quick runs of its checks. */
export const RECOVERY_PAUSE_MS = 400;
/** The pauses between the passes that `SuccessBeforePassing` needs add up to less than this. */
export const SUCCESS_SERIES_MS = 200;
/** Each of those two phases ends this long after the check would have failed by itself. */
export const RECOVERY_WINDOW_MS = 10 * 60_000;
/**
 * An open port restores a TTL check unless its gateway has been up for this long. The leader judges it like a TTL, so
 * a silence of a quarter of it counts as an outage.
 */
export const RESTART_PATH_MS = 4 * SECOND_OPINION_MS;

/** Some servers close each connection without announcing it. One that lasts this long after its response is held. */
export const SETTLE_MS = 100;
/** How long a held connection may keep a second one from getting a response. */
export const CONCURRENCY_TEST_MS = 400;
/** A pause of the server can fail one test, but not the next, which starts after a response. */
export const MAX_CONCURRENCY_TESTS = 2;
