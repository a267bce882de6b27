/** SWIM state transitions for alive, suspect and dead messages, including refutation. */

import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { ipText } from '../../../shared/formats/ip.ts';
import {
  type Alive,
  type Dead,
  encodeMessage,
  OWN_VERSIONS,
  type Suspect,
  type SwimMessage,
} from '../codec/messages.ts';
import { log, type SwimContext, snapshotOf } from './context.ts';
import { confirmationsOf, confirmSuspicion, startSuspicion } from './lifeguard.ts';
import { isDeadOrLeft, type SwimNode } from './node-table.ts';

/** A dead node's name is free for a node with another ID and address after this long. */
const RECLAIM_MS = 30_000;
/** Outlasts the push/pull interval of a large pool, which renews a pending move. */
const PENDING_MOVE_MS = 300_000;
/** Bounds memory under a flood of forged nodes. */
const MAX_NODES = 65_536;
const MAX_INCARNATION = 0xffff_ffff;

/** Makes this node a member of its own table and announces it. */
export function announceSelf(context: SwimContext, meta: Uint8Array): void {
  context.incarnation = nextIncarnation(context, 0);
  const { nodeName, address, port } = context.config;
  const alive: Alive = {
    type: 'alive',
    incarnation: context.incarnation,
    node: nodeName,
    address,
    port,
    meta,
    versions: OWN_VERSIONS,
  };
  acceptAlive(context, context.nodes.get(nodeName) ?? addUnknown(context, alive), alive);
}

export function receiveAlive(context: SwimContext, received: Alive): void {
  const isSelf = received.node === context.config.nodeName;
  if (isSelf && context.isLeaving) return;
  const alive = received.port === 0 ? { ...received, port: context.config.bindPort } : received;
  const known = context.nodes.get(alive.node);
  // Drop duplicates before the costlier checks.
  if (known !== undefined && isStale(known, alive, isSelf)) return;
  if (!isAcceptable(context, alive)) return;
  if (known === undefined) {
    if (context.nodes.size < MAX_NODES) acceptAlive(context, addUnknown(context, alive), alive);
    return;
  }
  if (!isSameAddress(known, alive)) {
    receiveOtherAddress(context, known, alive);
    return;
  }
  known.suspicion = undefined;
  if (!isSelf) {
    acceptAlive(context, known, alive);
    return;
  }
  if (alive.incarnation === known.incarnation && isSameAnnouncement(known, alive)) return;
  refute(context, known, alive.incarnation);
  log(
    context,
    'WARN',
    `Refuting an alive message for '${known.name}' (${joinHostPort(known.host, known.port)})`,
  );
}

export function receiveSuspect(context: SwimContext, suspect: Suspect): void {
  const node = context.nodes.get(suspect.node);
  if (node === undefined || suspect.incarnation < node.incarnation) return;
  if (node.suspicion !== undefined) {
    if (!confirmSuspicion(node.suspicion, suspect.from, context.nowMs)) return;
    context.deadlines.set(node.suspicion.dueAtMs, { kind: 'suspicion', name: node.name });
    broadcast(context, node.name, suspect);
    return;
  }
  if (node.state !== 'alive') return;
  if (node.name === context.config.nodeName) {
    refute(context, node, suspect.incarnation);
    log(context, 'WARN', `Refuting a suspect message (from: ${suspect.from})`);
    return;
  }
  broadcast(context, node.name, suspect);
  node.incarnation = suspect.incarnation;
  node.state = 'suspect';
  context.counts.suspect += 1;
  node.changedAtMs = context.nowMs;
  const { suspicionMult, probeIntervalMs } = context.config.timers;
  node.suspicion = startSuspicion(
    suspicionMult,
    context.nodes.size,
    probeIntervalMs,
    suspect.from,
    context.nowMs,
  );
  context.deadlines.set(node.suspicion.dueAtMs, { kind: 'suspicion', name: node.name });
  finishPendingMove(context, node);
}

/** Handles a suspicion timeout: the node is declared dead unless it refuted or the deadline has moved. */
export function endSuspicion(context: SwimContext, name: string): void {
  const node = context.nodes.get(name);
  if (node?.suspicion === undefined || node.suspicion.dueAtMs > context.nowMs) return;
  const confirmations = confirmationsOf(node.suspicion);
  log(
    context,
    'INFO',
    `Marking ${name} as failed, suspect timeout reached (${confirmations} peer confirmations)`,
  );
  const { incarnation } = node;
  receiveDead(context, { type: 'dead', incarnation, node: name, from: context.config.nodeName });
}

