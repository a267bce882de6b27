/** Counts the visible UI windows of this origin, which share the browser's connections. */

import type { Env } from '../../../shared/env.ts';

/** Windows may use different tokens, so they exchange nothing but their presence. */
interface Presence {
  readonly id: number;
  readonly isVisible: boolean;
}

export interface VisibleWindows {
  /** Includes this window, so it is at least 1. */
  count(): number;
  close(): void;
}

const HEARTBEAT_MS = 5000;
/** A window that crashed sends no last message. */
const EXPIRY_MS = 3 * HEARTBEAT_MS;

/**
 * Uses a BroadcastChannel, because Web Locks are unavailable on origins without HTTPS.
 *
 * @param onJoin called when another window has become visible
 */
export function watchWindows({ clock, random }: Env, onJoin: () => void): VisibleWindows {
  const id = random.next();
  const channel = new BroadcastChannel('proconsul.windows');
  const seenAtMs = new Map<number, number>();
  const post = (isVisible: boolean) => channel.postMessage({ id, isVisible } satisfies Presence);
  const announce = () => post(!document.hidden);
  const beat = () => {
    for (const [other, atMs] of seenAtMs) if (clock.monotonicMs() - atMs > EXPIRY_MS) seenAtMs.delete(other);
    announce();
    return clock.setTimer(HEARTBEAT_MS, () => {
      timer = beat();
    });
  };
  let timer = beat();
  channel.onmessage = ({ data }: MessageEvent<Presence>) => {
    if (!data.isVisible) return void seenAtMs.delete(data.id);
    const isNew = !seenAtMs.has(data.id);
    seenAtMs.set(data.id, clock.monotonicMs());
    if (!isNew) return;
    announce();
    onJoin();
  };
  // Closing a window or leaving the UI also hides the document.
  document.addEventListener('visibilitychange', announce);
  return {
    count: () => seenAtMs.size + 1,
    close: () => {
      timer.cancel();
      document.removeEventListener('visibilitychange', announce);
      post(false);
      channel.close();
    },
  };
}
