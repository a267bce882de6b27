/** The agent's side of the built-in CA: reads the roots, and obtains and renews service certificates. */

import { generateKeyPair } from 'node:crypto';
import { promisify } from 'node:util';
import { type Env, sleep } from '../../shared/env.ts';
import { refused } from '../../shared/errors.ts';
import { REVALIDATE_MS } from '../../shared/http/permission-epoch.ts';
import type { CaRoots, LeafCertificate } from '../../shared/model/connect.ts';
import { type LeafSchedule, leafSchedule } from '../tls/validity.ts';
import type { Backend, ReadOptions, ReadReply } from './backend.ts';
import { connectCaRoots, connectCaSign } from './endpoints.ts';

/** A new cluster creates its CA shortly after the first election. */
const INITIALIZATION_WAIT_MS = 10_000;

/** @throws ConsulError 500 instead of returning no roots, which clients would install as their trust store */
export async function readRoots(
  backend: Pick<Backend, 'read'>,
  options: ReadOptions,
): Promise<ReadReply<CaRoots>> {
  const first = await backend.read(connectCaRoots, {}, options);
  if (first.value.Roots.length > 0) return first;
  const blocking = { minIndex: Math.max(1, first.meta.index), waitMs: INITIALIZATION_WAIT_MS };
  const second = await backend.read(connectCaRoots, {}, { ...options, ...blocking });
  if (second.value.Roots.length === 0) throw refused('CA has not finished initializing');
  return second;
}

interface Issued {
  readonly leaf: LeafCertificate;
  readonly rootId: string;
  readonly schedule: LeafSchedule;
}

/**
 * Presents a service's certificate as a blocking query, which returns a new one when renewal is due or the active
 * root changes. Signing writes no log entry, so the index is the time of issue in Unix milliseconds, which also
 * increases across agents and restarts.
 */
export function leafQuery(
  backend: Pick<Backend, 'read' | 'write'>,
  { clock, random }: Env,
  service: string,
): (options: ReadOptions) => Promise<ReadReply<LeafCertificate>> {
  let current: Issued | undefined;
  let rootsIndex = 0;

  async function issue({ datacenter, token, minIndex = 0 }: ReadOptions): Promise<Issued> {
    const { privateKey, publicKey } = await promisify(generateKeyPair)('ec', {
      namedCurve: 'P-256',
      publicKeyEncoding: { type: 'spki', format: 'der' },
      privateKeyEncoding: { type: 'sec1', format: 'pem' },
    });
    const { rootId, ...signed } = await backend.write(
      connectCaSign,
      { service, publicKey },
      { datacenter, token },
    );
    const validity = { fromMs: Date.parse(signed.ValidAfter), toMs: Date.parse(signed.ValidBefore) };
    // An agent with a wrong clock must not make its services reload their certificates over and over.
    if (current?.rootId === rootId && current.schedule.keepsOver(validity)) return current;
    const index = Math.max(Math.floor(clock.nowMs()), minIndex + 1, (current?.leaf.ModifyIndex ?? 0) + 1);
    return {
      leaf: { ...signed, PrivateKeyPEM: privateKey, CreateIndex: index, ModifyIndex: index },
      rootId,
      schedule: leafSchedule(clock, validity, 0.6 + 0.2 * random.next()),
    };
  }

  return async (options) => {
    // Watchers bypass the agent cache briefly after a permission change, and would otherwise loop over new certificates.
    if (current === undefined && options.minIndex) await sleep(clock, REVALIDATE_MS, options.signal);
    const waitMs = Math.ceil(Math.min(options.waitMs ?? 0, current?.schedule.dueInMs() ?? 0));
    const blocking =
      options.minIndex && waitMs > 0 ? { minIndex: rootsIndex, waitMs } : { minIndex: 0, waitMs: 0 };
    // The leader signs, and a stale root would not match its certificates.
    const { meta, value: roots } = await readRoots(backend, {
      ...options,
      ...blocking,
      consistency: 'default',
    });
    if (current?.rootId !== roots.ActiveRootID || current.schedule.dueInMs() <= 0)
      current = await issue(options);
    rootsIndex = meta.index;
    return { meta: { ...meta, index: current.leaf.ModifyIndex }, value: current.leaf };
  };
}
