/** Breaks each kind of long-lived connection under seeded patterns of requests, in simulated time. */

import { createServer } from 'node:http';
import { Duplex } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { NO_BODY } from '../../gateway/http/message.ts';
import { UpstreamError } from '../../gateway/upstream/transport.ts';
import { createUndiciTransport } from '../../gateway/upstream/undici-transport.ts';
import { createWireTransport } from '../../gateway/upstream/wire-transport.ts';
import { raftTiming } from '../../node/raft/driver/options.ts';
import { Peers } from '../../node/raft/driver/peers.ts';
import { ConnectionPool } from '../../node/rpc/connection-pool.ts';
import { createRaftNetwork } from '../../node/server/raft-network.ts';
import { randomInt } from '../../shared/env.ts';
import { silentLogger } from '../../shared/log.ts';
import { turns } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Connection } from '../../shared/wire/connection.ts';
import { UPGRADE_PROTOCOL } from '../../shared/wire/http.ts';

const BOUND_MS = 10_000;
const STEP_MS = 100;
/** When Linux sends a SYN, counted from the start of a dial. */
const SYN_MS = [0, 1000, 3000, 7000, 15_000, 31_000, 63_000];
const CONNECT_TIMEOUT_MS = 2000;
const SEEDS = Array.from({ length: 20 }, (_, seed) => seed);

/** The path to one peer. A connection that loses a packet stays silent, as it does during a long TCP backoff. */
class Link {
  /** The dialling ends. */
  readonly sockets = [];
  readonly env;
  accept;
  #isCut = false;
  /** What the peer has not read yet, while its event loop is stalled. */
  #backlog;

  constructor(seed: number) {
    this.env = simulatedEnv(seed);
  }

