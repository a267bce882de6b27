/**
 * Starts three durable etcd members and sends puts to their leader over gRPC. The client writes HTTP/2 frames
 * itself (RFC 9113), because `node:http2` would take more CPU time from etcd than the HTTP/1.1 client takes from
 * its peers.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startProcess } from '../../launch/process.ts';
import { freePorts } from '../../launch/programs.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';
import type { LoadResult } from '../harness/http-load.ts';
import { PUTS, type PutTarget } from './raft-pool.ts';

const FRAME = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, goAway: 7, windowUpdate: 8 };
const FLAG = { endStream: 1, ack: 1, endHeaders: 4 };
const FRAME_HEADER_BYTES = 9;
const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
/** Enlarges the connection's receive window by 1 GiB, which outlasts any run. */
const WINDOW_INCREMENT = Buffer.from([0x40, 0, 0, 0]);

/** HPACK (RFC 7541): `:method POST` and `:scheme http`, then literals that enter the dynamic table. */
const FIRST_HEADERS = Buffer.from([
  0x83,
  0x86,
  ...Object.entries({
    ':path': '/etcdserverpb.KV/Put',
    ':authority': 'etcd',
    'content-type': 'application/grpc',
    te: 'trailers',
  }).flatMap((field) => [0x40, ...field.flatMap((text) => [text.length, ...Buffer.from(text)])]),
]);
/** The same fields by their indexes. */
const LATER_HEADERS = Buffer.from([0x83, 0x86, 0xc1, 0xc0, 0xbf, 0xbe]);

