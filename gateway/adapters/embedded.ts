/** The gateway inside another program's server: the parts that all runtimes of the library have in common. */

import { realEnv } from '../../shared/env.ts';
import { assembleUi, type UiFiles } from '../../shared/http/ui-bundle.ts';
import { createLogger, formatLogLine, isAtLeast, type LogSink } from '../../shared/log.ts';
import type { Gateway, GatewayOptions } from '../api.ts';
import { createApp } from '../app.ts';
import { createMemoryState } from '../cache/store.ts';
import { untilIdle } from '../gauge.ts';
import { errorHandler } from '../middleware/error-handler.ts';
import { createServices, type Runtime } from '../services.ts';
import { type Deployment, settingWarnings } from '../setting-warnings.ts';
import {
  type GatewaySettings,
  requireSupported,
  type Scope,
  SettingsError,
  type Variables,
} from '../settings.ts';
import { mountable } from './mountable.ts';

/** The UI's files by name. The build defines it; it is absent when running from source. */
declare const PROCONSUL_UI: Readonly<Record<string, string>> | undefined;

const STORE_BYTES = 16 * 1024 * 1024;

/** @param variables as given, to report those without an effect */
export function embedGateway(
  runtime: Runtime,
  variables: Variables,
  deployment: Deployment = runtime.isLongRunning ? 'library' : 'workers library',
): Gateway {
  for (const warning of settingWarnings(runtime.settings, deployment, variables))
    runtime.logger.warn(warning);
  const services = createServices(runtime);
  const app = mountable(createApp(services, { mayBeMounted: true }));
  app.onError(errorHandler(services.logger));
  if (runtime.isLongRunning) services.start();
  let closing: Promise<void> | undefined;
  return {
    app,
    close: () => {
      services.drain();
      closing ??= untilIdle(services.inFlight, services.clock, runtime.settings.drainMs).then(services.stop);
      return closing;
    },
  };
}

export function embeddedRuntime(settings: GatewaySettings): Omit<Runtime, 'transport' | 'isLongRunning'> {
  const { clock } = realEnv;
  const sink: LogSink = {
    wants: (level) => isAtLeast(level, settings.logLevel),
    write: (record) => print(isAtLeast(record.level, 'ERROR') ? 'error' : 'log', formatLogLine(record)),
  };
  return {
    settings,
    sharedState: createMemoryState(STORE_BYTES, () => clock.monotonicMs()),
    accessLines: (line) => print('log', line.trimEnd()),
    ui: typeof PROCONSUL_UI === 'undefined' ? undefined : bundledUi(PROCONSUL_UI),
    env: realEnv,
    logger: createLogger('gateway', [sink], () => clock.nowMs()),
  };
}

/** @throws SettingsError for an unknown option, or a setting outside `scopes` */
export function variablesOf(options: GatewayOptions, scopes: readonly Scope[]): Variables {
  if (!Array.isArray(options?.nodes) || options.nodes.length === 0)
    throw new SettingsError(
      "createGateway needs at least one agent, as in { nodes: ['http://127.0.0.1:8500'] }.",
    );
  const { nodes, token, fetch, ui, logLevel, settings = {}, ...rest } = options;
  const [unknown] = Object.keys(rest);
  if (unknown !== undefined)
    throw new SettingsError(
      `Unknown option "${unknown}". The options are nodes, token, fetch, ui, logLevel and settings.`,
    );
  if (fetch !== undefined && typeof fetch !== 'function')
    throw new SettingsError(
      'The option "fetch" must be a function, such as (url, init) => env.AGENTS.fetch(url, init).',
    );
  const named = {
    GATEWAY_NODES: nodes.join(','),
    GATEWAY_TOKEN: token,
    GATEWAY_UI: ui,
    GATEWAY_LOG_LEVEL: logLevel,
  };
  const given = [...Object.entries(settings), ...Object.entries(named)].filter(
    ([, value]) => value !== undefined,
  );
  for (const [name] of given) requireSupported(name, scopes);
  return Object.fromEntries(given.map(([name, value]) => [name, String(value)]));
}

/** Assembled on first use, to keep it out of a Worker's startup time. */
function bundledUi(texts: Readonly<Record<string, string>>): UiFiles {
  let files: UiFiles | undefined;
  return (name) => {
    files ??= assembleUi((file) => new TextEncoder().encode(texts[file]), '/ui/');
    return files?.(name);
  };
}

function print(method: 'log' | 'error', line: string): void {
  // biome-ignore lint/suspicious/noConsole: the console is the only log that every runtime has.
  console[method](line);
}
