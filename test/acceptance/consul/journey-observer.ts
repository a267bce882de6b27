/**
 * The application of journey.test.ts. Through the gateway it registers, sends heartbeats, looks itself up and holds a lock
 * against rivals, and it watches Prometheus's targets. It prints each observation. `lost` starts a broken promise, and
 * `failed` a request that got an error.
 */

import { existsSync } from 'node:fs';
import { pause, realEnv } from '../../../shared/env.ts';
import { request, requestJson, requestText } from '../../../shared/testing/request.ts';

const [token = ''] = process.argv.slice(2);
const { clock } = realEnv;
/** The application's gateway, the one that lists both clusters, and the new cluster's. */
const PORTS = { own: 8510, mixed: 8520, moved: 8500 };
const say = (line: string) => process.stdout.write(`${line}\n`);
const rest = () => pause(clock, 250);
const urlOf = (path: string, port = PORTS.own) => `http://127.0.0.1:${port}/v1/${path}`;
const put = <T>(path: string, body: unknown = '', port = PORTS.own) =>
  requestJson<T>(urlOf(path, port), { token, body });

const APP = {
  ID: 'app-1',
  Name: 'app',
  Address: '10.0.0.6',
  Port: 80,
  Check: { TTL: '1h', Status: 'passing' },
};

async function repeat(name: string, step: () => Promise<unknown>): Promise<never> {
  for (; ; await rest()) await step().catch((error: unknown) => say(`failed ${name}: ${error}`));
}

async function beat(): Promise<void> {
  try {
    await put('agent/check/pass/service:app-1');
    say('beat');
  } catch {
    await put('agent/service/register', APP);
    say('registered');
  }
}

let hasFound = false;
async function look(): Promise<void> {
  const isFound = (await requestJson<unknown[]>(urlOf('health/service/app?passing'), { token })).length > 0;
  if (hasFound) say(isFound ? 'found' : 'lost instance');
  hasFound ||= isFound;
}

let hasTarget = false;
async function watchTargets(): Promise<void> {
  // Prometheus may still be starting.
  const targets = await requestText('http://127.0.0.1:9090/api/v1/targets').catch(String);
  const isFound = targets.includes(`${APP.Address}:${APP.Port}`);
  if (hasTarget) say(isFound ? 'target' : 'lost target');
  hasTarget ||= isFound;
}

const LOCK = 'kv/app/lock';
const TTL_MS = 15_000;
/** The operator's step "stop the lock holders" lasts while this file exists. */
const isToldToStop = () => existsSync('stop-holders');
/** The contenders that believe that they have the lock. */
const owners = new Set<Contender>();

class Contender {
  readonly #name: string;
  readonly #port: number;
  #session = '';
  /** Until then, no server may expire the session. */
  #validUntilMs = 0;

  constructor(name: string, port: number) {
    this.#name = name;
    this.#port = port;
  }

  /** Keeps the lock until it is told to stop. */
  async hold(): Promise<void> {
    if (!(await this.#acquire())) return;
    for (let index = '0'; !isToldToStop();) {
      try {
        const { headers, status, text } = await request(this.#url(`${LOCK}?index=${index}&wait=500ms`), {
          token,
        });
        if (status !== 200 && status !== 404) throw new Error(`${status} ${text}`);
        if (status === 404 || JSON.parse(text)[0].Session !== this.#session) return this.#lose('its key');
        if (!(await this.#renew())) return this.#lose('its session');
        index = headers.get('x-consul-index') ?? '0';
        say('holding');
      } catch (error) {
        say(`failed ${this.#name}: ${error}`);
        if (clock.monotonicMs() > this.#validUntilMs) return this.#lose('time');
        await rest();
      }
    }
    await this.#release();
  }

  /** Gives the lock back after a moment, so that the holder can regain it. */
  async challenge(): Promise<void> {
    if (!(await this.#acquire())) return;
    await pause(clock, 50);
    await this.#release();
  }

  async #acquire(): Promise<boolean> {
    if (!(await this.#renew())) {
      // Both clusters have a server of this name. A session on a client would keep it from moving.
      const session = { Node: 'server1', TTL: `${TTL_MS}ms` };
      this.#session = (await put<{ ID: string }>('session/create', session, this.#port)).ID;
      await this.#renew();
    }
    const isAcquired = await put<boolean>(`${LOCK}?acquire=${this.#session}`, this.#name, this.#port);
    if (isAcquired && owners.add(this).size > 1) say(`lost exclusion to ${this.#name}`);
    say(`${isAcquired ? 'acquired' : 'refused'} ${this.#name}`);
    return isAcquired;
  }

  /** @returns false if the cluster does not know the session */
  async #renew(): Promise<boolean> {
    if (this.#session === '') return false;
    const startMs = clock.monotonicMs();
    const { status, text } = await request(this.#url(`session/renew/${this.#session}`), { token, body: '' });
    if (status === 404) return false;
    if (status !== 200) throw new Error(`${status} ${text}`);
    this.#validUntilMs = startMs + TTL_MS;
    return true;
  }

  async #release(): Promise<void> {
    owners.delete(this);
    await put(`${LOCK}?release=${this.#session}`, this.#name, this.#port);
  }

  #lose(what: string): void {
    owners.delete(this);
    say(`lost lock: ${what}`);
  }

  #url(path: string): string {
    return urlOf(path, this.#port);
  }
}

/** The guide stops a lock's users in Consul while its key moves. */
function inConsul(name: string, port: number, step: 'hold' | 'challenge'): Promise<never> {
  const contender = new Contender(name, port);
  return repeat(name, async () => (isToldToStop() ? say(`stopped ${name}`) : contender[step]()));
}

const moved = new Contender('moved', PORTS.moved);
await Promise.all([
  repeat('heartbeat', beat),
  repeat('lookup', look),
  repeat('Prometheus', watchTargets),
  inConsul('holder', PORTS.own, 'hold'),
  inConsul('rival', PORTS.own, 'challenge'),
  inConsul('mixed', PORTS.mixed, 'challenge'),
  repeat('moved', () => moved.challenge()),
]);
