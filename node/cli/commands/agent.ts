/** `agent`: runs the agent in the foreground until a signal, a leave, or a failure ends it. */

import { readFileSync, unlinkSync, writeFileSync } from 'node:fs';
import { realEnv } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { createLogger, type Logger } from '../../../shared/log.ts';
import { logOutput } from '../../../shared/node/log-output.ts';
import { startTelemetry } from '../../../shared/node/start-telemetry.ts';
import { retrySystemErrors } from '../../../shared/node/system-errors.ts';
import { surviveUnhandledRejections } from '../../../shared/node/unhandled-rejections.ts';
import { unreadableFileAdvice } from '../../../shared/node/unreadable-file.ts';
import { logSkippedTuning, tuneV8 } from '../../../shared/node/v8-tuning.ts';
import { type Agent, createAgent } from '../../agent/agent.ts';
import { startBanner } from '../../agent/banner.ts';
import { watchFiles } from '../../agent/file-watch.ts';
import { writeHealthFile } from '../../agent/health-file.ts';
import { createConsoleSink } from '../../agent/logging/console-sink.ts';
import { createFileSink } from '../../agent/logging/file-sink.ts';
import { createMonitorSink } from '../../agent/logging/monitor-sink.ts';
import { PRODUCT_VERSION } from '../../agent/product-version.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { buildConfig, type Config, realHostFacts, requireClusterPorts } from '../../config/config.ts';
import { locationLines } from '../../config/config-error.ts';
import type { ParsedFlags } from '../../config/flags.ts';
import { loadConfig } from '../../config/load.ts';
import { connectTracing } from '../../lib/telemetry.ts';
import { type RunningWatches, startWatches } from './watch/configured.ts';

/** A graceful leave is abandoned after this time, or on a second signal. */
const GRACEFUL_TIMEOUT_MS = 15_000;

const FIRST_STEPS = `
In-memory development agent:  proconsul agent -dev
Single persistent server:     proconsul agent -server -bootstrap-expect=1 -data-dir=./data
Cluster with TLS and ACLs:    proconsul init`;

/** @returns the exit code */
export async function runAgent(flags: ParsedFlags, io: CliIo): Promise<number> {
  if (flags.order.length === 0) throw new Error(`==> data_dir cannot be empty\n${FIRST_STEPS}`);
  const readConfig = () => buildConfig(loadConfig(flags), realHostFacts());
  const config = withStartupError(readConfig);
  withStartupError(() => requireClusterPorts(config));
  const { log, consoleSink, monitor, applyLogLevel } = withStartupError(() => openLogging(config));
  surviveUnhandledRejections(log);
  const exit = Promise.withResolvers<number>();
  const flushTraces = await startTelemetry('proconsul', config.nodeName, log);
  await connectTracing();
  const stopping = createStopper(log, exit.resolve);
  let watches: RunningWatches | undefined;
  let stopFileWatch = () => {};
  const agent = await createAgent({
    config,
    env: realEnv,
    log,
    monitor,
    reloadConfig: readConfig,
    onReloaded(next) {
      applyLogLevel(next);
      watches?.replace(next);
    },
    onFatal(error) {
      log.error('Error in agent', { error: error.message });
      void stopping.now(1);
    },
    // After any other status, a service manager would restart the agent, which would rejoin.
    onLeaveRequested: () => void stopping.gracefully(0),
  }).catch(refuse);
  // The code is loaded, and the stored state is not yet.
  tuneV8('agent');
  stopping.watch(agent, config);
  if (!config.logging.json) io.out(startBanner(config, agent.nodeId));
  consoleSink.open();
  log.info('Proconsul', { version: PRODUCT_VERSION });
  for (const warning of config.warnings) log.warn(warning);
  logSkippedTuning(log);
  writePidFile(config, log);
  if (io.env.PROCONSUL_HEALTH_DIR) writeHealthFile(io.env.PROCONSUL_HEALTH_DIR, config, log);
  try {
    await agent.start();
    watches = startWatches(config, io, log);
    if (config.autoReloadConfig) stopFileWatch = reloadOnChange(agent, readConfig, flags, log);
    if (!config.logging.json) io.out('==> Consul agent running!\n');
    // Testcontainers waits for this record. The line above appears at every log level.
    log.info('Consul agent running!');
  } catch (error) {
    log.error('Error starting agent', { error: messageOf(error) });
    void stopping.now(1);
  }
  const code = await exit.promise;
  watches?.stop();
  stopFileWatch();
  await flushTraces();
  log.info('Exit code', { code });
  if (config.pidFile !== '') removePidFile(config.pidFile);
  return code;
}

