/** Parses, validates and runs the `watches` of an agent's configuration against the agent's own API. */

import type { Dispatcher } from 'undici';
import { messageOf } from '../../../../shared/errors.ts';
import { parseDurationMs } from '../../../../shared/formats/durations.ts';
import { joinHostPort } from '../../../../shared/formats/go-errors.ts';
import { renderJson } from '../../../../shared/formats/json.ts';
import type { Tree, TreeValue } from '../../../../shared/formats/tree.ts';
import type { Logger } from '../../../../shared/log.ts';
import { isTree } from '../../../../shared/model/read-tree.ts';
import { retrySystemErrors } from '../../../../shared/node/system-errors.ts';
import { trustSystem } from '../../../../shared/node/system-trust.ts';
import { createApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import type { Config } from '../../../config/config.ts';
import { MESH_TYPES, type WatchPlan, watchPlan } from './plans.ts';
import { runHandler, type WatchResult, watchResults } from './results.ts';

/** Resolves once the change is handled. @throws Error if the handler fails */
type Handler = (result: WatchResult, io: CliIo, log: Logger) => Promise<void>;

interface ConfiguredWatch {
  readonly type: string;
  readonly plan: WatchPlan;
  readonly handler: Handler;
  /** Token, datacenter and staleness, as API client flags. */
  readonly clientFlags: ReadonlyMap<string, string | boolean>;
}

export interface RunningWatches {
  /** Replaces the running watches. @throws Error like `startWatches`, leaving the old watches running */
  replace(next: Config): void;
  stop(): void;
}

/**
 * Starts the watches. Each first calls its handler with the current value.
 * @throws Error naming the invalid watch and the reason
 */
export function startWatches(config: Config, io: CliIo, log: Logger): RunningWatches {
  let controller = run(config, io, log);
  return {
    replace(next) {
      const before = controller;
      controller = run(next, io, log);
      before.abort();
    },
    stop: () => controller.abort(),
  };
}

function run(config: Config, io: CliIo, log: Logger): AbortController {
  const controller = new AbortController();
  const watches = config.watches.map(readWatch);
  if (watches.length === 0) return controller;
  const watchIo: CliIo = {
    ...io,
    env: { ...io.env, ...ownAddress(config) },
    interrupted: controller.signal,
  };
  for (const watch of watches) void follow(watch, watchIo, log);
  return controller;
}

async function follow(
  { clientFlags, handler, plan, type }: ConfiguredWatch,
  io: CliIo,
  log: Logger,
): Promise<void> {
  const logFailure = (error: unknown) => log.error('Failed to run watch', { type, error: messageOf(error) });
  try {
    // The client reads certificate files.
    const client = await retrySystemErrors(() => createApiClient(clientFlags, io), {
      clock: io.clock,
      signal: io.interrupted,
      onRetry: logFailure,
    });
    if (client === undefined) return;
    for await (const result of watchResults(client, plan, io, log)) {
      try {
        await handler(result, io, log);
      } catch (error) {
        if (!io.interrupted.aborted)
          log.error('Failed to run watch handler', { type, error: messageOf(error) });
      }
    }
  } catch (error) {
    logFailure(error);
  }
}

/** @throws Error see `startWatches` */
export function checkWatches({ watches }: Config): void {
  watches.forEach(readWatch);
}

function readWatch(tree: Tree): ConfiguredWatch {
  try {
    const type = textOf(tree.type);
    if (type === '') throw new Error('Watch type must be defined');
    if (MESH_TYPES.has(type)) throw new Error(`Watch type ${type} is not allowed in agent config`);
    const plan = watchPlan(type, {
      key: textOf(tree.key),
      name: textOf(tree.name),
      passingonly: textOf(tree.passingonly),
      prefix: textOf(tree.prefix),
      service: textOf(tree.service),
      state: textOf(tree.state),
      tag: listOf(tree.tag).map(textOf),
      filter: textOf(tree.filter),
    });
    const clientFlags = new Map<string, string | boolean>([['stale', tree.stale === true]]);
    for (const name of ['token', 'datacenter'])
      if (textOf(tree[name]) !== '') clientFlags.set(name, textOf(tree[name]));
    return { type, plan, handler: handlerOf(tree), clientFlags };
  } catch (error) {
    throw new Error(`Failed to parse watch (${JSON.stringify(tree)}): ${messageOf(error)}`);
  }
}

function handlerOf(tree: Tree): Handler {
  const args = listOf(tree.args).map(textOf);
  const command = textOf(tree.handler);
  const kind = textOf(tree.handler_type);
  if (args.length > 0 && command !== '') throw new Error('Only one watch handler allowed');
  if (kind === 'http') return httpHandler(tree.http_handler_config);
  if (kind !== '' && kind !== 'script') throw new Error(`Unsupported handler type: ${kind}`);
  if (args.length === 0 && command === '') throw new Error('Must define a watch handler');
  return command === '' ? scriptHandler(args, false) : scriptHandler([command], true);
}

/** Limit on the handler output included in an error message. */
const MAX_OUTPUT_BYTES = 4096;

function scriptHandler(words: readonly string[], isShell: boolean): Handler {
  return async (result, io, log) => {
    let output = '';
    const onOutput = (chunk: Buffer) => {
      if (output.length < MAX_OUTPUT_BYTES) output += chunk.toString('latin1');
    };
    const failure = await runHandler(result, { words, isShell, onOutput }, io, log);
    const shown = output.slice(0, MAX_OUTPUT_BYTES).trim();
    if (failure !== undefined) throw new Error(shown === '' ? failure : `${failure}: ${shown}`);
  };
}

/** Sends the result as JSON, with its index in `X-Consul-Index`. Any 2xx status is a success. */
function httpHandler(given: TreeValue | undefined): Handler {
  const [first] = listOf(given);
  const settings: Tree = isTree(first) ? first : {};
  const path = textOf(settings.path);
  if (path === '') throw new Error("Requires 'path' to be set");
  const url = new URL(path);
  const [header] = listOf(settings.header);
  const headers = Object.entries(isTree(header) ? header : {}).flatMap(([name, values]) =>
    listOf(values).flatMap((value) => [name, textOf(value)]),
  );
  const timeoutMs = parseDurationMs(textOf(settings.timeout) || '10s');
  if (url.protocol === 'https:') trustSystem();
  let dispatcher: Dispatcher | undefined;
  return async ({ index, value }, io) => {
    // Loaded on first use, because most agents have no HTTP handler.
    const { Agent, request } = await import('undici');
    dispatcher ??= new Agent({
      connect: { timeout: timeoutMs, rejectUnauthorized: settings.tls_skip_verify !== true },
      headersTimeout: timeoutMs,
      bodyTimeout: timeoutMs,
    });
    const { statusCode, body } = await request(url, {
      dispatcher,
      method: (textOf(settings.method) || 'POST').toUpperCase(),
      headers: ['Content-Type', 'application/json', 'X-Consul-Index', String(index), ...headers],
      body: renderJson(value, false),
      signal: io.interrupted,
    });
    await body.dump();
    if (statusCode < 200 || statusCode > 299)
      throw new Error(`watch handler responded with status ${statusCode}`);
  };
}

/** HCL does not distinguish a single block from a list of blocks. */
function listOf(value: TreeValue | undefined): TreeValue[] {
  return value === undefined || value === null ? [] : [value].flat();
}

function textOf(value: TreeValue | undefined): string {
  if (typeof value === 'string') return value;
  return typeof value === 'boolean' || typeof value === 'number' ? String(value) : '';
}

/**
 * Returns the environment variables that point a client at this agent, preferring plain HTTP. Certificate
 * verification is skipped because no other process can listen on the agent's own address.
 * @throws Error if the HTTP API is disabled
 */
function ownAddress({ httpAddresses, httpsAddresses, ports, tls }: Config): Record<string, string> {
  const isPlain = ports.http > 0;
  const [address] = isPlain ? httpAddresses : httpsAddresses;
  const port = isPlain ? ports.http : ports.https;
  if (address?.startsWith('unix://') && isPlain) return { CONSUL_HTTP_ADDR: address };
  if (address === undefined || port <= 0 || address.startsWith('unix://'))
    throw new Error('watch plans require an HTTP or HTTPS endpoint');
  const host = address.replace(/^\[|\]$/g, '');
  const at = joinHostPort(host === '0.0.0.0' ? '127.0.0.1' : host === '::' ? '::1' : host, port);
  if (isPlain) return { CONSUL_HTTP_ADDR: at };
  return {
    CONSUL_HTTP_ADDR: `https://${at}`,
    CONSUL_HTTP_SSL_VERIFY: 'false',
    CONSUL_CLIENT_CERT: tls.https.certFile,
    CONSUL_CLIENT_KEY: tls.https.keyFile,
  };
}
