/**
 * Runs lock clients, each with its own session and connections. They append to a shared log on entering and
 * leaving the critical section.
 *
 * Usage: lock-contender.ts BASE_URL LOG_FILE NAME CLIENTS SECTIONS
 */

import { appendFileSync } from 'node:fs';
import { Agent, request } from 'undici';
import { operatorHeaders } from '../../../launch/programs.ts';

export const LOCK_KEY = 'contended/lock';
export const SESSION_TTL_SECONDS = 10;

/** Lines are appended atomically, so file order is event order. */
export type LogLine =
  /** Written after the lock was granted. */
  | { readonly what: 'enter'; readonly client: string; readonly session: string }
  /** The key's fencing indexes, read inside the critical section. */
  | {
      readonly what: 'fence';
      readonly session: string;
      readonly lockIndex: number;
      readonly modifyIndex: number;
    }
  /** Written before the lock is released. */
  | { readonly what: 'leave'; readonly client: string; readonly session: string }
  /** Written when a client finds that its session expired before it was renewed. */
  | { readonly what: 'expired'; readonly session: string }
  /** Written before the test destroys a client's session. */
  | { readonly what: 'destroy'; readonly session: string }
  /** Written after the test kills a contender process. */
  | { readonly what: 'kill'; readonly name: string };

interface Entry {
  readonly Session?: string;
  readonly LockIndex: number;
  readonly ModifyIndex: number;
}

interface Reply {
  readonly status: number;
  readonly index: string;
  readonly text: string;
}

/** Session renewal interval. */
export const RENEWAL_MS = 3000;
const HOLD_MS = 15;

export function writeLog(file: string, line: LogLine): void {
  appendFileSync(file, `${JSON.stringify(line)}\n`);
}

class Contender {
  readonly #connections = new Agent({ connections: 2 });
  readonly #base: string;
  readonly #log: string;
  readonly #client: string;
  #session = '';

  constructor(base: string, log: string, client: string) {
    this.#base = base;
    this.#log = log;
    this.#client = client;
  }

  /** Completes the critical section `sections` times. Attempts that lose the session do not count. */
  async run(sections: number): Promise<void> {
    await this.#openSession();
    const renewal = setInterval(
      () => void this.#send('PUT', `/v1/session/renew/${this.#session}`),
      RENEWAL_MS,
    );
    for (let done = 0; done < sections;) if (await this.#turn()) done++;
    clearInterval(renewal);
    await this.#send('PUT', `/v1/session/destroy/${this.#session}`);
    await this.#connections.close();
  }

  async #openSession(): Promise<void> {
    const session = { Name: this.#client, TTL: `${SESSION_TTL_SECONDS}s`, LockDelay: '0s' };
    const { status, text } = await this.#send('PUT', '/v1/session/create', JSON.stringify(session));
    if (status !== 200) throw new Error(`no session: ${status} ${text}`);
    this.#session = (JSON.parse(text) as { ID: string }).ID;
  }

  /** @returns whether the client held the lock for the entire critical section */
  async #turn(): Promise<boolean> {
    await this.#untilFree();
    const session = this.#session;
    const acquired = await this.#send('PUT', `/v1/kv/${LOCK_KEY}?acquire=${session}`, this.#client);
    if (acquired.status === 500 && acquired.text.includes('invalid session')) {
      await this.#openSession();
      return false;
    }
    if (acquired.status !== 200) throw new Error(`acquire: ${acquired.status} ${acquired.text}`);
    if (acquired.text !== 'true') return false;
    writeLog(this.#log, { what: 'enter', client: this.#client, session });
    const entry = await this.#read('?consistent');
    if (entry?.Session === session) {
      const { LockIndex: lockIndex, ModifyIndex: modifyIndex } = entry;
      writeLog(this.#log, { what: 'fence', session, lockIndex, modifyIndex });
    }
    await new Promise((resolve) => setTimeout(resolve, HOLD_MS));
    writeLog(this.#log, { what: 'leave', client: this.#client, session });
    const released = await this.#send('PUT', `/v1/kv/${LOCK_KEY}?release=${session}`, 'free');
    if (released.status === 200 && released.text === 'true') return true;
    const found = await this.#send('GET', `/v1/session/info/${session}?consistent`);
    if (found.status === 200 && found.text.trim() === '[]') writeLog(this.#log, { what: 'expired', session });
    return false;
  }

  async #untilFree(): Promise<void> {
    let index = '0';
    for (;;) {
      const reply = await this.#send('GET', `/v1/kv/${LOCK_KEY}?index=${index}&wait=10s`);
      if (entryOf(reply)?.Session === undefined) return;
      index = reply.index;
    }
  }

  async #read(query: string): Promise<Entry | undefined> {
    return entryOf(await this.#send('GET', `/v1/kv/${LOCK_KEY}${query}`));
  }

  async #send(method: 'GET' | 'PUT', path: string, body?: string): Promise<Reply> {
    const options = {
      method,
      headers: operatorHeaders(),
      dispatcher: this.#connections,
      ...(body === undefined ? {} : { body }),
    };
    const response = await request(`${this.#base}${path}`, options);
    const text = await response.body.text();
    return { status: response.statusCode, index: String(response.headers['x-consul-index']), text };
  }
}

function entryOf({ status, text }: Reply): Entry | undefined {
  if (status === 404) return undefined;
  if (status !== 200) throw new Error(`read: ${status} ${text}`);
  return (JSON.parse(text) as Entry[])[0];
}

if (import.meta.main) {
  const [base = '', log = '', name = '', clients = '0', sections = '0'] = process.argv.slice(2);
  const contenders = Array.from(
    { length: Number(clients) },
    (_, i) => new Contender(base, log, `${name}.${i}`),
  );
  await Promise.all(contenders.map((contender) => contender.run(Number(sections))));
}
