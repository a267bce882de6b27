/** Selects the examples of a release's manual that run on one machine, beside a server and a gateway. */

import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';

/** Pages whose examples send a token. */
const WITH_TOKEN = 'concepts kv kv-versions filters prepared-queries watches acl-rules http-api'.split(' ');
const WITHOUT_TOKEN =
  `README walk-through dns health-checks caching routing floating-services crash-detection virtual-agent
  file-formats prometheus connect apply consumers security`.split(/\s+/);
/** These start another cluster, or need other machines, Prometheus, HTTPS or a value from the reader. */
const UNSUITABLE =
  /^npm |docker |proconsul-gateway|proconsul init|\.example|\+https|SECRET|client1|hostname|acl bootstrap|tls ca|ssh root@|=gateway:|:9090/m;

/** The quick start defines these in a block that needs Docker. */
const SHORTCUTS = 'API=http://127.0.0.1:8500/v1 AUTH="X-Consul-Token: $CONSUL_HTTP_TOKEN"\n';
const OPEN_ACCESS = `proconsul acl token update -accessor-id anonymous -policy-name global-management
until curl -sf -o /dev/null "$API/acl/policies"; do sleep 0.1; done
`;
/** A reader is slower than the walk-through's check. */
const AWAIT_FRONT =
  'until curl -s "$API/health/service/front?passing" | grep front-1 >/dev/null; do sleep 0.1; done\n';

/** The `sh` blocks in the order in which they run. A block that several releases have is listed once. */
export function examplesOf(roots: readonly string[]): string[] {
  const blocksOf = (pages: readonly string[]): string[] =>
    pages.flatMap((page) => roots.flatMap((root) => codeBlocks(root, 'sh', page)));
  const all = [SHORTCUTS, ...blocksOf(WITH_TOKEN), OPEN_ACCESS, ...blocksOf(WITHOUT_TOKEN)];
  return [...new Set(all)]
    .filter((block) => !UNSUITABLE.test(block))
    .flatMap((block) => (block.includes('front.service.consul') ? [AWAIT_FRONT, block] : block));
}

/** @param language a regular expression @param page a file name without its folder and extension; defaults to all pages */
export function codeBlocks(root: string, language: string, page?: string): string[] {
  const block = new RegExp(`^ *\`\`\`${language}\n(.*?)^ *\`\`\``, 'gms');
  return globSync(['README.md', 'docs/**/*.md'], { cwd: root })
    .filter((path) => page === undefined || basename(path, '.md') === page)
    .sort()
    .flatMap((path) => [...readFileSync(join(root, path), 'utf8').matchAll(block)])
    .map(([, code = '']) => code);
}
