/** Keeps a connection to the target of an HTTP or gRPC check open, because its closing is the first sign of a crash. */

import { backoffMs } from '../../../shared/backoff.ts';
import { NS_PER_MS } from '../../../shared/durations.ts';
import type { Timer } from '../../../shared/env.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { createConnection, MIN_INTERVAL_MS, type ProbeSettings, timeoutMsOf } from './kinds.ts';

/** `opened` and `closed` alternate, starting with `opened`. */
export interface ConnectionEvents {
  /** A response is complete, whatever its status, and its connection stays open. */
  readonly opened: () => void;
  readonly closed: () => void;
  /** An attempt to reopen a closed connection has failed. The target may have crashed while none was open. */
  readonly missed: () => void;
}

/** Some servers close each connection without announcing it. One that lasts this long after its response is held. */
const SETTLE_MS = 100;

/**
 * Sends the check's request and keeps the connection. Reopens it at once, but at most once a second, and backs off to
 * the check's interval while no connection stays open. A connection without a response is dropped after the check's
 * timeout, because it could stall a server that serves one connection at a time.
 *
 * @returns a function that stops without an event, or undefined unless the check is HTTP or gRPC
 */
export function holdConnection(
  definition: CheckDefinition,
  settings: ProbeSettings,
  events: ConnectionEvents,
): (() => void) | undefined {
  const connect = createConnection(definition, settings);
  if (connect === undefined) return undefined;
  const { clock } = settings;
  const maxMs = Math.max(MIN_INTERVAL_MS, (definition.Interval ?? 0) / NS_PER_MS);
  let isStopped = false;
  let wasOpen = false;
  let failures = 0;
  /** Whether the last connection settled. If so, the next one counts at once, which leaves no gap between them. */
  let hasSettled = false;
  let attempt: AbortController;
  /** The timeout, then the settling time, then the pause before the next attempt. */
  let timer: Timer;

  const open = async () => {
    const startedMs = clock.monotonicMs();
    const current = new AbortController();
    const isTrusted = hasSettled;
    let isOpen = false;
    const announce = () => {
      if (isOpen) return;
      isOpen = true;
      wasOpen = true;
      events.opened();
    };
    const responded = () => {
      if (current.signal.aborted) return;
      timer.cancel();
      timer = clock.setTimer(SETTLE_MS, () => {
        hasSettled = true;
        announce();
      });
      if (isTrusted) announce();
    };
    attempt = current;
    hasSettled = false;
    timer = clock.setTimer(timeoutMsOf(definition), () => current.abort());
    // The check itself reports why its target cannot be reached.
    await connect(current.signal, responded).catch(() => undefined);
    current.abort();
    if (isStopped) return;
    timer.cancel();
    failures = hasSettled ? 0 : failures + 1;
    const spacingMs = backoffMs({ initialMs: MIN_INTERVAL_MS, maxMs }, Math.max(0, failures - 1));
    timer = clock.setTimer(Math.max(0, startedMs + spacingMs - clock.monotonicMs()), open);
    if (isOpen) events.closed();
    else if (wasOpen) events.missed();
  };

  void open();
  return () => {
    isStopped = true;
    timer.cancel();
    attempt.abort();
  };
}
