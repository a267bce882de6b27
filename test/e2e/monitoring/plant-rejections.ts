/** A preload: SIGUSR2 causes an unhandled rejection in each thread of the process and of its worker processes. */

import cluster from 'node:cluster';
import { BroadcastChannel, isMainThread } from 'node:worker_threads';

const reject = (): void => void Promise.reject(new Error('planted'));
const threads = new BroadcastChannel('plant-rejections');
threads.onmessage = reject;
threads.unref();
if (isMainThread)
  process.on('SIGUSR2', () => {
    reject();
    threads.postMessage('');
    for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill('SIGUSR2');
  });
