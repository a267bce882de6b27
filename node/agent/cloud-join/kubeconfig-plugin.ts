/** Runs a kubeconfig's `exec` credential plugin, by the ExecCredential protocol of client.authentication.k8s.io. */

import { once } from 'node:events';
import { abortable, withTimeout } from '../../../shared/client/resource.ts';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { readText } from '../../lib/response-body.ts';
import { killGroup, spawnGroup } from '../process-group.ts';
import { at, textAt } from './cloud-api.ts';
import type { Cluster, Plugin } from './kubeconfig.ts';

const TIMEOUT_MS = 30_000;
const MAX_OUTPUT_BYTES = 1024 * 1024;
const MAX_QUOTED_LENGTH = 500;
const MAX_AGE_MS = 3_600_000;
/** A credential must still be valid when the request arrives. */
const EXPIRY_MARGIN_MS = 10_000;

interface Credential {
  readonly token: string;
  readonly certificate: { readonly cert: string; readonly key: string } | undefined;
  readonly expiresAtMs: number;
}

interface Run {
  /** The plugin's settings. The kubeconfig can change between requests. */
  readonly key: string;
  readonly credential: Promise<Credential>;
  usableUntilMs: number;
}

export interface Authenticated {
  readonly request: Cluster['request'];
  /** Call after a 401, so that the next request gets a new credential. */
  invalidate(): void;
}

/** Invariant: concurrent requests share one run of the plugin, and a failure is not cached. */
export class PluginCredentials {
  readonly #clock: Clock;
  readonly #stopped: AbortSignal | undefined;
  #last: Run | undefined;

  /** @param stopped kills a running plugin */
  constructor(clock: Clock, stopped?: AbortSignal) {
    this.#clock = clock;
    this.#stopped = stopped;
  }

  /** Adds the credential of the cluster's plugin, if it has one, to its request settings. */
  async authenticate({ request, plugin }: Cluster, signal?: AbortSignal): Promise<Authenticated> {
    if (plugin === undefined) return { request, invalidate() {} };
    const run = this.#currentRun(plugin);
    const { token, certificate } = await abortable(run.credential, signal);
    const headers = { ...request.headers, ...(token !== '' && { authorization: `Bearer ${token}` }) };
    return {
      request: { ...request, headers, tls: { ...request.tls, ...certificate } },
      invalidate() {
        run.usableUntilMs = Number.NEGATIVE_INFINITY;
      },
    };
  }

  #currentRun(plugin: Plugin): Run {
    const clock = this.#clock;
    const key = JSON.stringify(plugin);
    if (this.#last?.key === key && clock.nowMs() < this.#last.usableUntilMs) return this.#last;
    const credential = withTimeout(clock, TIMEOUT_MS, this.#stopped, (signal) => outputOf(plugin, signal))
      .then((output) => parseCredential(output, plugin.apiVersion))
      .then(
        (parsed) => {
          run.usableUntilMs = Math.min(parsed.expiresAtMs - EXPIRY_MARGIN_MS, clock.nowMs() + MAX_AGE_MS);
          return parsed;
        },
        (cause: unknown) => {
          run.usableUntilMs = Number.NEGATIVE_INFINITY;
          throw new Error(`the credential plugin ${plugin.command} failed: ${messageOf(cause)}`, { cause });
        },
      );
    const run: Run = { key, credential, usableUntilMs: Number.POSITIVE_INFINITY };
    this.#last = run;
    return run;
  }
}

async function outputOf({ command, args, env, installHint }: Plugin, signal: AbortSignal): Promise<string> {
  const child = spawnGroup(command, args, { env });
  let errors = '';
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    errors = (errors + text).slice(-MAX_QUOTED_LENGTH);
  });
  try {
    const ended = Promise.all([
      child.stdout ? readText(child.stdout, MAX_OUTPUT_BYTES, 'it') : '',
      once(child, 'close'),
    ]);
    const [output, [code, killedBy]] = await abortable(ended, signal);
    if (code === 0) return output;
    throw new Error(killedBy ?? `exit status ${code}`);
  } catch (cause) {
    killGroup(child);
    // A descendant that has left the group could keep the pipes open.
    for (const pipe of [child.stdout, child.stderr]) pipe?.destroy();
    const parts = at(cause, 'code') === 'ENOENT' ? ['not found', installHint] : [messageOf(cause), errors];
    throw new Error(parts.flatMap((part) => part.trim() || []).join(': '), { cause });
  }
}

/** No error quotes the output, which may contain a credential. */
function parseCredential(output: string, apiVersion: string): Credential {
  let parsed: unknown;
  try {
    parsed = JSON.parse(output);
  } catch {
    throw new Error('its output is not JSON');
  }
  if (at(parsed, 'kind') !== 'ExecCredential' || at(parsed, 'apiVersion') !== apiVersion)
    throw new Error(`its output is not an ExecCredential of ${apiVersion}`);
  const field = (name: string) => textAt(parsed, 'status', name);
  const [token, cert, key] = [field('token'), field('clientCertificateData'), field('clientKeyData')];
  if ((cert === '') !== (key === '')) throw new Error('it returned only one of a certificate and its key');
  if (token === '' && cert === '') throw new Error('it returned neither a token nor a certificate');
  const expiry = at(parsed, 'status', 'expirationTimestamp');
  const expiresAtMs = expiry == null ? Number.POSITIVE_INFINITY : Date.parse(field('expirationTimestamp'));
  if (Number.isNaN(expiresAtMs)) throw new Error('its expirationTimestamp is not a time');
  return { token, certificate: cert === '' ? undefined : { cert, key }, expiresAtMs };
}
