/** A preload: on SIGUSR2 the process collects its garbage, and prints the megabytes that it retains. */

process.on('SIGUSR2', () => {
  // The second collection waits until the first has released its buffers.
  globalThis.gc?.();
  globalThis.gc?.();
  const { arrayBuffers, heapUsed } = process.memoryUsage();
  process.stdout.write(`retained: ${Math.round((arrayBuffers + heapUsed) / 2 ** 20)} MB\n`);
});
