/** The model of idempotency keys: a key returns its first response to the same request, and nothing to any other. */

import * as fc from 'fast-check';
import { REQUEST_ID_HEADER } from '../../../shared/http/request-id.ts';
import type { HttpResponseText } from '../world/gateways.ts';
import { CLIENTS, type SecuredCluster } from './cluster.ts';

const oneOf = fc.constantFrom;
const actor = oneOf('a', 'b', 'management');
const write = oneOf('session', 'register', 'txn', 'token');
const via = oneOf('gateway', 'server2', ...CLIENTS);

export const keyStep = fc.oneof(
  fc.record({ kind: oneOf('write'), actor, write, via }),
  fc.record({ kind: oneOf('retry'), key: fc.nat(), via }),
  fc.record({
    kind: oneOf('reuse', 'reuse', 'use-up', 'settle'),
    key: fc.nat(),
    actor: oneOf('owner', 'owner', 'a', 'b', 'management', 'anonymous'),
    write: fc.option(write, { freq: 2 }),
    via,
  }),
);

export type KeyStep = typeof keyStep extends fc.Arbitrary<infer T> ? T : never;
type Write = typeof write extends fc.Arbitrary<infer T> ? T : never;
type Request = readonly [path: string, body: object];

interface Key {
  readonly session: { readonly id: string; last: number };
  readonly sequence: number;
  readonly token: string;
  readonly write: Write;
  readonly request: Request;
  readonly response: HttpResponseText;
}

const REFUSAL = /^409 (?:Unknown write session[^"]*|This request ID was used for a different request)$/;
const DENIAL = /^403 Permission denied|^409 \{"Results":null,.*Permission denied/;

export class KeyModel {
  readonly #cluster: SecuredCluster;
  readonly #sessions = new Map<string, Key['session']>();
  #keys: Key[] = [];
  #requests = 0;

  constructor(cluster: SecuredCluster) {
    this.#cluster = cluster;
  }

  /** Write sessions survive a restore, but not the loss of all servers. */
  forget(): void {
    this.#sessions.clear();
    this.#keys = [];
  }

  /** @param tokens the valid secrets by actor */
  async run(step: KeyStep, tokens: Readonly<Record<string, string>>): Promise<void> {
    if (step.kind === 'write') return this.#write(tokens[step.actor] ?? '', step);
    const keys = this.#keys.filter(({ token }) => Object.values(tokens).includes(token));
    const key = keys[step.key % keys.length];
    if (key === undefined) return;
    const { session } = key;
    if (step.kind === 'retry') {
      const response = await this.#send(key.request, key.token, `${session.id}.${key.sequence}.1`, step.via);
      if (describe(response) === describe(key.response)) return;
      throw new Error(`retry of ${key.write}: expected ${describe(key.response)}, got ${describe(response)}`);
    }
    const token = step.actor === 'owner' ? key.token : (tokens[step.actor] ?? '');
    // The owner may use and settle its own keys.
    if (token === key.token && step.kind !== 'reuse') return;
    const isSameRequest = step.write === null && token !== key.token;
    const request = isSameRequest ? key.request : this.#newRequest(step.write ?? key.write, step.actor);
    const sequence = { reuse: key.sequence, 'use-up': session.last + 1, settle: 1_000_000 }[step.kind];
    const id = `${session.id}.${sequence}.${step.kind === 'settle' ? sequence : 1}`;
    const outcome = describe(await this.#send(request, token, id, step.via));
    // Authorization precedes the check of a new key, and an agent authorizes a registration itself.
    if (!REFUSAL.test(outcome) && !DENIAL.test(outcome))
      throw new Error(`${step.kind} of a ${key.write} key by ${step.actor}: got ${outcome}`);
  }

  async #write(token: string, step: Extract<KeyStep, { kind: 'write' }>): Promise<void> {
    const session = this.#sessions.get(token) ?? { id: await this.#open(token), last: 0 };
    this.#sessions.set(token, session);
    // Teams may write neither keys nor tokens, and their permission to register changes.
    const write = step.actor === 'management' ? step.write : 'session';
    const request = this.#newRequest(write, step.actor);
    const sequence = ++session.last;
    const response = await this.#send(request, token, `${session.id}.${sequence}.1`, step.via);
    if (response.status !== 200) throw new Error(`first use of a ${write} key: got ${describe(response)}`);
    this.#keys.push({ session, sequence, token, write, request, response });
  }

  async #open(token: string): Promise<string> {
    return (await this.#cluster.ok<{ ID: string }>('PUT', 'internal/proconsul/write-session', { token })).ID;
  }

  /** Differs from all earlier requests. Except for a registration, a second application would change the response. */
  #newRequest(write: Write, actor: string): Request {
    const name = `${actor}-keyed-${++this.#requests}`;
    const requests: Record<Write, Request> = {
      session: ['session/create', { Name: name }],
      register: ['agent/service/register', { Name: name, Check: { TTL: '24h' } }],
      txn: ['txn', [{ KV: { Verb: 'set', Key: name } }]],
      token: ['acl/token', { Description: name }],
    };
    return requests[write];
  }

  #send([path, body]: Request, token: string, id: string, via: string): Promise<HttpResponseText> {
    const headers = [REQUEST_ID_HEADER, id, 'X-Proconsul-Floating', '1'];
    return this.#cluster.call('PUT', path, { token, body, via, headers });
  }
}

function describe({ status, text }: HttpResponseText): string {
  return `${status} ${text.replace(/^(?:rpc error making call: )+/, '')}`;
}
