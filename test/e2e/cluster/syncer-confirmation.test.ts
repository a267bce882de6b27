/** A real syncer's confirmations under a narrowed ACL policy. The leader's ten minutes are simulated elsewhere. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { runCli } from '../../../node/cli/testing/run-cli.ts';

const NAMES = ['writable', 'readable', 'hidden'];

/** Every Service has a ready pod and a second one, whose state the test sets. */
async function startKubernetes() {
  const pods = { second: 'ready' };
  const metadata = (name) => ({
    namespace: 'ns',
    name,
    resourceVersion: '1',
    labels: { 'kubernetes.io/service-name': name },
  });
  const ports = [{ port: 80 }];
  const endpoints = () => [
    { addresses: ['192.0.2.1'] },
    ...(pods.second === 'gone'
      ? []
      : [{ addresses: ['192.0.2.2'], conditions: { ready: pods.second === 'ready' } }]),
  ];
  const slices = () => NAMES.map((name) => ({ metadata: metadata(name), ports, endpoints: endpoints() }));
  const services = NAMES.map((name) => ({ metadata: metadata(name), spec: { type: 'ClusterIP', ports } }));
  const watches = [];
  const server = createServer(({ url }, response) => {
    const { pathname, searchParams } = new URL(url, 'http://localhost');
    const isSlices = pathname.endsWith('/endpointslices');
    const items = isSlices ? slices() : pathname.endsWith('/services') ? services : [];
    response.flushHeaders();
    if (!searchParams.has('watch'))
      response.end(JSON.stringify({ kind: 'List', metadata: metadata(''), items }));
    else if (isSlices) {
      watches.push(response);
      announce();
    }
  }).listen(0, '127.0.0.1');
  const announce = () => {
    for (const object of slices()) watches.at(-1)?.write(`${JSON.stringify({ type: 'MODIFIED', object })}\n`);
  };
  await once(server, 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  const setSecond = (state) => {
    pods.second = state;
    announce();
  };
  return { url: `http://127.0.0.1:${server.address().port}`, setSecond };
}

test('only the instances that a syncer can no longer see or correct are unconfirmed', async () => {
  await using cluster = await startCluster({ servers: 1, isSecured: true, hasGateway: false });
  const [server] = cluster.servers;
  const kubernetes = await startKubernetes();
  const policy = (rules) => ({
    Name: 'sync',
    Rules: `key_prefix "proconsul/" { policy = "write" } session_prefix "" { policy = "write" } ${rules}`,
  });
  const NODE = 'node_prefix "" { policy = "write" }';
  const FULL = `${NODE} service_prefix "" { policy = "write" }`;
  const { ID } = await cluster.call(server, 'acl/policy', policy(FULL));
  const { SecretID } = await cluster.call(server, 'acl/token', { Policies: [{ ID }] });
  const kubeconfig = join(cluster.folder, 'kubeconfig');
  writeFileSync(
    kubeconfig,
    JSON.stringify({
      'current-context': 'test',
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      clusters: [{ name: 'test', cluster: { server: kubernetes.url } }],
      users: [{ name: 'test', user: { token: 'test' } }],
    }),
  );
  const startSyncer = () => {
    const stop = new AbortController();
    const flags = [
      '-cluster=prod',
      '-all',
      `-kubeconfig=${kubeconfig}`,
      `-http-addr=${server.url}`,
      `-token=${SecretID}`,
    ];
    const running = runCli(['sync', 'kubernetes', ...flags], { interrupted: stop.signal });
    return () => {
      stop.abort();
      return running;
    };
  };
  const unconfirmed = async () =>
    Object.fromEntries(
      (await cluster.call(server, 'internal/ui/unknown-health')).map(({ Service, ServiceIDs }) => [
        Service,
        ServiceIDs.length,
      ]),
    );
  const passing = async () =>
    (await cluster.call(server, 'health/state/passing?filter=Node=="k8s-sync-prod"')).length;
  const setRules = (rules) => cluster.call(server, `acl/policy/${ID}`, policy(rules));

  let stop = startSyncer();
  try {
    await expect.poll(passing).toBe(6);
    await expect.poll(unconfirmed).toEqual({});
    await setRules(
      `${NODE} service "writable-ns" { policy = "write" } service "readable-ns" { policy = "read" }`,
    );
    for (const state of ['unready', 'gone']) {
      kubernetes.setSecond(state);
      await expect.poll(unconfirmed).toMatchObject({ 'readable-ns': 1, 'hidden-ns': expect.any(Number) });
    }
    await stop();
    await expect
      .poll(unconfirmed)
      .toEqual({ 'writable-ns': expect.any(Number), 'readable-ns': 2, 'hidden-ns': 2 });

    // The next writer has never seen the hidden instances.
    stop = startSyncer();
    await expect.poll(unconfirmed).toEqual({ 'readable-ns': 1, 'hidden-ns': 2 });
    await setRules(FULL);
    await stop();
    stop = startSyncer();
    await expect.poll(unconfirmed).toEqual({});
    expect(await passing()).toBe(3);
  } finally {
    await stop();
  }
});
