/** Entry point of `proconsul-gateway`: parses settings and sets up logging and signals. */

import cluster from 'node:cluster';
import { availableParallelism } from 'node:os';
import { realEnv } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { createLogger, formatLogLine, isAtLeast, type LogLevel, type LogSink } from '../../../shared/log.ts';
import { logOutput } from '../../../shared/node/log-output.ts';
import { limitRequestMemory } from '../../../shared/node/request-admission.ts';
import { surviveUnhandledRejections } from '../../../shared/node/unhandled-rejections.ts';
import { logSkippedTuning, tuneV8 } from '../../../shared/node/v8-tuning.ts';
import { settingWarnings } from '../../setting-warnings.ts';
import { describeSettings, parseSettings, SettingsError } from '../../settings.ts';
import { withEnvFile } from './env-file.ts';
import { STARTED } from './ipc-channel.ts';
import { processCount, runProcesses, settingsPerProcess } from './processes.ts';

/** Errors go to stderr, the rest to stdout. */
function consoleSink(threshold: LogLevel): LogSink {
  const [stdout, stderr] = [logOutput(process.stdout), logOutput(process.stderr)];
  return {
    wants: (level) => isAtLeast(level, threshold),
    write: (record) => {
      const stream = isAtLeast(record.level, 'ERROR') ? stderr : stdout;
      stream.write(`${formatLogLine(record)}\n`);
    },
  };
}

/** @returns the exit status, or undefined if the gateway is now serving */
async function main(args: readonly string[]): Promise<number | undefined> {
  if (args.some((arg) => /^--?h(elp)?$/.test(arg))) {
    process.stdout.write(`${describeSettings()}\n`);
    return 0;
  }
  // Worker processes and the OpenTelemetry SDK read the environment.
  if (cluster.isPrimary) Object.assign(process.env, withEnvFile(process.env, args));
  const settings = parseSettings(process.env, args);
  const logger = createLogger('gateway', [consoleSink(settings.logLevel)], () => realEnv.clock.nowMs());
  surviveUnhandledRejections(logger);
  if (cluster.isPrimary)
    for (const warning of settingWarnings(settings, 'standalone', process.env, args)) logger.warn(warning);
  if (cluster.isPrimary) logSkippedTuning(logger);
  // Without a listener Node would open its debugger.
  process.on('SIGUSR1', (signal) =>
    logger.info('signal ignored; metrics are available at GET /metrics', { signal }),
  );
  const processes = processCount(settings, availableParallelism());
  if (processes > 1 && cluster.isPrimary) return runProcesses(processes, realEnv.clock, logger);
  limitRequestMemory(settings.memoryLimitBytes, processes);
  const starting = import('./start.ts').then(({ startGateway }) =>
    startGateway({ settings: settingsPerProcess(settings, processes), logger, ownsProcess: true }),
  );
  // A failed start is reported once, by the caller. The primary may still signal this worker afterwards.
  const started = starting.catch(() => undefined);
  process.on('SIGHUP', async () => (await started)?.reload());
  const stop = async (signal: string) => {
    logger.info('stopping', { signal });
    const gateway = await started;
    if (gateway === undefined) return;
    await gateway.stop().catch((error: unknown) => {
      logger.error('failed to stop gracefully', { error: messageOf(error) });
      process.exit(1);
    });
    process.exit(0);
  };
  process.once('SIGINT', stop);
  // A worker may get SIGTERM from both systemd and the primary. The second must not skip draining.
  process.on('SIGTERM', stop);
  await starting;
  tuneV8('gateway');
  cluster.worker?.send(STARTED);
  return undefined;
}

main(process.argv.slice(2)).then(
  (status) => {
    if (status !== undefined) process.exitCode = status;
  },
  (error: unknown) => {
    process.exitCode = error instanceof SettingsError ? 2 : 1;
    // The IPC channel would keep a worker alive, and closing it in order hangs after a lost message.
    process.stderr.write(
      `proconsul-gateway: ${messageOf(error)}\n`,
      () => cluster.isWorker && process.exit(),
    );
  },
);
