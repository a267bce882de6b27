/** One gossip pool, LAN or WAN: binds the membership cores to sockets, clock, snapshot and keyring files. */

import { isIP } from 'node:net';
import { type Env, shuffle, sleep } from '../../shared/env.ts';
import { listErrors, messageOf } from '../../shared/errors.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import { parseIp } from '../../shared/formats/ip.ts';
import type { Logger } from '../../shared/log.ts';
import type { Coordinate } from '../../shared/model/coordinate.ts';
import type { Metrics } from '../lib/metrics.ts';
import { OWN_VERSIONS } from './codec/messages.ts';
import { encodeSerfMessage, encodeTags, keyRequest } from './codec/serf-messages.ts';
import { collectSwim, type GossipSamples, gossipSamples } from './gossip-metrics.ts';
import { Keyring, readKeyringFile, replaceKeyringFile, writeKeyringFile } from './keyring.ts';
import { PoolDriver } from './pool-driver.ts';
import { aliveNames, awaitRejoiningMembers } from './rejoining-members.ts';
import { RemoteServers } from './remote-servers.ts';
import { KEY_QUERY, summarizeKeyResponses } from './serf/key-queries.ts';
import { USER_EVENT_SIZE_LIMIT } from './serf/serf.ts';
import { originCoordinate } from './serf/vivaldi.ts';
import { SnapshotFile } from './snapshot-file.ts';
import { StateExchange } from './state-exchange.ts';
import { createSocketTransport, type Endpoint, type GossipTransport } from './transport.ts';
import type {
  GossipConfig,
  GossipEvent,
  GossipMember,
  GossipPool,
  KeyOperation,
  KeyOperationResult,
  PeekedMembers,
  RecordedAddress,
} from './types.ts';

const BROADCAST_TIMEOUT_MS = 5000;
/** A fallback only: the query's own timeout is much shorter. */
const KEY_OPERATION_TIMEOUT_MS = 120_000;
/** Maximum absent members that the result of a key operation names. */
const MAX_NAMED_MEMBERS = 8;
/** Maximum concurrent join attempts. */
const JOIN_PARALLELISM = 8;
const PEEK_TIMEOUT_MS = 3000;

export interface GossipDeps {
  readonly env: Env;
  /** Lines appear under `….serf.lan` and `….memberlist.lan` (or `wan`). */
  readonly log: Logger;
  /** Defaults to real sockets. */
  readonly transport?: GossipTransport;
  readonly metrics?: Metrics;
}

export function createGossipPool(config: GossipConfig, deps: GossipDeps): GossipPool {
  return new Pool(config, deps);
}

