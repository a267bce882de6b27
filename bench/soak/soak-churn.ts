/** The soak test's workload: short-lived applications, each under names that were never used before. */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent, type Dispatcher } from 'undici';
import { operatorHeaders } from '../../launch/programs.ts';

const LIFETIME_MS = 10_000;
/** Large enough to rotate a 16 MiB log segment in each window. */
const VALUE = randomBytes(24 * 1024);
/** Enough new strings to reset the servers' intern table in each window. */
const META_PAIRS = 40;
const POLICY = {
  Name: 'soak',
  Rules: 'key_prefix "app-" { policy = "write" }\nsession_prefix "" { policy = "write" }',
};

interface Caller {
  readonly origin: string;
  /** Defaults to the management token. */
  readonly token?: string;
}

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

/** Every method rejects on an error response or a missed change. */
export class Churn {
  requests = 0;
  readonly #pool = new Agent({ headersTimeout: 60_000, bodyTimeout: 60_000 });
  readonly #gateway: Caller;
  readonly #origins: readonly string[];
  readonly #checkPort: number;

  constructor(gateway: string, clients: readonly string[], checkPort: number) {
    this.#gateway = { origin: gateway };
    this.#origins = [gateway, ...clients];
    this.#checkPort = checkPort;
  }

  async createPolicy(): Promise<void> {
    await this.#call(this.#gateway, 'PUT', 'acl/policy', POLICY);
  }

  close(): Promise<void> {
    return this.#pool.destroy();
  }

  /** Adds an entry to the token caches of each process, faster than an application does. */
  async useTokenOnce(n: number, agents: readonly string[]): Promise<void> {
    const { AccessorID, SecretID: token } = await this.#createToken(`job-${n}`, false);
    // The token must have replicated even to a slow follower.
    await sleep(LIFETIME_MS);
    await this.#call({ ...this.#gateway, token }, 'GET', `catalog/service/job-${n}?stale`);
    for (const origin of agents) await this.#call({ origin, token }, 'GET', 'catalog/datacenters?cached');
    await this.#call(this.#gateway, 'DELETE', `acl/token/${AccessorID}`);
  }

  /**
   * Creates a token, a service with two checks, a session and a locked key, watches them and removes them.
   * Applications take turns at the gateway and the client agents. One in four crashes: it drops its watchers and
   * leaves its token, session and key to expire.
   */
  async runApplication(n: number): Promise<void> {
    const name = `app-${n}`;
    const crashes = n % 4 === 0;
    const { AccessorID, SecretID: token } = await this.#createToken(name, crashes);
    const caller = { origin: this.#origins[n % this.#origins.length] ?? '', token };
    const gateway = { ...this.#gateway, token };
    const key = `kv/${name}/lock`;
    await this.#call(caller, 'PUT', 'agent/service/register', this.#service(name));
    await this.#call(caller, 'PUT', `agent/check/pass/${name}-ttl`);
    const session = { Name: name, TTL: '20s', Behavior: 'delete' };
    const { ID } = JSON.parse(await this.#call(caller, 'PUT', 'session/create', session));
    if (!JSON.parse(await this.#call(caller, 'PUT', `${key}?acquire=${ID}`, VALUE)))
      throw new Error(`${name} did not acquire its lock`);

    const connection = new AbortController();
    const watchers = [
      this.#blockUntilEmpty(caller, `health/service/${name}`, connection.signal),
      this.#blockUntilEmpty(caller, `session/info/${ID}`, connection.signal),
      this.#streamUntilDeleted(gateway, `watch?kv=${name}/`, connection.signal),
    ].map((watcher) =>
      watcher.catch((error: unknown) => {
        if (error !== connection.signal.reason) throw error;
      }),
    );
    const live = async () => {
      await sleep(LIFETIME_MS);
      await this.#call(gateway, 'GET', `${key}?stale`);
      await this.#call(caller, 'GET', `health/service/${name}?cached`);
      await this.#call(caller, 'PUT', `session/renew/${ID}`);
      if (crashes) connection.abort();
      else await this.#call(caller, 'PUT', `session/destroy/${ID}`);
      await this.#call(caller, 'PUT', `agent/service/deregister/${name}`);
    };
    await Promise.all([live(), ...watchers]);
    if (!crashes) await this.#call(this.#gateway, 'DELETE', `acl/token/${AccessorID}`);
  }

  async #createToken(ServiceName: string, expires: boolean): Promise<Token> {
    const token = {
      Policies: [{ Name: POLICY.Name }],
      ServiceIdentities: [{ ServiceName }],
      ...(expires && { ExpirationTTL: '70s' }),
    };
    return JSON.parse(await this.#call(this.#gateway, 'PUT', 'acl/token', token));
  }

  #service(name: string): object {
    const pairs = Array.from({ length: META_PAIRS }, (_, i) => [`${name}-k${i}`, `${name}-v${i}`]);
    return {
      Name: name,
      Address: '127.0.0.1',
      Port: this.#checkPort,
      Tags: [name],
      Meta: Object.fromEntries(pairs),
      Checks: [
        { CheckID: `${name}-ttl`, TTL: '1m' },
        { CheckID: `${name}-http`, HTTP: `http://127.0.0.1:${this.#checkPort}/${name}`, Interval: '10s' },
      ],
    };
  }

  async #blockUntilEmpty(caller: Caller, path: string, signal: AbortSignal): Promise<void> {
    for (let index = '0', hasExisted = false; ;) {
      const { body, headers } = await this.#send(caller, 'GET', `${path}?index=${index}`, { signal });
      if ((await body.text()).trim() !== '[]') hasExisted = true;
      else if (hasExisted) return;
      index = String(headers['x-consul-index']);
    }
  }

  async #streamUntilDeleted(caller: Caller, path: string, signal: AbortSignal): Promise<void> {
    let events = '';
    for await (const chunk of (await this.#send(caller, 'GET', path, { signal })).body) {
      events = events.slice(-200) + chunk;
      if (events.includes('event: delete')) return;
      if (events.includes('event: refused')) break;
    }
    throw new Error(`${path} ended without a delete event: ${events}`);
  }

  async #call(caller: Caller, method: string, path: string, content?: object): Promise<string> {
    const body = Buffer.isBuffer(content) ? content : JSON.stringify(content);
    return (await this.#send(caller, method, path, { body })).body.text();
  }

  async #send(
    { origin, token }: Caller,
    method: string,
    path: string,
    options: Pick<Dispatcher.RequestOptions, 'body' | 'signal'>,
  ): Promise<Dispatcher.ResponseData> {
    this.requests++;
    const headers = token === undefined ? operatorHeaders() : { 'X-Consul-Token': token };
    const response = await this.#pool.request({ origin, method, path: `/v1/${path}`, headers, ...options });
    if (response.statusCode === 200) return response;
    throw new Error(`${method} ${origin}/v1/${path}: ${response.statusCode} ${await response.body.text()}`);
  }
}