/** @param program path of the `etcd` binary, 3.4 or later */
export async function startEtcd(program: string, cleanup: AsyncDisposableStack): Promise<PutTarget> {
  const dataRoot = mkdtempSync(join(tmpdir(), 'proconsul-bench-etcd-'));
  cleanup.defer(() => rmSync(dataRoot, { recursive: true, force: true }));
  const portsOf = await freePorts(3);
  const members = [0, 1, 2].map((i) => ({
    name: `etcd${i + 1}`,
    url: `http://127.0.0.1:${portsOf(i).http}`,
    peerUrl: `http://127.0.0.1:${portsOf(i).server}`,
  }));
  const processes = members.map(({ name, url, peerUrl }) => {
    const args = [
      `--name=${name}`,
      `--data-dir=${join(dataRoot, name)}`,
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      `--listen-peer-urls=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
      `--initial-cluster=${members.map((member) => `${member.name}=${member.peerUrl}`).join(',')}`,
    ];
    return cleanup.adopt(startProcess({ name, program, args }), (each) => each.stop('SIGKILL'));
  });
  const leader = await eventually(async () => {
    const dead = processes.find((each) => !each.isRunning());
    if (dead !== undefined) throw new AbortPolling(`${dead.name} exited:\n${dead.output()}`);
    const metrics = await Promise.all(members.map(async ({ url }) => (await fetch(`${url}/metrics`)).text()));
    if (!metrics.every((text) => text.includes('\netcd_server_has_leader 1\n'))) return undefined;
    return members[metrics.findIndex((text) => text.includes('\netcd_server_is_leader 1\n'))];
  }, 'all etcd members to have a leader');
  const messages = PUTS.map(({ key, value }) => putMessage(key, value));
  return {
    pids: processes.map(({ pid }) => pid),
    put: (connections, durationMs) => runPuts(new URL(leader.url), messages, connections, durationMs),
  };
}

/** Concurrent calls share one connection, as they do in etcd's own client. */
function runPuts(
  url: URL,
  messages: readonly Buffer[],
  concurrency: number,
  durationMs: number,
): Promise<LoadResult> {
  const { promise, resolve, reject } = Promise.withResolvers<LoadResult>();
  const socket = connect({ host: url.hostname, port: Number(url.port), noDelay: true });
  const calls = new Map<number, { readonly sentMs: number; hasResponse: boolean }>();
  const latenciesMs: number[] = [];
  const startMs = performance.now();
  const output = [PREFACE, frame(FRAME.settings, 0, 0), frame(FRAME.windowUpdate, 0, 0, WINDOW_INCREMENT)];
  let input = Buffer.alloc(0);
  let sent = 0;

  const send = () => {
    for (
      const sentMs = performance.now();
      calls.size < concurrency && sentMs - startMs < durationMs;
      sent++
    ) {
      const stream = 2 * sent + 1;
      calls.set(stream, { sentMs, hasResponse: false });
      output.push(
        frame(FRAME.headers, FLAG.endHeaders, stream, sent === 0 ? FIRST_HEADERS : LATER_HEADERS),
        frame(FRAME.data, FLAG.endStream, stream, messages[sent % messages.length]),
      );
    }
    if (output.length > 0) socket.write(Buffer.concat(output.splice(0)));
    if (calls.size === 0) resolve(resultOf(latenciesMs, performance.now() - startMs));
  };
  const receive = (type: number, flags: number, stream: number, payload: Buffer) => {
    const call = calls.get(stream);
    if (type === FRAME.reset || type === FRAME.goAway) reject(new Error('etcd refused a call'));
    else if (type === FRAME.settings && flags === 0) output.push(frame(type, FLAG.ack, 0));
    else if (type === FRAME.ping && flags === 0) output.push(frame(type, FLAG.ack, 0, payload));
    else if (type === FRAME.data && call !== undefined) call.hasResponse = true;
    else if (type === FRAME.headers && flags & FLAG.endStream && call !== undefined) {
      // A unary call that fails has trailers but no response message.
      if (!call.hasResponse) reject(new Error('an etcd put failed'));
      latenciesMs.push(performance.now() - call.sentMs);
      calls.delete(stream);
    }
  };
  socket.on('data', (bytes: Buffer) => {
    input = Buffer.concat([input, bytes]);
    while (input.length >= FRAME_HEADER_BYTES) {
      const end = FRAME_HEADER_BYTES + input.readUIntBE(0, 3);
      if (input.length < end) break;
      receive(
        input.readUInt8(3),
        input.readUInt8(4),
        input.readUInt32BE(5),
        input.subarray(FRAME_HEADER_BYTES, end),
      );
      input = input.subarray(end);
    }
    send();
  });
  socket.on('error', reject).on('close', () => reject(new Error('etcd closed the connection')));
  send();
  return promise.finally(() => socket.destroy());
}

function resultOf(latenciesMs: readonly number[], elapsedMs: number): LoadResult {
  const sorted = Float64Array.from(latenciesMs).sort();
  const requests = sorted.length;
  const quantile = (q: number) => sorted[Math.floor(requests * q)] ?? Number.NaN;
  return { requests, perSecond: (requests / elapsedMs) * 1000, p50: quantile(0.5), p99: quantile(0.99) };
}

function frame(type: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const bytes = Buffer.allocUnsafe(FRAME_HEADER_BYTES + payload.length);
  bytes.writeUIntBE(payload.length, 0, 3);
  bytes.writeUInt8(type, 3);
  bytes.writeUInt8(flags, 4);
  bytes.writeUInt32BE(stream, 5);
  bytes.set(payload, FRAME_HEADER_BYTES);
  return bytes;
}

/** A gRPC message: a compression flag, a 32-bit length and the `PutRequest`. */
function putMessage(key: string, value: Buffer): Buffer {
  const message = Buffer.concat([Buffer.alloc(5), bytesField(1, Buffer.from(key)), bytesField(2, value)]);
  message.writeUInt32BE(message.length - 5, 1);
  return message;
}

/** Encodes a length-delimited protobuf field of less than 16 KiB. */
function bytesField(number: number, bytes: Buffer): Buffer {
  const length = bytes.length < 0x80 ? [bytes.length] : [0x80 | (bytes.length & 0x7f), bytes.length >> 7];
  return Buffer.concat([Buffer.from([(number << 3) | 2, ...length]), bytes]);
}