/** Reloads when a config file, or a certificate or key it references, changes. */
function reloadOnChange(
  agent: Agent,
  readConfig: () => Config,
  { order }: ParsedFlags,
  log: Logger,
): () => void {
  const sources = order.flatMap(({ name, value }) =>
    /^config-(?:dir|file)$/.test(name) ? String(value) : [],
  );
  const named = ({ tls }: Config) =>
    [tls.https, tls.internalRpc].flatMap(({ certFile, keyFile }) => [certFile, keyFile].filter(Boolean));
  let files = named(readConfig());
  const reload = async () => {
    await agent.reload(true);
    files = named(readConfig());
  };
  const logFailure = (error: unknown) => log.error('Failed to reload configs', { error: messageOf(error) });
  const { clock } = realEnv;
  let retries = new AbortController();
  const stop = watchFiles(
    () => [...sources, ...files],
    clock,
    () => {
      log.info('auto reload: files have changed, reloading');
      retries.abort();
      retries = new AbortController();
      // A file that could not be read becomes readable without another change.
      retrySystemErrors(reload, { clock, signal: retries.signal, onRetry: logFailure }).catch(logFailure);
    },
  );
  return () => {
    stop();
    retries.abort();
  };
}

function withStartupError<T>(make: () => T): T {
  try {
    return make();
  } catch (error) {
    return refuse(error);
  }
}

/** @throws Error in Consul's startup error format, followed by the source locations */
function refuse(error: unknown): never {
  throw new Error(
    `==> ${messageOf(error)}\n${locationLines(error)}`.slice(0, -1) + unreadableFileAdvice(error),
  );
}

interface Logging {
  readonly log: Logger;
  readonly consoleSink: ReturnType<typeof createConsoleSink>;
  readonly monitor: ReturnType<typeof createMonitorSink>;
  readonly applyLogLevel: (config: Config) => void;
}

/** @throws Error when the log file cannot be opened */
function openLogging({ logging }: Config): Logging {
  const { clock } = realEnv;
  const offsetMinutes = -new Date(clock.nowMs()).getTimezoneOffset();
  const style = { level: logging.level, json: logging.json, offsetMinutes };
  const consoleSink = createConsoleSink(logOutput(process.stdout), style);
  const monitor = createMonitorSink();
  const { file } = logging;
  const fileSink = file === '' ? undefined : createFileSink({ ...logging, ...style, path: file }, clock);
  const sinks = [consoleSink, monitor, ...(fileSink === undefined ? [] : [fileSink])];
  return {
    log: createLogger('agent', sinks, clock.nowMs),
    consoleSink,
    monitor,
    applyLogLevel(next) {
      consoleSink.setLevel(next.logging.level);
      fileSink?.setLevel(next.logging.level);
    },
  };
}

/** Shuts the agent down on a signal or on request. Invariant: `exit` is called exactly once. */
function createStopper(log: Logger, exit: (code: number) => void) {
  let agent: Agent | undefined;
  let state: 'running' | 'preparing' | 'leaving' | 'stopped' = 'running';

  async function now(code: number, isPlanned = false): Promise<void> {
    if (state === 'stopped') return;
    state = 'stopped';
    try {
      await agent?.shutdown(isPlanned);
    } catch (error) {
      log.error('Error while shutting down', { error: messageOf(error) });
    }
    exit(code);
  }

  async function gracefully(timeoutCode = 1): Promise<void> {
    if (state === 'leaving' || state === 'stopped') return;
    state = 'leaving';
    log.info('Gracefully shutting down agent...');
    const abandon = (): void => {
      log.warn('Graceful leave timed out');
      void now(timeoutCode);
    };
    const limit = realEnv.clock.setTimer(GRACEFUL_TIMEOUT_MS, abandon, true);
    try {
      await agent?.leave();
      log.info('Graceful exit completed');
      await now(0);
    } catch (error) {
      log.error('Error on leave', { error: messageOf(error) });
      await now(1);
    } finally {
      limit.cancel();
    }
  }

  async function leaveOrStop(): Promise<void> {
    state = 'preparing';
    try {
      await agent?.prepareLeave();
    } catch (error) {
      log.warn('stopping without leaving the cluster', { error: messageOf(error) });
      return now(1, true);
    }
    return gracefully();
  }

  function onSignal(signal: string, isGraceful: boolean): void {
    log.info('Caught', { signal });
    if (state !== 'running') void now(1);
    else if (isGraceful) void leaveOrStop();
    else {
      log.info('Graceful shutdown disabled. Exiting');
      void now(1, true);
    }
  }

  return {
    now,
    gracefully,
    watch(running: Agent, config: Config) {
      agent = running;
      process.on('SIGINT', () => onSignal('interrupt', !config.skipLeaveOnInterrupt));
      process.on('SIGTERM', () => onSignal('terminated', config.leaveOnTerminate));
      process.on('SIGUSR1', () => process.stderr.write(running.metricsDump()));
      process.on('SIGHUP', () => {
        log.info('Caught', { signal: 'hangup' });
        log.info('Reloading configuration...');
        running
          .reload()
          .catch((error: unknown) => log.error('Failed to reload configs', { error: messageOf(error) }));
      });
    },
  };
}

function writePidFile(config: Config, log: Logger): void {
  if (config.pidFile === '') return;
  try {
    writeFileSync(config.pidFile, `${process.pid}\n`);
  } catch (error) {
    log.error('Could not write pid file', { error: messageOf(error) });
  }
}

function removePidFile(path: string): void {
  try {
    // A successor process may already have overwritten the file.
    if (readFileSync(path, 'utf8').trim() === String(process.pid)) unlinkSync(path);
  } catch {
    // The file was already removed or never written.
  }
}