export function receiveDead(context: SwimContext, dead: Dead, onBroadcast?: () => void): void {
  const node = context.nodes.get(dead.node);
  if (node === undefined || dead.incarnation < node.incarnation) return;
  if (isDeadOrLeft(node)) {
    node.suspicion = undefined;
    return;
  }
  if (node.name === context.config.nodeName && !context.isLeaving) {
    refute(context, node, dead.incarnation);
    log(context, 'WARN', `Refuting a dead message (from: ${dead.from})`);
    return;
  }
  node.suspicion = undefined;
  broadcast(context, node.name, dead, onBroadcast);
  context.counts.dead += 1;
  node.incarnation = dead.incarnation;
  node.state = dead.node === dead.from ? 'left' : 'dead';
  node.changedAtMs = context.nowMs;
  context.effects.push({ kind: 'gone', node: snapshotOf(node) });
  if (node.state === 'dead') finishPendingMove(context, node);
  else if (node.name !== context.config.nodeName) reportLeave(context, node);
}

/**
 * Lets a node refute a leave that predates its restart, since gossip skips nodes that have left. The report is a
 * suspicion in the node's own name. A dead message would remove a namesake if another pool has reused the address.
 */
function reportLeave(context: SwimContext, { name, host, port, incarnation }: SwimNode): void {
  sendAlone(context, host, port, { type: 'suspect', incarnation, node: name, from: name });
}

/** Handles a peer's `reportLeave` about this node. */
export function receiveOwnLeave(context: SwimContext, report: Suspect, host: string, port: number): void {
  const self = context.nodes.get(context.config.nodeName);
  // A node without peers would keep the refutation queued, and rejoin the pool that it left with its next ack.
  if (self?.state !== 'alive' || context.nodes.size === 1) return;
  receiveSuspect(context, report);
  // Gossip would skip the sender if each lists the other as left. An unknown sender may belong to the old pool.
  if (Array.from(context.nodes.all()).some((node) => node.host === host && node.port === port))
    sendAlone(context, host, port, ownAlive(self));
}

/** Adds no broadcasts, because they would introduce other members to a node that has left. */
function sendAlone(context: SwimContext, host: string, port: number, message: SwimMessage): void {
  context.effects.push({ kind: 'send', host, port, messages: [encodeMessage(message)], withCrc: false });
}

/** Raises the local incarnation above the claimed one and broadcasts an alive message. */
function refute(context: SwimContext, self: SwimNode, claimedIncarnation: number): void {
  context.incarnation = nextIncarnation(context, claimedIncarnation);
  self.incarnation = context.incarnation;
  context.awareness.apply(1);
  broadcast(context, self.name, ownAlive(self));
}

function ownAlive({ name, address, port, meta, incarnation }: SwimNode): Alive {
  return { type: 'alive', incarnation, node: name, address, port, meta, versions: OWN_VERSIONS };
}

function nextIncarnation(context: SwimContext, claimed: number): number {
  return Math.min(MAX_INCARNATION, Math.max(context.incarnation + 1, claimed + 1));
}

function addUnknown(context: SwimContext, alive: Alive): SwimNode {
  const node: SwimNode = {
    name: alive.node,
    address: new Uint8Array(alive.address),
    host: ipText(alive.address) ?? '',
    port: alive.port,
    meta: new Uint8Array(alive.meta),
    versions: alive.versions ?? OWN_VERSIONS,
    incarnation: 0,
    state: 'dead',
    changedAtMs: context.nowMs,
    suspicion: undefined,
    pendingMove: undefined,
  };
  context.nodes.add(node);
  return node;
}

function acceptAlive(context: SwimContext, node: SwimNode, alive: Alive): void {
  broadcast(context, node.name, alive);
  context.counts.alive += 1;
  const hasMoved = !isSameAddress(node, alive);
  const isJoin = isDeadOrLeft(node) || hasMoved;
  const isMetaChanged = Buffer.compare(node.meta, alive.meta) !== 0;
  if (alive.versions !== undefined) node.versions = alive.versions;
  node.incarnation = alive.incarnation;
  node.suspicion = undefined;
  node.pendingMove = undefined;
  if (isMetaChanged) node.meta = new Uint8Array(alive.meta);
  if (hasMoved) {
    node.address = new Uint8Array(alive.address);
    node.host = ipText(alive.address) ?? '';
    node.port = alive.port;
  }
  if (node.state !== 'alive') {
    node.state = 'alive';
    node.changedAtMs = context.nowMs;
  }
  if (isJoin) context.effects.push({ kind: 'joined', node: snapshotOf(node) });
  else if (isMetaChanged) context.effects.push({ kind: 'updated', node: snapshotOf(node) });
}

