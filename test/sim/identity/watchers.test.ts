/** Watchers that hold an index of a cluster whose servers have all lost their disks. */

import { expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import type { Gateway } from '../world/gateways.ts';
import { type Machine, Site } from './site.ts';
import { restore, save } from './steps.ts';

/** Like Prometheus and Consul's watch plans, it ignores a response with the index that it already has. */
function watch(site: Site, via: Machine | Gateway, path: string) {
  const watcher = { text: '', index: 0, responses: 0 };
  void (async () => {
    for (;;) {
      const { headers, status, text } = await site
        .call(via, `${path}&index=${watcher.index}&wait=10m`)
        .catch(() => ({ headers: [], status: 0, text: '' }));
      const index = Number(headerOf(headers, 'x-consul-index'));
      if (status !== 200 && status !== 404) await site.sleep(1000);
      else if (index === watcher.index) watcher.responses++;
      else Object.assign(watcher, { text, index, responses: watcher.responses + 1 });
    }
  })();
  return watcher;
}

const PATHS = [
  'catalog/service/web?',
  'catalog/service/web?stale',
  'catalog/service/web?cached',
  'kv/web?raw',
];

async function write(site: Site, via: Machine, text: string) {
  await site.json(via, 'catalog/register', {
    Node: 'external',
    Address: '10.1.0.1',
    Service: { Service: 'web', Tags: [text] },
  });
  await site.json(via, 'kv/web', text);
}

test.each([
  ['an idle cluster that is replaced within seconds', 0, 0, false],
  ['a cluster whose writes have outrun the clock', 600, 0, false],
  ['the restored backup of such a cluster', 600, 0, true],
  ['a successor whose clock is behind', 0, -3_600_000, false],
])('every watcher gets the current value within 30 s: %s', (_, writes, jumpMs, isRestored) =>
  new Site(1).run(async (site) => {
    const deployment = await site.deploy('', false, 1);
    const [[server], [client]] = [deployment.servers, deployment.clients];
    const gateway = await site.gateway([server]);
    const busy = () => Promise.all(Array.from({ length: writes }, (_, i) => site.json(server, 'kv/busy', i)));
    await busy();
    await write(site, server, 'current');
    const backup = await save(deployment);
    await busy();
    await write(site, server, 'lost');
    const watchers = [server, client, gateway].flatMap((via) => PATHS.map((path) => watch(site, via, path)));
    await site.sleep(1000);
    expect(watchers.filter(({ text }) => !text.includes('lost'))).toEqual([]);

    site.kill(server);
    gateway.end();
    server.data = site.emptyDisk();
    server.host.jump(jumpMs);
    await site.start(server);
    gateway.boot({});
    await site.until('the client follows', () => site.json(client, 'catalog/nodes'));
    await (isRestored ? restore(deployment, backup) : write(site, server, 'current'));
    await site.sleep(30_000);
    expect(watchers.filter(({ text }) => !text.includes('current'))).toEqual([]);
  }),
);

test("a successor starts above its predecessor's indexes, on every server, also for absent keys", () =>
  new Site(2).run(async (site) => {
    const { servers } = await site.deploy('');
    const indexAt = async (via: Machine, path: string) =>
      Number(headerOf((await site.call(via, path)).headers, 'x-consul-index'));
    await site.json(servers[0], 'kv/key', 1);
    const before = await indexAt(servers[0], 'kv/key');
    await site.sleep(60_000);
    site.kill(...servers);
    for (const server of servers) server.data = site.emptyDisk();
    await site.start(...servers);
    await site.until('the successor leads', () => site.json(servers[0], 'catalog/nodes'));
    expect(await indexAt(servers[0], 'kv/key')).toBeGreaterThan(before);
    await site.json(servers[0], 'kv/key', 2);
    const written = await indexAt(servers[0], 'kv/key');
    expect(written).toBeLessThan(2 ** 31);

    // Neither a restart nor a new leader moves the indexes again.
    await site.sleep(60_000);
    site.kill(...servers);
    await site.start(...servers);
    await site.until('the cluster leads again', () => site.json(servers[0], 'catalog/nodes'));
    await site.sleep(1000);
    for (const server of servers) expect(await indexAt(server, 'kv/key?stale')).toBe(written);
  }));

test('an ordinary watcher of a quiet result waits in full, and one with a huge index does not spin', () =>
  new Site(3).run(async (site) => {
    const { servers, clients } = await site.deploy('', false, 1);
    await write(site, servers[0], 'quiet');
    await site.json(servers[0], 'kv/other', 1);
    const watchers = [...PATHS, 'kv/absent?'].map((path) => watch(site, clients[0], path));
    let hasEnded = false;
    void site.call(clients[0], `kv/web?index=${2 ** 40}&wait=10m`).then(() => (hasEnded = true));
    await site.sleep(24_000);
    expect(hasEnded).toBe(false);
    await site.sleep(100_000);
    expect(hasEnded).toBe(true);
    expect(watchers.map(({ responses }) => responses)).toEqual([1, 1, 1, 1, 1]);
  }));
