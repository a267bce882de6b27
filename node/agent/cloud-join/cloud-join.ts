/** Cloud auto-join: discovers agents through a cloud API, Kubernetes or DNS. */

import type { Discovery, Provider } from '../../config/discovery.ts';
import type { Cloud, FindAgents } from './cloud-api.ts';

const PROVIDERS: Readonly<Record<Provider, () => Promise<FindAgents>>> = {
  aws: async () => (await import('./aws.ts')).findOnAws,
  azure: async () => (await import('./azure.ts')).findOnAzure,
  gce: async () => (await import('./gce.ts')).findOnGoogle,
  k8s: async () => (await import('./k8s.ts')).findInKubernetes,
  mdns: async () => (await import('./mdns.ts')).findByMulticast,
  srv: async () => (await import('./srv.ts')).findBySrvRecords,
};

/** @throws Error that begins with the provider's name */
export async function findAgents({ provider, of }: Discovery, cloud: Cloud): Promise<string[]> {
  try {
    const find = await PROVIDERS[provider]();
    return [...new Set(await find(of, cloud))];
  } catch (error) {
    throw new Error(`${provider}: ${error instanceof Error ? error.message : String(error)}`, {
      cause: error,
    });
  }
}
