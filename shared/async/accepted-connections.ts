/**
 * Node.js accepts one connection per listener and event-loop turn. While connections wait in the kernel's queue, other
 * work must keep the turns short, or the newest client waits for thousands of long ones.
 */

let accepted = 0;

export function countAcceptedConnection(): void {
  accepted++;
}

/** @returns a function that tells whether this process has accepted a connection since its last call */
export function watchAcceptedConnections(): () => boolean {
  let seen = accepted;
  return () => {
    const hasAccepted = seen !== accepted;
    seen = accepted;
    return hasAccepted;
  };
}