/** Invariant: `#driver` and `#exchange` are both set from the end of `start` on; nothing is sent before or after shutdown. */
class Pool implements GossipPool {
  readonly #config: GossipConfig;
  readonly #env: Env;
  readonly #log: Logger;
  readonly #serfLog: Logger;
  readonly #swimLog: Logger;
  readonly #transport: GossipTransport;
  readonly #metrics: Metrics | undefined;
  readonly #samples: GossipSamples | undefined;
  readonly #listeners = new Set<(event: GossipEvent) => void>();
  #tags: Readonly<Record<string, string>>;
  #driver: PoolDriver | undefined;
  #exchange: StateExchange | undefined;
  #snapshot: SnapshotFile | undefined;
  #remoteServers: RemoteServers | undefined;
  #boundPort = 0;
  #startMs = 0;
  #keyringSave: Promise<void> | undefined;
  #leaving: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  constructor(config: GossipConfig, deps: GossipDeps) {
    this.#config = config;
    this.#env = deps.env;
    this.#log = deps.log;
    this.#serfLog = deps.log.named('serf').named(config.pool);
    this.#swimLog = deps.log.named('memberlist').named(config.pool);
    this.#transport = deps.transport ?? createSocketTransport(deps.env.clock);
    this.#tags = config.tags;
    this.#metrics = deps.metrics;
    this.#samples = deps.metrics && gossipSamples(deps.metrics, config.pool);
  }

  async start(): Promise<void> {
    const config = this.#config;
    const meta = encodeTags(config.tags);
    const advertised = config.advertiseAddress === '' ? config.bindAddress : config.advertiseAddress;
    const address = parseIp(advertised);
    if (address === undefined) throw new Error(`Failed to parse advertise address: ${advertised}`);
    const keyring = new Keyring(await this.#initialKeys());
    this.#boundPort = await this.#transport.bind(config.bindAddress, config.bindPort, {
      onPacket: (packet, from) => this.#driver?.onPacket(packet, from),
      onStream: (stream) => {
        if (this.#exchange === undefined) stream.destroy();
        else void this.#exchange.serve(stream);
      },
      onError: (error) => this.#swimLog.error('memberlist: socket error', { error: error.message }),
    });
    try {
      this.#snapshot = await this.#openSnapshot();
    } catch (thrown) {
      await this.#transport.close();
      throw thrown;
    }
    if (config.remoteServersPath !== undefined)
      this.#remoteServers = new RemoteServers(config.remoteServersPath, this.#env.clock, this.#serfLog);
    const setup = { config, env: this.#env, log: this.#log, transport: this.#transport };
    const driver = new PoolDriver({
      ...setup,
      address,
      port: config.advertisePort === 0 ? this.#boundPort : config.advertisePort,
      bindPort: this.#boundPort,
      meta,
      keyring,
      clocks: this.#snapshot?.previous.clocks ?? { member: 0n, event: 0n, query: 0n },
      remembered: this.#remoteServers && (await this.#remoteServers.load()),
      samples: this.#samples,
      hooks: {
        onEvent: (event) => this.#onEvent(event),
        onMemberClockAdvanced: () => this.#snapshot?.scheduleFlush(),
        onQuerySeen: (lTime) => this.#snapshot?.recordQuery(lTime),
        saveKeyring: (keys) => {
          this.#keyringSave = this.#saveKeyring(keys);
        },
        tcpPing: (effect) => void this.#exchange?.tcpPing(effect),
        pushPull: (effect) => void this.#periodicPushPull(effect.name, effect),
        reconnect: (effect) => void this.#reconnect(effect),
      },
    });
    this.#driver = driver;
    if (this.#metrics !== undefined) collectSwim(this.#metrics, config.pool, driver.swim);
    this.#exchange = new StateExchange(driver, { ...setup, samples: this.#samples });
    this.#startMs = this.#env.clock.monotonicMs();
    driver.start();
    // The remembered members are listed only now, so an earlier event would save a list without them.
    const save = () => this.#remoteServers?.save(this.members(), this.#tags.dc);
    this.#listeners.add(save);
    save();
  }

  async join(
    addresses: readonly string[],
    ignoreOldEvents: boolean,
    onFailure?: (text: string) => void,
  ): Promise<number> {
    const driver = this.#running();
    if (driver.serf.state !== 'alive') throw new Error("Serf can't Join after Leave or Shutdown");
    const reached = await this.#contact(addresses, ignoreOldEvents, onFailure);
    if (reached > 0) driver.feedSerf({ kind: 'announce-join' });
    return reached;
  }

  async peek(addresses: readonly string[]): Promise<PeekedMembers> {
    const { clock, random } = this.#env;
    const failures: string[] = [];
    const lists: GossipMember[][] = [];
    const sample = <T>(items: readonly T[]) => shuffle(random, [...items]).slice(0, JOIN_PARALLELISM);
    const fetchList = async (to: Endpoint): Promise<void> => {
      try {
        lists.push((await this.#exchange?.peek(to, PEEK_TIMEOUT_MS)) ?? []);
      } catch (thrown) {
        failures.push(messageOf(thrown));
      }
    };
    const fetched = Promise.all(
      sample(addresses).map(async (address) =>
        Promise.all(sample(await this.#resolve(address, failures, 'debug')).map(fetchList)),
      ),
    );
    // A name lookup has no timeout of its own.
    const isInTime = await Promise.race([fetched.then(() => true), sleep(clock, PEEK_TIMEOUT_MS)]);
    const isComplete = isInTime === true && failures.length === 0;
    const isRefused = failures.some((failure) => failure.endsWith('connection refused'));
    return { members: lists.flat(), isComplete, ...(isRefused && { isRefused }) };
  }

  leave(): Promise<void> {
    this.#leaving ??= this.#leave();
    return this.#leaving;
  }

  shutdown(): Promise<void> {
    this.#closing ??= this.#shutdown();
    return this.#closing;
  }

  members(): readonly GossipMember[] {
    return this.#driver?.serf.members() ?? [];
  }

  isSuspect(name: string): boolean {
    return this.#driver?.swim.isSuspect(name) ?? false;
  }

  localMember(): GossipMember {
    const { nodeName: name, advertiseAddress, bindAddress, advertisePort, bindPort } = this.#config;
    const known = this.#driver?.serf.member(name);
    if (known !== undefined) return known;
    const address = advertiseAddress === '' ? bindAddress : advertiseAddress;
    const port = advertisePort === 0 ? bindPort : advertisePort;
    return { name, address, port, tags: this.#tags, status: 'none', versions: OWN_VERSIONS };
  }

  setTags(tags: Readonly<Record<string, string>>): void {
    const meta = encodeTags(tags);
    this.#tags = tags;
    this.#running().feedSwim({ kind: 'set-meta', meta });
  }

  async forceLeave(name: string, prune: boolean): Promise<void> {
    const driver = this.#running();
    if (driver.serf.member(name) === undefined) throw new Error(`No node found with name '${name}'`);
    const token = driver.nextToken();
    const sent = driver.waitFor(`force-leave ${token}`, BROADCAST_TIMEOUT_MS);
    driver.feedSerf({ kind: 'force-leave', name, prune, token });
    await sent;
  }

  fireEvent(name: string, payload: Uint8Array, coalesce: boolean): void {
    const driver = this.#running();
    const limit = USER_EVENT_SIZE_LIMIT;
    if (Buffer.byteLength(name) + payload.length > limit)
      throw new Error(`user event exceeds configured limit of ${limit} bytes before encoding`);
    const lTime = driver.serf.eventClock;
    const encoded = encodeSerfMessage({ type: 'user-event', lTime, name, payload, coalesce });
    if (encoded.length > limit)
      throw new Error(`encoded user event exceeds configured limit of ${limit} bytes after encoding`);
    driver.feedSerf({ kind: 'fire-event', name, payload: new Uint8Array(payload), coalesce });
  }

  coordinate(): Coordinate {
    return this.#driver?.serf.coordinate() ?? originCoordinate();
  }

  coordinateOf(name: string): Coordinate | undefined {
    return this.#driver?.serf.coordinateOf(name);
  }

  stats(): Readonly<Record<string, string>> {
    const driver = this.#running();
    const own = driver.serf.stats();
    const encrypted = String(!driver.security.keyring.isEmpty);
    return { ...own, encrypted, health_score: String(driver.swim.healthScore) };
  }

  gossipKeys(): readonly Uint8Array[] {
    return this.#driver?.security.keyring.keys ?? [];
  }

  async keyOperation(
    operation: KeyOperation,
    key: Uint8Array,
    relayFactor: number,
  ): Promise<KeyOperationResult> {
    const driver = this.#running();
    const restart = { atMs: this.#startMs, names: [...(this.#snapshot?.previous.alive.keys() ?? [])] };
    const absent = await awaitRejoiningMembers(this, restart, this.#env.clock);
    const expected = [...aliveNames(this), ...absent];
    if (!driver.isRunning) return summarizeKeyResponses(new Map(), expected);
    const token = driver.nextToken();
    const responses = driver.waitFor(`query ${token}`, KEY_OPERATION_TIMEOUT_MS);
    const payload = keyRequest.encode({ key });
    driver.feedSerf({ kind: 'query', name: KEY_QUERY[operation], payload, relayFactor, token });
    const received = await responses;
    const result = summarizeKeyResponses(received, expected);
    const reason = `not yet rejoined after the restart of ${this.#config.nodeName}`;
    const reasons = absent
      .filter((name) => !received.has(name))
      .slice(0, MAX_NAMED_MEMBERS)
      .map((name) => [name, reason]);
    return { ...result, messages: { ...result.messages, ...Object.fromEntries(reasons) } };
  }

  subscribe(listener: (event: GossipEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async rejoinFromSnapshot(): Promise<number> {
    const driver = this.#running();
    const self = this.localMember();
    // Containers can exchange their addresses in a restart.
    const previous = [...(this.#snapshot?.previous.alive ?? [])].filter(
      ([name, address]) => name !== self.name && address !== joinHostPort(self.address, self.port),
    );
    for (const [name, address] of shuffle(this.#env.random, previous)) {
      if (!driver.isRunning || driver.serf.state !== 'alive') return 0;
      this.#serfLog.info(`serf: Attempting re-join to previously known node: ${name}: ${address}`);
      try {
        await this.#contact([address], false);
        this.#serfLog.info(`serf: Re-joined to previously known node: ${name}: ${address}`);
        return 1;
      } catch (thrown) {
        this.#serfLog.debug(`serf: Re-join to ${name} failed`, { error: messageOf(thrown) });
      }
    }
    if (previous.length > 0) this.#serfLog.warn('serf: Failed to re-join any previously known node');
    return 0;
  }

  recordedAddress(name: string): RecordedAddress | undefined {
    return this.#snapshot?.addressOf(name);
  }

  /** @throws Error listing every failure if no address was reached */
  async #contact(
    addresses: readonly string[],
    ignoreOldEvents: boolean,
    onFailure?: (text: string) => void,
  ): Promise<number> {
    const failures: string[] = [];
    let reached = 0;
    let workers = 0;
    const queue: Endpoint[] = [];
    const worker = async () => {
      workers += 1;
      for (let to = queue.shift(); to !== undefined; to = queue.shift()) {
        try {
          await this.#exchange?.pushPull(to, { isJoin: true, ignoreOldEvents });
          reached += 1;
        } catch (thrown) {
          failures.push(`Failed to join ${joinHostPort(to.host, to.port)}: ${messageOf(thrown)}`);
          this.#swimLog.debug(
            `memberlist: Failed to join ${joinHostPort(to.host, to.port)}: ${messageOf(thrown)}`,
          );
        }
      }
      workers -= 1;
    };
    // A slow lookup must not delay the other addresses.
    await Promise.all(
      addresses.map(async (address) => {
        queue.push(...(await this.#resolve(address, failures)));
        await Promise.all(Array.from({ length: JOIN_PARALLELISM - workers }, worker));
      }),
    );
    for (const text of failures) onFailure?.(text);
    if (reached === 0 && failures.length > 0) throw new Error(listErrors(failures));
    return reached;
  }

  async #resolve(text: string, failures: string[], level: 'debug' | 'warn' = 'warn'): Promise<Endpoint[]> {
    try {
      const { host, port } = parseJoinAddress(text, this.#boundPort);
      const hosts = isIP(host) > 0 ? [host] : await this.#transport.resolve(host);
      return hosts.map((each) => ({ host: each, port }));
    } catch (thrown) {
      failures.push(`Failed to resolve ${text}: ${messageOf(thrown)}`);
      this.#swimLog[level](`memberlist: Failed to resolve ${text}: ${messageOf(thrown)}`);
      return [];
    }
  }

  async #periodicPushPull(name: string, to: Endpoint): Promise<void> {
    const startMs = this.#env.clock.monotonicMs();
    try {
      await this.#exchange?.pushPull(to, { isJoin: false, ignoreOldEvents: false });
      this.#samples?.pushPull.add(this.#env.clock.monotonicMs() - startMs);
    } catch (thrown) {
      this.#swimLog.warn(`memberlist: Push/Pull with ${name} failed: ${messageOf(thrown)}`);
    }
  }

  async #reconnect(to: Endpoint): Promise<void> {
    try {
      await this.#exchange?.pushPull(to, { isJoin: true, ignoreOldEvents: false });
    } catch (thrown) {
      this.#swimLog.debug(
        `memberlist: Failed to join ${joinHostPort(to.host, to.port)}: ${messageOf(thrown)}`,
      );
    }
  }

  async #leave(): Promise<void> {
    const driver = this.#running();
    await this.#snapshot?.leave();
    const intentSent = driver.waitFor('leave-sent', BROADCAST_TIMEOUT_MS);
    driver.feedSerf({ kind: 'leave' });
    await intentSent;
    const announced = driver.waitFor('leave-announced', BROADCAST_TIMEOUT_MS);
    driver.feedSwim({ kind: 'leave' });
    await announced;
    await sleep(this.#env.clock, this.#config.timers.leavePropagateDelayMs);
    driver.feedSerf({ kind: 'left' });
  }

  async #shutdown(): Promise<void> {
    const driver = this.#driver;
    if (driver !== undefined && driver.serf.state === 'alive')
      this.#serfLog.warn('serf: Shutdown without a Leave');
    driver?.stop();
    await this.#transport.close();
    await this.#snapshot?.close();
    await this.#remoteServers?.close();
    await this.#keyringSave;
  }

  #onEvent(event: GossipEvent): void {
    this.#snapshot?.record(event);
    for (const listener of this.#listeners) {
      try {
        listener(event);
      } catch (thrown) {
        // A failing listener must not stop the pool or delivery to other listeners.
        this.#serfLog.error('serf: event listener failed', { event: event.kind, error: messageOf(thrown) });
      }
    }
  }

  /** The keyring file overrides the configured keys. If it is missing, it is created from them. */
  async #initialKeys(): Promise<readonly Uint8Array[]> {
    const { keyringPath, keys, pool } = this.#config;
    if (keyringPath === undefined) return keys;
    const stored = await readKeyringFile(keyringPath);
    if (stored === undefined) {
      if (keys.length > 0) await writeKeyringFile(keyringPath, keys, 'compact');
      return keys;
    }
    const isStored = (key: Uint8Array) => stored.some((held) => Buffer.compare(held, key) === 0);
    if (!keys.every(isStored))
      this.#serfLog.warn(" keyring doesn't include key provided with -encrypt, using keyring", {
        keyring: pool.toUpperCase(),
      });
    return stored;
  }

  async #saveKeyring(keys: readonly Uint8Array[]): Promise<void> {
    const { keyringPath } = this.#config;
    let error: string | undefined;
    try {
      if (keyringPath !== undefined) await replaceKeyringFile(keyringPath, keys, this.gossipKeys());
    } catch (thrown) {
      error = messageOf(thrown);
      this.#serfLog.error('serf: Failed to write keyring', { error });
    }
    this.#driver?.feedSerf({ kind: 'keyring-saved', error });
  }

  async #openSnapshot(): Promise<SnapshotFile | undefined> {
    const { snapshotPath, rejoinAfterLeave } = this.#config;
    if (snapshotPath === undefined) return undefined;
    return SnapshotFile.open(snapshotPath, rejoinAfterLeave, {
      clock: this.#env.clock,
      log: this.#serfLog,
      samples: this.#samples,
      memberClock: () => this.#driver?.serf.memberClock ?? 1n,
    });
  }

  #running(): PoolDriver {
    if (this.#driver === undefined) throw new Error('gossip pool is not started');
    return this.#driver;
  }
}

interface JoinAddress {
  /** The expected node name, or '' if unspecified. */
  readonly name: string;
  /** IP or DNS name, without brackets. */
  readonly host: string;
  readonly port: number;
}

/** @throws Error if the host is empty or the port is not in 1–65535 */
function parseJoinAddress(text: string, defaultPort: number): JoinAddress {
  const slash = text.indexOf('/');
  const name = slash < 0 ? '' : text.slice(0, slash);
  const hostPort = text.slice(slash + 1);
  const { host, portText } = splitPort(hostPort);
  const port = portText === undefined ? defaultPort : Number(portText);
  const isPort = Number.isInteger(port) && port >= 1 && port <= 65_535;
  if (host === '' || !isPort) throw new Error(`invalid address ${JSON.stringify(text)}`);
  return { name, host, port };
}

function splitPort(hostPort: string): { host: string; portText: string | undefined } {
  const bracketed = /^\[([^\]]*)\](?::(.*))?$/.exec(hostPort);
  if (bracketed !== null) return { host: bracketed[1] ?? '', portText: bracketed[2] };
  // A bare IPv6 address has colons of its own.
  if (isIP(hostPort) === 6) return { host: hostPort, portText: undefined };
  const colon = hostPort.lastIndexOf(':');
  if (colon < 0) return { host: hostPort, portText: undefined };
  return { host: hostPort.slice(0, colon), portText: hostPort.slice(colon + 1) };
}
