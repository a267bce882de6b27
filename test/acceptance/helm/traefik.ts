/** A real Traefik as the cluster's Ingress controller. */

import { writeFileSync } from 'node:fs';
import type { LocalProcess } from '../../../launch/process.ts';
import { sh, start, until } from './node.ts';

/** Traefik waits until it can list all of these. */
const KINDS = `IngressRoute IngressRouteTCP IngressRouteUDP Middleware MiddlewareTCP ServersTransport
  ServersTransportTCP TLSOption TLSStore TraefikService`.split(/\s+/);

/** @param address of its HTTP listener */
export async function startTraefik(address: string): Promise<LocalProcess> {
  const ingressClass = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'IngressClass',
    metadata: { name: 'traefik' },
    spec: { controller: 'traefik.io/ingress-controller' },
  };
  const items = [ingressClass, ...KINDS.map(schemalessDefinition)];
  writeFileSync('traefik-objects.json', JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
  await sh('kubectl create -f traefik-objects.json');
  await until('kubectl get serverstransports');
  return start(`traefik --global.checknewversion=false --entrypoints.web.address=${address} \
    --providers.kubernetesingress --providers.kubernetescrd`);
}

function schemalessDefinition(kind: string): object {
  const plural = `${kind.toLowerCase()}s`;
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.traefik.io` },
    spec: {
      group: 'traefik.io',
      scope: 'Namespaced',
      names: { kind, plural },
      versions: [{ name: 'v1alpha1', served: true, storage: true, schema }],
    },
  };
}
