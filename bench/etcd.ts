/** Measures puts at the leader of three durable etcd members, over etcd's gRPC API. */

import { mkdtempSync, rmSync } from 'node:fs';
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from '../launch/pool.ts';
import { startProcess } from '../launch/process.ts';
import { AbortPolling, eventually } from '../shared/testing/eventually.ts';
import type { LoadResult } from './http-load.ts';
import { KEYS, measurePutLoad, type PartOptions, type PutLoad, type Report, VALUE } from './raft-parts.ts';

/** @param program path of the `etcd` binary, 3.4 or later */
export async function measureEtcd(program: string, options: PartOptions): Promise<Report> {
  await using cleanup = new AsyncDisposableStack();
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
  // A session error also fails its streams, which report it.
  const session = connect(leader.url).on('error', () => undefined);
  cleanup.defer(() => session.destroy());
  const report: Report = new Map();
  await measurePutLoad(
    (load) => runPuts(session, load),
    processes.map(({ pid }) => pid),
    dataRoot,
    options,
    report,
  );
  return report;
}

/** Concurrent calls share one connection, as they do in etcd's own client. */
async function runPuts(
  session: ClientHttp2Session,
  { connections, durationMs, requests = Number.POSITIVE_INFINITY }: PutLoad,
): Promise<LoadResult> {
  const latenciesMs: number[] = [];
  const startMs = performance.now();
  let sent = 0;
  const writer = async () => {
    while (sent < requests && performance.now() - startMs < durationMs) {
      const sentMs = performance.now();
      await put(session, `bench/${sent++ % KEYS}`);
      latenciesMs.push(performance.now() - sentMs);
    }
  };
  await Promise.all(Array.from({ length: connections }, writer));
  const perSecond = (sent / (performance.now() - startMs)) * 1000;
  latenciesMs.sort((a, b) => a - b);
  const quantile = (q: number) => latenciesMs[Math.floor(sent * q)] ?? Number.NaN;
  return { requests: sent, perSecond, p50: quantile(0.5), p99: quantile(0.99) };
}

function put(session: ClientHttp2Session, key: string): Promise<void> {
  // A gRPC frame: a compression flag, a 32-bit length and the `PutRequest` message.
  const frame = Buffer.concat([Buffer.alloc(5), bytesField(1, Buffer.from(key)), bytesField(2, VALUE)]);
  frame.writeUInt32BE(frame.length - 5, 1);
  return new Promise((resolve, reject) => {
    // The status is in the trailers, or in the headers of a response without a body.
    let last: IncomingHttpHeaders = {};
    const keep = (headers: IncomingHttpHeaders) => {
      last = headers;
    };
    session
      .request({
        ':method': 'POST',
        ':path': '/etcdserverpb.KV/Put',
        'content-type': 'application/grpc',
        te: 'trailers',
      })
      .on('response', keep)
      .on('trailers', keep)
      .on('error', reject)
      .on('close', () => {
        if (last['grpc-status'] === '0') resolve();
        else reject(new Error(`etcd put failed with status ${last['grpc-status']}: ${last['grpc-message']}`));
      })
      .resume()
      .end(frame);
  });
}

/** Encodes a length-delimited protobuf field of less than 16 KiB. */
function bytesField(number: number, bytes: Buffer): Buffer {
  const length = bytes.length < 0x80 ? [bytes.length] : [0x80 | (bytes.length & 0x7f), bytes.length >> 7];
  return Buffer.concat([Buffer.from([(number << 3) | 2, ...length]), bytes]);
}
