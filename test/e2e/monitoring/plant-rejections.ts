/** A preload: SIGUSR2 causes an unhandled rejection in the process and in its worker processes. */

import cluster from 'node:cluster';

process.on('SIGUSR2', () => {
  void Promise.reject(new Error('planted'));
  for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill('SIGUSR2');
});
