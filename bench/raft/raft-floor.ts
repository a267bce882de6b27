/**
 * The least that Node.js needs for a replicated put: `node:http` at a fixed leader, which responds once two of three
 * processes have the bytes on disk. There are no elections, checksums, routes or stored keys.
 *
 * node bench/raft/raft-floor.ts LOG_FILE PORT [FOLLOWER_PORT ...]
 */

import { constants, openSync, writev } from 'node:fs';
import { createServer as createHttpServer, type ServerResponse } from 'node:http';
import { connect, createServer } from 'node:net';

const [path = '', port, ...followerPorts] = process.argv.slice(2);
const file = openSync(path, constants.O_WRONLY | constants.O_CREAT | constants.O_APPEND | constants.O_DSYNC);
const server = followerPorts.length === 0 ? follower() : leader();
server.listen(Number(port), '127.0.0.1', () => console.log('listening'));

function follower() {
  return createServer({ noDelay: true }, (socket) => {
    const append = groupCommit((bytes) => socket.write(`${bytes}\n`));
    socket.on('data', append);
  });
}

function leader() {
  const durableBytes = [0, 0, 0];
  const waiting: { readonly end: number; readonly response: ServerResponse }[] = [];
  const acknowledge = (replica: number, bytes: number) => {
    durableBytes[replica] = bytes;
    const committed = durableBytes.toSorted((a, b) => a - b)[1] ?? 0;
    while (waiting[0] !== undefined && waiting[0].end <= committed) waiting.shift()?.response.end('true');
  };
  const append = groupCommit((bytes) => acknowledge(0, bytes));
  const followers = followerPorts.map((followerPort, i) =>
    connect({ host: '127.0.0.1', port: Number(followerPort), noDelay: true }).on('data', (lines) =>
      acknowledge(i + 1, Number(String(lines).split('\n').at(-2))),
    ),
  );
  const batch: Buffer[] = [];
  let end = 0;
  const flush = () => {
    const bytes = Buffer.concat(batch.splice(0));
    append(bytes);
    for (const socket of followers) socket.write(bytes);
  };
  return createHttpServer((request, response) => {
    const parts = [Buffer.from(request.url ?? '')];
    request.on('data', (part) => parts.push(part));
    request.on('end', () => {
      if (batch.length === 0) setImmediate(flush);
      batch.push(...parts);
      for (const part of parts) end += part.length;
      waiting.push({ end, response });
    });
  });
}

/** @param onDurable receives the length of the log after each write */
function groupCommit(onDurable: (bytes: number) => void): (bytes: Buffer) => void {
  const queue: Buffer[] = [];
  let length = 0;
  let isWriting = false;
  const write = () => {
    isWriting = queue.length > 0;
    if (!isWriting) return;
    writev(file, queue.splice(0), (error, written) => {
      if (error !== null) throw error;
      length += written;
      write();
      onDurable(length);
    });
  };
  return (bytes) => {
    queue.push(bytes);
    if (!isWriting) write();
  };
}