function isStale(known: SwimNode, alive: Alive, isSelf: boolean): boolean {
  if (!isSameAddress(known, alive)) return false;
  return isSelf ? alive.incarnation < known.incarnation : alive.incarnation <= known.incarnation;
}

/** Whether the message is well-formed, has valid versions and is accepted by the delegate. */
function isAcceptable(context: SwimContext, alive: Alive): boolean {
  const ignoring = `ignoring alive message for '${alive.node}'`;
  const host = ipText(alive.address);
  if (host === undefined || alive.node === '') {
    log(context, 'WARN', `${ignoring}: invalid address or name`);
    return false;
  }
  const at = `(${joinHostPort(host, alive.port)})`;
  if (alive.versions === undefined) {
    log(context, 'WARN', `${ignoring} ${at} because Vsn is not present`);
    return false;
  }
  const [min, max] = alive.versions;
  if (min === 0 || max === 0 || min > max) {
    log(
      context,
      'WARN',
      `${ignoring} ${at} because protocol version(s) are wrong: ${min} <= ${max} should be >0`,
    );
    return false;
  }
  const refusal = context.delegate.refusal(alive);
  if (refusal !== undefined) log(context, 'WARN', `${ignoring}: ${refusal}`);
  return refusal === undefined;
}

/**
 * A node with the same ID and a newer incarnation may move as soon as its old address is suspected. Any other
 * node may take the name once its holder has left or has been dead for long.
 */
function receiveOtherAddress(context: SwimContext, known: SwimNode, alive: Alive): void {
  const id = context.delegate.idOf(known.meta);
  const isSameNode = id !== undefined && id === context.delegate.idOf(alive.meta);
  const isMove = isSameNode && alive.incarnation > known.incarnation;
  const isReclaimable = known.state === 'dead' && context.nowMs - known.changedAtMs > RECLAIM_MS;
  if (known.state === 'left' || isReclaimable || (isMove && known.state !== 'alive')) {
    move(context, known, alive);
    return;
  }
  if (known.name === context.config.nodeName) {
    // Peers accept the new address only with an incarnation above that of the old one.
    if (isSameNode && alive.incarnation >= known.incarnation) refute(context, known, alive.incarnation);
  } else if (isMove) {
    // The message's bytes belong to a receive buffer.
    const copy = { ...alive, address: new Uint8Array(alive.address), meta: new Uint8Array(alive.meta) };
    known.pendingMove = { alive: copy, heardAtMs: context.nowMs };
  }
  const host = ipText(alive.address) ?? '';
  const addresses = `Mine: ${joinHostPort(known.host, known.port)} Theirs: ${joinHostPort(host, alive.port)}`;
  log(
    context,
    'ERROR',
    `Conflicting address for ${known.name}. ${addresses} Old state: ${STATE_NUMBER[known.state]}`,
  );
  context.effects.push({ kind: 'conflict', known: snapshotOf(known), host, port: alive.port });
}

function finishPendingMove(context: SwimContext, node: SwimNode): void {
  const { pendingMove } = node;
  node.pendingMove = undefined;
  if (pendingMove === undefined || context.nowMs - pendingMove.heardAtMs > PENDING_MOVE_MS) return;
  if (pendingMove.alive.incarnation > node.incarnation) move(context, node, pendingMove.alive);
}

function move(context: SwimContext, node: SwimNode, alive: Alive): void {
  const from = joinHostPort(node.host, node.port);
  const to = joinHostPort(ipText(alive.address) ?? '', alive.port);
  log(context, 'INFO', `Updating address for left or failed node ${node.name} from ${from} to ${to}`);
  if (node.state === 'suspect') {
    // Peers need the suspicion too. Under the node's name, the alive message would replace it in the queue.
    const { incarnation, name } = node;
    broadcast(context, `${name}\0${from}`, {
      type: 'suspect',
      incarnation,
      node: name,
      from: context.config.nodeName,
    });
  }
  acceptAlive(context, node, alive);
}

const STATE_NUMBER = { alive: 0, suspect: 1, dead: 2, left: 3 } as const;

function isSameAddress(node: SwimNode, alive: Alive): boolean {
  return node.port === alive.port && Buffer.compare(node.address, alive.address) === 0;
}

function isSameAnnouncement(self: SwimNode, alive: Alive): boolean {
  const isSameVersions = OWN_VERSIONS.every((version, i) => version === alive.versions?.[i]);
  return isSameVersions && Buffer.compare(self.meta, alive.meta) === 0;
}

function broadcast(
  context: SwimContext,
  subject: string,
  message: SwimMessage,
  onFinished?: () => void,
): void {
  context.broadcasts.queue({ bytes: encodeMessage(message), subject, onFinished });
}