  dial() {
    const end = (deliver) =>
      Object.assign(
        new Duplex({
          read() {},
          write(bytes, _encoding, done) {
            queueMicrotask(() => deliver(bytes));
            done();
          },
          destroy(error, done) {
            queueMicrotask(() => deliver(null));
            done(error);
          },
        }),
        { setKeepAlive() {} },
      );
    const unsent = [];
    const send = (bytes) =>
      near.connecting ? unsent.push(bytes) : near.isDead || this.#atPeer(() => far.push(bytes));
    const near = Object.assign(end(send), { connecting: true, isDead: false });
    const far = end((bytes) => near.isDead || near.push(bytes));
    for (const atMs of SYN_MS)
      this.env.clock.setTimer(atMs, () => {
        if (this.#isCut || near.destroyed || !near.connecting) return;
        near.connecting = false;
        this.sockets.push(near);
        this.#atPeer(() => this.accept(far));
        unsent.forEach(send);
        near.emit('connect');
      });
    return near;
  }

  /** Drops the established connections, as a firewall does that loses its state. */
  forgetConnections() {
    for (const socket of this.sockets) socket.isDead = true;
  }

  cut() {
    this.#isCut = true;
    this.forgetConnections();
  }

  heal() {
    this.#isCut = false;
  }

  async stallPeer(ms: number) {
    const backlog = [];
    this.#backlog = backlog;
    await this.pass(ms);
    this.#backlog = undefined;
    for (const work of backlog) work();
  }

  async pass(ms: number) {
    const { clock } = this.env;
    let isOver = false;
    clock.setTimer(ms, () => {
      isOver = true;
    });
    await turns(4);
    while (!isOver) {
      clock.fireNext();
      await turns(4);
    }
  }

  #atPeer(work) {
    if (this.#backlog === undefined) work();
    else this.#backlog.push(work);
  }
}

/** Responds at once, except to blocking queries. */
function serveWire(socket, { clock }, message = undefined) {
  const request = (stream, head) => head.includes('blocking') || stream.send(200, '', '');
  const options = { clock, hello: { service: 'rpc' }, helloLimitMs: 60_000, closed() {} };
  new Connection({ ...options, admit: () => ({ request, message }) }).start(socket);
}

function gatewayClient(link: Link, isMultiplexed: boolean) {
  const { clock } = link.env;
  const server = createServer(({ url }, response) => url.includes('blocking') || response.end());
  server.on('upgrade', (_request, socket) => {
    socket.write(
      `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${UPGRADE_PROTOCOL}\r\n\r\n`,
    );
    serveWire(socket, link.env);
  });
  link.accept = (socket) => server.emit('connection', socket);
  const connect = (_target, done) => {
    const socket = link.dial();
    const timer = clock.setTimer(CONNECT_TIMEOUT_MS, () => {
      socket.destroy();
      done(new Error('connect timed out'), null);
    });
    socket.on('connect', () => {
      timer.cancel();
      done(null, socket);
    });
  };
  const limits = {
    maxConnections: 64,
    maxBlockingQueries: 128,
    responseLimitBytes: 1e6,
    maxHeaderBytes: 1e4,
  };
  const options = { ...limits, connectTimeoutMs: CONNECT_TIMEOUT_MS, connect, clock };
  const fallback = createUndiciTransport(options);
  const transport = isMultiplexed ? createWireTransport({ ...options, fallback }) : fallback;
  return {
    send: (kind, signal) =>
      transport.send('http://192.0.2.1:8500', {
        method: 'GET',
        target: `/${kind}`,
        headers: [],
        body: NO_BODY,
        delivery: 'whole',
        isBlockingQuery: kind === 'blocking',
        timeoutMs: 0,
        onStart: (abort) => signal.addEventListener('abort', () => abort(new UpstreamError('abandoned', ''))),
      }),
    close: () => transport.close(),
  };
}

/** Client agents use it for servers, and servers for the leader and other datacenters. */
function rpcClient(link: Link) {
  link.accept = (socket) => serveWire(socket, link.env);
  const pool = new ConnectionPool(link.env, { connect: () => link.dial() });
  return {
    pool,
    send: (kind, signal) => pool.request('192.0.2.1:8300', kind, Buffer.alloc(0), signal),
    close: () => pool.close(),
  };
}

/** Has only one-way messages, which count as answered when they arrive. */
function raftClient(link: Link) {
  const { env } = link;
  let arrived = () => {};
  link.accept = (socket) => serveWire(socket, env, () => arrived());
  const silenceMs = 3 * raftTiming(10).electionMs;
  const network = { connect: () => link.dial() };
  const peers = new Peers({
    id: 'a',
    address: '192.0.2.2:8300',
    network: createRaftNetwork({ env, addressOf: () => undefined, silenceMs, network }),
    env,
    log: silentLogger,
    peerById: (id) => ({ id, address: '192.0.2.1:8300', isVoter: true }),
    onLost() {},
  });
  return {
    send: (kind) =>
      new Promise((resolve) => {
        if (kind === 'blocking') resolve(undefined);
        else arrived = resolve;
        peers.send([['b', []]]);
      }),
    close: () => peers.close(),
  };
}

const CLIENTS = {
  'multiplexed gateway': (link) => gatewayClient(link, true),
  'HTTP gateway': (link) => gatewayClient(link, false),
  RPC: rpcClient,
  Raft: raftClient,
};

/** Starts a client with a random mix of short requests, cancellations, blocking queries and silence. */
async function startTraffic(connect, seed: number) {
  const link = new Link(seed);
  const { clock, random } = link.env;
  const client = connect(link);
  const pick = (...values) => values[randomInt(random, values.length)];
  const requests = [];
  const send = (kind, limitMs) => {
    const cancel = new AbortController();
    const request = { kind, startMs: clock.monotonicMs(), outcome: 'pending' };
    const end = (outcome) => () => {
      request.outcome = cancel.signal.aborted ? 'cancelled' : outcome;
    };
    requests.push(request);
    clock.setTimer(limitMs, () => cancel.abort());
    client.send(kind, cancel.signal).then(end('answered'), end('failed'));
    return request;
  };
  const every = (pauseMs, kind, limitMs) =>
    clock.setTimer(pauseMs * (0.5 + random.next()), () => {
      send(kind, limitMs);
      every(pauseMs, kind, limitMs);
    });
  for (let i = pick(1, 8); i > 0; i--) send('short', 1000);
  for (let i = pick(0, 0, 3); i > 0; i--) send('blocking', 600_000);
  if (seed % 4 > 1) every(pick(700, 2500, 5000, 8000), 'short', pick(10, 400, 1500, 2000));
  if (seed % 2 > 0) every(pick(2500, 8000), 'blocking', pick(500, 600_000));
  await link.pass(1000 + 8000 * random.next());
  return {
    link,
    requests,
    pick,
    async expectWorking(sinceMs: number) {
      expect(link.sockets.filter(({ isDead, destroyed }) => isDead && !destroyed)).toHaveLength(0);
      const isStuck = ({ kind, startMs, outcome }) =>
        kind === 'blocking' && outcome === 'pending' && startMs < sinceMs;
      expect(requests.filter(isStuck)).toEqual([]);
      const request = send('short', 1000);
      await link.pass(STEP_MS);
      await link.pass(STEP_MS);
      expect(request.outcome).toBe('answered');
    },
    [Symbol.asyncDispose]: async () => client.close(),
  };
}

describe.each(Object.entries(CLIENTS))('a %s connection', (name, connect) => {
  test.each(SEEDS)('is replaced within 10 s of its death (seed %i)', async (seed) => {
    await using traffic = await startTraffic(connect, seed);
    const diedMs = traffic.link.env.clock.monotonicMs();
    traffic.link.forgetConnections();
    await traffic.link.pass(BOUND_MS - 2 * STEP_MS);
    await traffic.expectWorking(diedMs);
  });

  test.each(SEEDS)('works within 10 s after its link has healed (seed %i)', async (seed) => {
    await using traffic = await startTraffic(connect, seed);
    const { link, pick } = traffic;
    const cutMs = link.env.clock.monotonicMs();
    link.cut();
    await link.pass(pick(100, 4000, 9000, 20_000, 40_000));
    link.heal();
    await link.pass(BOUND_MS - 2 * STEP_MS);
    await traffic.expectWorking(cutMs);
  });

  const stallMs = name === 'Raft' ? 4400 : 7000;
  test.each(SEEDS)(`survives a peer that stalls for ${stallMs} ms (seed %i)`, async (seed) => {
    await using traffic = await startTraffic(connect, seed);
    const { link, requests } = traffic;
    const held = requests.filter(({ kind, outcome }) => kind === 'blocking' && outcome === 'pending');
    const sockets = name === 'HTTP gateway' ? [] : [...link.sockets];
    await link.stallPeer(stallMs);
    await link.pass(BOUND_MS);
    expect(held.filter(({ outcome }) => outcome === 'failed')).toEqual([]);
    expect(sockets.filter(({ destroyed }) => destroyed)).toHaveLength(0);
  });
});

test.each(['multiplexed gateway', 'HTTP gateway'])(
  'a %s connection is replaced within 6 s if the agent responds on a new one',
  async (name) => {
    await using traffic = await startTraffic(CLIENTS[name], 0);
    const diedMs = traffic.link.env.clock.monotonicMs();
    traffic.link.forgetConnections();
    await traffic.link.pass(6000);
    await traffic.expectWorking(diedMs);
  },
);

test('a dead standby connection is replaced within 10 s without a request', async () => {
  const link = new Link(1);
  const { pool } = rpcClient(link);
  pool.connect('192.0.2.1:8300');
  await link.pass(1000);
  link.forgetConnections();
  await link.pass(BOUND_MS);
  expect(link.sockets.map(({ destroyed }) => destroyed)).toEqual([true, false]);
  pool.close();
});
