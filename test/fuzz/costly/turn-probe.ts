/** Preloaded into each process. Reports the turns of its event loop that take a notable share of the limit. */

const NOTABLE_MS = Number(process.env.TURN_PROBE_MS ?? 250);
let last = process.threadCpuUsage().user;

// System time is excluded, because it includes page faults under memory pressure.
setInterval(() => {
  const now = process.threadCpuUsage().user;
  const tookMs = Math.round((now - last) / 1000);
  last = now;
  if (tookMs >= NOTABLE_MS) process.stderr.write(`turn probe: ${tookMs} ms\n`);
}, 10).unref();
