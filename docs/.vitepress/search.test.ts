/** Searches the built site as its search box does: in the published index, with the options that the pages carry. */

import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
// VitePress's own dependency, so that this is the version in the browser.
import MiniSearch from 'minisearch';

/** Each query, and the pages of which one must be among its first three results. */
const QUERIES = {
  'how do I register a service': ['start/services'],
  'add a server': ['operate/security', 'operate/routine-work'],
  'no cluster leader': ['troubleshooting'],
  'forgot token': ['operate/security'],
  'access from another machine': ['start/tokens-and-tls'],
  'existing consul': ['gateway/consul'],
  'restore a backup': ['operate/backups'],
  'how to upgrade': ['operate/upgrading', 'operate/routine-work'],
  'enable https': ['start/tokens-and-tls'],
  'why is my check critical': ['troubleshooting'],

  'how do I remove a dead node': ['operate/recovery', 'operate/routine-work', 'troubleshooting'],
  'store configuration values': ['guides/kv'],
  'which ports need to be open': ['operate/operations'],
  'my certificate expired': ['operate/rotation'],
  'get notified when a service goes down': ['guides/service-alerts', 'guides/watches'],
  'run on kubernetes': ['operate/kubernetes'],
  'I deleted a key by accident': ['guides/undo', 'operate/backups'],
  'dns lookup returns nothing': ['troubleshooting'],
  'log in with google': ['operate/single-sign-on'],
  'is it ready for production': ['limits'],

  'move from consul to proconsul': ['guides/moving-from-consul'],
  'agent cannot join the cluster': ['troubleshooting', 'operate/networking'],
  'give an application read-only access': ['start/tokens-and-tls', 'operate/security'],
  'use it from node.js': ['guides/applications', 'reference/client'],
  'what happens if a server crashes': ['operate/fault-tolerance', 'operate/recovery'],
  'change the tags of a service': ['start/services'],
  'set up a distributed lock': ['guides/kv', 'guides/applications'],
  'does it support service mesh': ['guides/connect', 'reference/compatibility', 'limits'],

  deregister: ['start/services'],
  dereg: ['start/services'],
  promethues: ['guides/prometheus'],
  backup: ['operate/backups'],
  403: ['troubleshooting'],
  NXDOMAIN: ['troubleshooting'],
  'ACL not found': ['troubleshooting'],
  'bind: address already in use': ['troubleshooting'],
  'rate limit exceeded, try again later': ['troubleshooting'],
  leave_on_terminate: ['reference/configuration'],
  'limits.http_max_conns_per_client': ['reference/configuration'],
  GATEWAY_MAX_IN_FLIGHT: ['reference/gateway-settings'],
  '-retry-join': ['reference/configuration', 'reference/cli'],
  '-nodes': ['reference/gateway-settings'],
};

const { base, themeConfig } = siteData();
const { options, searchOptions } = themeConfig.search.options.miniSearch;
const [indexFile] = globSync(`${import.meta.dirname}/dist/assets/chunks/@localSearchIndexroot.*.js`);
const { default: serialized } = await import(pathToFileURL(indexFile).href);
const index = MiniSearch.loadJSON(serialized, { searchOptions, ...options });

for (const [query, pages] of Object.entries(QUERIES))
  await test(`"${query}" finds ${pages.join(' or ')}`, () => {
    const found = index
      .search(query)
      .slice(0, 3)
      .map(({ id }) => id);
    assert.ok(
      pages.some((page) => found.some((id) => id.startsWith(`${base}${page}.html#`))),
      `found ${found.join(', ')}`,
    );
  });

/** Runs the home page's script, which rebuilds the configuration's functions from their source text. */
function siteData() {
  const html = readFileSync(new URL('dist/index.html', import.meta.url), 'utf8');
  const [, script] = /<script>(window\.__VP_HASH_MAP__.*?)<\/script>/s.exec(html);
  return new Function('window', `${script}; return window.__VP_SITE_DATA__`)({});
}
