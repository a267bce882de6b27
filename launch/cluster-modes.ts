/** The agent and gateway settings of each kind of local cluster. */

import { join } from 'node:path';
import { envVariables } from '../shared/formats/env-file.ts';
import { freePorts } from '../shared/testing/ports.ts';
import { consulSettings, createConsulTokens, type SecuritySettings } from './consul.ts';

export interface ClusterMode {
  /** Whether the fixture chooses the agents' addresses and ports, and tells the members where to find them. */
  readonly assignsAddresses: boolean;
  /**
   * @param role the agent's folder in the output of `init`
   * @returns also the HTTPS port, if the fixture chose one
   */
  agent(role: string): Promise<{ settings: object; https?: number | undefined }>;
  gateway(name: string): Readonly<Record<string, string>>;
  /** Runs once the agents at these URLs are ready. */
  beforeGateways?(urls: readonly string[]): Promise<void>;
}

interface Cluster {
  readonly folder: string;
  readonly token: string;
  readInitFile(path: string): string;
}

/** No TLS, gossip encryption or ACLs. */
export const PLAIN: ClusterMode = {
  assignsAddresses: true,
  agent: async () => ({ settings: {} }),
  gateway: () => ({}),
};

/**
 * The files of `init` as they are, for agents on hosts of their own. Their plain HTTP port is on their own loopback, so
 * `url` and the methods that wait for agents do not reach them.
 */
export function installation(cluster: Cluster): ClusterMode {
  return {
    assignsAddresses: false,
    agent: async (role) => ({ settings: JSON.parse(cluster.readInitFile(`${role}/agent.json`)) }),
    gateway: (name) => ({
      ...envVariables(cluster.readInitFile('gateway/gateway.env'), 'gateway.env'),
      GATEWAY_STATE_DIR: join(cluster.folder, `${name}-state`),
    }),
  };
}

/** An installation that is moved to free ports on loopback. */
export function secured(cluster: Cluster): ClusterMode {
  const { agent, gateway } = installation(cluster);
  return {
    assignsAddresses: true,
    agent: async (role) => {
      const [[https], { settings }] = await Promise.all([freePorts(1), agent(role)]);
      return { settings: { ...settings, addresses: {}, ports: { https } }, https };
    },
    gateway,
  };
}

export function plainConsul(program: string): ClusterMode {
  return { ...PLAIN, agent: async () => ({ settings: consulSettings(program, false, '', undefined) }) };
}

/** Consul with the keys, certificates and tokens of `mode`. Gateways reach it over mutual TLS. */
export function securedConsul(program: string, mode: ClusterMode, cluster: Cluster): ClusterMode {
  return {
    ...mode,
    agent: async (role) => {
      const { settings, https } = await mode.agent(role);
      return { settings: consulSettings(program, settings as SecuritySettings, cluster.token, https), https };
    },
    gateway: (name) => ({
      ...mode.gateway(name),
      GATEWAY_NODES_CERT: join(cluster.folder, 'init/client/cert.pem'),
      GATEWAY_NODES_KEY: join(cluster.folder, 'init/client/key.pem'),
    }),
    beforeGateways: (urls) =>
      createConsulTokens(urls, cluster.token, {
        gateway: envVariables(cluster.readInitFile('gateway/gateway.env'), 'gateway.env').GATEWAY_TOKEN ?? '',
        discovery: cluster.readInitFile('discovery.token').trim(),
      }),
  };
}
