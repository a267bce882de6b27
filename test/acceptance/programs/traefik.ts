/** Traefik's Consul catalog provider, with a plain and a Connect-native backend. */

import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import type { TLSSocket } from 'node:tls';
import type { AuthorizeResponse, CaRoots, LeafCertificate } from '../../../shared/model/connect.ts';
import { runScenario } from './scenario.ts';

async function routed(name: string): Promise<string> {
  const response = await fetch(`http://127.0.0.1:8080/${name}`);
  return `${response.status} ${await response.text()}`;
}

await runScenario(
  'Traefik',
  1,
  async ({ api, cluster, commands: [setup, run], gateway, sh, start, until }) => {
    await sh(setup);
    createServer((_, response) => response.end('plain')).listen(9001, '127.0.0.1');
    const leaf = await api<LeafCertificate>('agent/connect/ca/leaf/native');
    // The backend never learns the second root, so it depends on the cross-signed certificate.
    const ca = (await api<CaRoots>('agent/connect/ca/roots')).Roots.map(({ RootCert }) => RootCert);
    createHttpsServer(
      { ca, cert: leaf.CertPEM, key: leaf.PrivateKeyPEM, requestCert: true },
      async (request, response) => {
        const { issuer, subjectaltname } = (request.socket as TLSSocket).getPeerCertificate();
        const body = { Target: 'native', ClientCertURI: subjectaltname?.slice('URI:'.length) };
        const { Authorized } = (await cluster.call(
          gateway,
          'agent/connect/authorize',
          body,
          'POST',
        )) as AuthorizeResponse;
        response.writeHead(Authorized ? 200 : 403).end(String(issuer.CN));
      },
    ).listen(9002, '127.0.0.1');
    for (const [Name, Port, Native] of [
      ['plain', 9001, false],
      ['native', 9002, true],
    ] as const) {
      const Tags = [
        'traefik.enable=true',
        `traefik.http.routers.${Name}.rule=Path("/${Name}")`,
        `traefik.consulcatalog.connect=${Native}`,
      ];
      await api('agent/service/register', { Name, Port, Address: '127.0.0.1', Tags, Connect: { Native } });
    }
    start(run);

    await until(async () => (await routed('plain')) === '200 plain');
    await api('agent/service/maintenance/plain?enable=true', {});
    await until(async () => (await routed('plain')).startsWith('404'));
    await api('agent/service/maintenance/plain?enable=false', {});
    await until(async () => (await routed('plain')) === '200 plain');

    assert.match(await routed('native'), /^403/);
    await sh('proconsul intention create traefik native');
    await until(async () => (await routed('native')).startsWith('200'));
    const before = await routed('native');
    await api('connect/ca/configuration', { Provider: 'consul', Config: { PrivateKeyType: 'rsa' } });
    await until(async () => {
      const after = await routed('native');
      return after.startsWith('200') && after !== before;
    });
  },
);
