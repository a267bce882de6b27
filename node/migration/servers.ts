/** The importer's connection to a cluster, which moves to another server when the one in use fails. */

import { withTimeout } from '../../shared/client/resource.ts';
import { failedWith, type RawResponse, type RequestInput } from '../../shared/client/transport.ts';
import { pause } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { type ApiClient, methodsOver, requestError } from '../cli-runtime/api-client.ts';
import type { CliIo } from '../cli-runtime/io.ts';
import { isPoolRestricted } from '../lib/restricted-pool.ts';
import { list } from './sources/contents.ts';

const PROBE_INTERVAL_MS = 1000;
const PROBE_TIMEOUT_MS = 4000;
/** After this long without a response to a probe, the other servers are probed too, in case it times out. */
const HEDGE_MS = 2000;
const DISCOVERY_INTERVAL_MS = 30_000;
/** Long enough to list a large cluster's keys. Probes detect a dead server sooner. */
const REQUEST_TIMEOUT_MS = 120_000;
/** A shorter outage may be a slow server, whose requests should be left to finish. */
const MAX_OUTAGE_MS = 10_000;

/** What the importer knows about a cluster's servers. */
export interface Membership {
  /** Raft addresses. */
  readonly peers: readonly string[];
  readonly datacenter: string;
}

/** The connection flags of another server. */
type Address = Readonly<Record<string, string>> & { readonly 'http-addr': string };

class Silence extends Error {}

/** Invariant: aborting `#requests` ends all requests to `#current`. */
export class Servers {
  /** A read is repeated once on another server. A write is not: the next pass finds out whether it was applied. */
  readonly client: ApiClient;
  readonly #given: ApiClient;
  readonly #label: string;
  readonly #io: CliIo;
  #current: ApiClient;
  #requests = new AbortController();
  #peers: readonly string[] = [];
  #others: readonly Address[] = [];
  #checking: Promise<string | undefined> | undefined;
  #outageSinceMs: number | undefined;
  /** The number of requests so far, and the highest ordinal of one that has succeeded. */
  #sent = 0;
  #lastAnswered = 0;

  /**
   * Probes the cluster until `io.interrupted`, which also ends all requests.
   *
   * @param known the servers of an earlier run, in case `given` is down
   */
  static async connect(given: ApiClient, label: string, io: CliIo, known?: Membership): Promise<Servers> {
    const servers = new Servers(given, label, io);
    if (known !== undefined) servers.#adopt(known, []);
    const outage = await servers.check();
    if (outage !== undefined) throw new Error(`Cannot start: ${outage}`);
    await servers.#discover();
    void servers.#monitor();
    return servers;
  }

