/** One server, one client agent and a gateway, for tests that need no failover. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts, type LocalPool, startPool, waitUntilReady } from '../../launch/pool.ts';
import { waitUntilSecured } from './security.ts';

export interface SmallPool {
  /** Base URL of the gateway. */
  readonly gateway: string;
  readonly gatewayPort: number;
  /** server1, client1. */
  readonly agents: LocalPool['agents'];
  stop(): Promise<void>;
}

/**
 * Resolves when the cluster is ready.
 * @throws Error with a process's output if startup fails
 */
export async function startSmallPool({ isOpen = false } = {}): Promise<SmallPool> {
  const dataRoot = mkdtempSync(join(tmpdir(), 'proconsul-e2e-'));
  const portsOf = await freePorts(3);
  const gatewayPort = portsOf(2).http;
  const pool = startPool({ servers: 1, clients: 1, dataRoot, portsOf, gatewayPort });
  const stop = async () => {
    await pool.stop();
    rmSync(dataRoot, { recursive: true, force: true });
  };
  try {
    await (isOpen ? waitUntilReady(pool) : waitUntilSecured(pool));
  } catch (error) {
    await stop();
    throw error;
  }
  return { gateway: pool.gateway?.url ?? '', gatewayPort, agents: pool.agents, stop };
}
