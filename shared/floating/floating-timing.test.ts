import { expect, test } from 'vitest';
import * as t from './floating-timing.ts';

test.each([
  ['every witness is asked before the deadline', t.MAX_WITNESSES * t.REPOLL_MS, t.SECOND_OPINION_MS],
  [
    'a witness whose port probe times out can be replaced',
    t.PORT_TIMEOUT_MS + t.REPOLL_MS,
    t.SECOND_OPINION_MS,
  ],
  [
    "a new leader's verdict precedes the repeated request",
    t.RECONNECT_MS + t.SECOND_OPINION_MS,
    t.VERDICT_MS,
  ],
  ["a gateway outwaits the leader's relay", t.SECOND_OPINION_MS, t.RELAY_TIMEOUT_MS],
  [
    'a heartbeat is repeated until the new agent has its check',
    t.BURST_DEBOUNCE_MS,
    (t.HANDOVER_ATTEMPTS - 1) * t.HANDOVER_PAUSE_MS,
  ],
  ['a release outlasts a move during an election', t.SECOND_OPINION_MS + t.RECONNECT_MS, t.RELEASE_MS],
  ['readings of an isolation leave no gap', t.LEADER_TICK_MS, t.ISOLATION_REPORT_MS],
  ['finding a new leader is no isolation', t.RECONNECT_MS + t.ISOLATION_REPORT_MS, t.MIN_ISOLATION_MS],
  ['an agent between two polls is not isolated', t.REPOLL_MS, t.ISOLATED_AFTER_MS],
  [
    'confirming a crash outlasts an election',
    t.RECONNECT_MS + t.VERDICT_MS,
    t.MAX_CONFIRM_ATTEMPTS * t.CONFIRM_PAUSE_MS,
  ],
  ['a relayed heartbeat may be stale', t.HANDOVER_ATTEMPTS * t.RELAY_TIMEOUT_MS, t.STALE_PASS_MS],
  ['a stale held request ends within its burst', t.STALE_HOLD_MS, t.STALE_BURST_MS],
  [
    'a port is probed for as long as passes are deferred',
    t.STALE_PASS_MS + t.STALE_BURST_MS,
    t.RECOVERY_WINDOW_MS,
  ],
  [
    'a restarted instance is back within a second',
    t.RECOVERY_PAUSE_MS + t.SUCCESS_SERIES_MS + t.STALE_HOLD_MS,
    1000,
  ],
  [
    'a serial server is recognized in about a second',
    t.MAX_CONCURRENCY_TESTS * (t.SETTLE_MS + t.CONCURRENCY_TEST_MS),
    1100,
  ],
])('%s', (_, shorterMs, longerMs) => {
  expect(shorterMs).toBeLessThan(longerMs);
});