  private constructor(given: ApiClient, label: string, io: CliIo) {
    this.#given = given;
    this.#current = given;
    this.#label = label;
    this.#io = io;
    const transport = { send: (input: RequestInput) => this.#send(input), stream: given.stream };
    this.client = { ...given, ...methodsOver(transport, io) };
  }

  /** Finds a server that knows a leader. @returns the reason if there is none */
  check(): Promise<string | undefined> {
    this.#checking ??= this.#failOver().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  async #send(input: RequestInput, isRepeated = false): Promise<RawResponse> {
    const { clock, interrupted } = this.#io;
    const { signal: own = interrupted, waitMs = 0 } = input.options ?? {};
    const parent = AbortSignal.any([own, interrupted, this.#requests.signal]);
    const ordinal = ++this.#sent;
    try {
      const response = await withTimeout(clock, REQUEST_TIMEOUT_MS + waitMs, parent, (signal) =>
        this.#current.send({ ...input, options: { ...input.options, signal } }),
      );
      this.#lastAnswered = Math.max(this.#lastAnswered, ordinal);
      return response;
    } catch (error) {
      if (own.aborted || interrupted.aborted || !isUnavailable(error)) throw error;
      const outage = await this.check();
      if (outage === undefined && input.method === 'GET' && !isRepeated) return this.#send(input, true);
      throw requestError(0, outage ?? messageOf(error));
    }
  }

  async #failOver(): Promise<string | undefined> {
    const { clock, interrupted, out } = this.#io;
    const [current, sent] = [this.#current, this.#sent];
    const [hasFailed, isDecided] = [new AbortController(), new AbortController()];
    const signal = AbortSignal.any([interrupted, isDecided.signal]);
    const first = this.#requireLeader(current, signal).catch((error: unknown) => {
      // Leaving a server that is merely busy would restart the work that keeps it busy. Earlier requests
      // prove nothing, because blocking queries still return when only the packets to the server are lost.
      if (error instanceof Silence && this.#lastAnswered > sent) return current;
      hasFailed.abort();
      throw error;
    });
    const hedge = pause(clock, HEDGE_MS, AbortSignal.any([signal, hasFailed.signal]));
    const others = [undefined, ...this.#others]
      .filter((address) => (address?.['http-addr'] ?? this.#given.origin) !== current.origin)
      .map(async (address) => {
        await hedge;
        signal.throwIfAborted();
        return address === undefined ? this.#requireLeader(this.#given, signal) : this.#open(address, signal);
      });
    const fallback = Promise.any([first, ...others]);
    try {
      const server = await first.catch(() => fallback);
      this.#outageSinceMs = undefined;
      if (server === current) return undefined;
      out(`Using the server ${server.origin} of ${this.#label}\n`);
      this.#use(server);
      return undefined;
    } catch (error) {
      this.#outageSinceMs ??= clock.monotonicMs();
      if (clock.monotonicMs() - this.#outageSinceMs > MAX_OUTAGE_MS) this.#use(current);
      return `cannot reach ${this.#label}: ${messageOf((error as AggregateError).errors[0])}`;
    } finally {
      isDecided.abort();
    }
  }

  #use(server: ApiClient): void {
    const requests = this.#requests;
    [this.#current, this.#requests] = [server, new AbortController()];
    requests.abort();
  }

  /** The address is a guess, so it gets the token only after it has shown that it belongs to the cluster. */
  async #open(address: Address, signal: AbortSignal): Promise<ApiClient> {
    const anonymous = await this.#given.with({ ...address, token: '', 'token-file': '' });
    const [peers] = await Promise.all([
      this.#probe<string[]>(anonymous, 'status/peers', signal),
      this.#requireLeader(anonymous, signal),
    ]);
    if (!peers.some((peer) => this.#peers.includes(peer))) throw new Error('it belongs to another cluster');
    return this.#given.with(address);
  }

  async #requireLeader(server: ApiClient, signal: AbortSignal): Promise<ApiClient> {
    if (await this.#probe<string>(server, 'status/leader', signal)) return server;
    throw new Error(`${server.origin ?? 'the agent'} has no leader`);
  }

  #probe<T>(server: ApiClient, path: string, parent: AbortSignal): Promise<T> {
    return withTimeout(this.#io.clock, PROBE_TIMEOUT_MS, parent, async (signal) => {
      try {
        return (await server.read<T>(`/v1/${path}`, {}, { signal })).value;
      } catch (error) {
        if (!signal.aborted) throw error;
        throw new Silence(
          `${server.origin ?? 'the agent'} did not respond within ${PROBE_TIMEOUT_MS / 1000} s`,
        );
      }
    });
  }

  async #monitor(): Promise<void> {
    const { clock, err, interrupted } = this.#io;
    let discoveredMs = clock.monotonicMs();
    let last: string | undefined;
    void this.#reportUnusable();
    while (!interrupted.aborted) {
      const outage = await this.check();
      if (outage !== undefined && outage !== last && !interrupted.aborted) err(`Trying again: ${outage}\n`);
      last = outage;
      if (outage === undefined && clock.monotonicMs() - discoveredMs > DISCOVERY_INTERVAL_MS) {
        discoveredMs = clock.monotonicMs();
        // After a failure, the known servers stay in use.
        this.#discover().catch(() => undefined);
      }
      await pause(clock, PROBE_INTERVAL_MS, interrupted);
    }
  }

  async #discover(): Promise<void> {
    const [peers, [datacenter = ''], pool] = await Promise.all([
      this.client.get<string[]>('/v1/status/peers'),
      this.client.get<string[]>('/v1/catalog/datacenters'),
      this.client.get('/v1/internal/proconsul/pool').catch((error: unknown) => {
        // Consul does not advertise HTTP addresses.
        if (isUnavailable(error)) throw error;
      }),
    ]);
    const field = this.#given.origin?.startsWith('https:') ? 'httpsAddress' : 'httpAddress';
    const servers = list(pool).filter((agent) => agent.role === 'server' && agent[field]);
    const advertised = servers.map((agent) => String(agent[field]));
    // Any member can claim to be a server.
    const hosts = new Set(peers.map((peer) => URL.parse(`http://${peer}`)?.hostname));
    const onPeers = advertised.filter((url) => hosts.has(URL.parse(url)?.hostname));
    const keepsToPeers = onPeers.length < advertised.length && (await this.#isRestricted());
    this.#adopt({ peers, datacenter }, keepsToPeers ? onPeers : advertised);
  }

  async #isRestricted(): Promise<boolean> {
    const self = await this.client.get('/v1/agent/self').catch((error: unknown) => {
      // The token may lack `agent:read`.
      if (isUnavailable(error)) throw error;
    });
    return isPoolRestricted(this.#current, Object(self).DebugConfig);
  }

  /** A server that advertises no HTTP address is expected on the scheme and port of the given address. */
  #adopt({ datacenter, peers }: Membership, advertised: readonly string[]): void {
    const given = URL.parse(this.#given.origin ?? '');
    if (given === null) return;
    const isTls = given.protocol === 'https:';
    const port = Number(given.port) || (isTls ? 443 : 80);
    const guessed = peers.map((peer) => `${given.protocol}//${peer.replace(/\d+$/, String(port))}`);
    // Consul's server certificates usually name no IP address.
    const names = isTls ? [{}, { 'tls-server-name': `server.${datacenter}.consul` }] : [{}];
    this.#peers = peers;
    this.#others = [...new Set(advertised.length > 0 ? advertised : guessed)]
      .filter((origin) => origin !== this.#given.origin)
      .flatMap((origin) => names.map((name) => ({ ...name, 'http-addr': origin })));
  }

  /** An operator should learn about a missing fallback before it is needed. */
  async #reportUnusable(): Promise<void> {
    const { err, interrupted } = this.#io;
    for (const [origin, addresses] of Map.groupBy(this.#others, (address) => address['http-addr']))
      await Promise.any(addresses.map((address) => this.#open(address, interrupted))).catch(
        ({ errors: [error] }: AggregateError) => {
          if (!interrupted.aborted)
            err(`Warning: cannot use the server ${origin} of ${this.#label}: ${messageOf(error)}\n`);
        },
      );
  }
}

/** After a leader change, a write may still be applied, or succeeds on another server. */
function isUnavailable(error: unknown): boolean {
  return failedWith(error, 'no-response', 'connection-limit', 'no-leader', 'leader-change', 'unavailable');
}
