/** Checks the manual's links, and rewrites those to files that are not pages of the site. */

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { MarkdownRenderer, Plugin } from 'vitepress';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));

/** Points links to such files below `sourceUrl`. Without one, the site serves the linked files as plain text. */
export function sourceLinks(base: string, sourceUrl: string | undefined) {
  /** Files by their path on the site. */
  const copies = new Map<string, string>();

  function rewrite(href: string, page: string): string | undefined {
    if (/^[a-z]+:/.test(href)) return undefined;
    const [path, anchor = ''] = href.split(/(#.*)/);
    const file = path === '' ? page : resolve(dirname(page), path);
    if (!exists(file, anchor)) throw new Error(`${page} has a dead link: ${href}`);
    if (path === '') return undefined;
    const name = relative(ROOT, file).replaceAll('\\', '/');
    if (name === 'docs/README.md') return base + anchor;
    if (/^docs\/.*\.md$/.test(name)) return undefined;
    if (sourceUrl) return `${sourceUrl}/${name}${anchor}`;
    // Static file servers hide names that start with a dot.
    const copy = `source/${name.replace(/(^|\/)\./g, '$1_')}.txt`;
    copies.set(copy, file);
    return base + copy;
  }

  function markdown({ renderer: { rules } }: MarkdownRenderer): void {
    const renderPageLink = rules.link_open;
    rules.link_open = (tokens, index, options, env, renderer) => {
      const isPermalink = tokens[index].attrGet('class') === 'header-anchor';
      const href = isPermalink
        ? undefined
        : rewrite(tokens[index].attrGet('href') ?? '', env.realPath ?? env.path);
      if (href === undefined) return renderPageLink?.(tokens, index, options, env, renderer) ?? '';
      tokens[index].attrSet('href', href);
      // The site's router ignores links with a target.
      tokens[index].attrSet('target', '_self');
      return renderer.renderToken(tokens, index, options);
    };
  }

  const vite: Plugin = {
    name: 'source-links',
    configureServer(server) {
      server.middlewares.use((request, response, next) => {
        const file = copies.get(request.url?.slice(base.length) ?? '');
        if (file === undefined) return next();
        response.setHeader('Content-Type', 'text/plain; charset=utf-8').end(textOf(file));
      });
    },
    generateBundle() {
      for (const [fileName, file] of copies) this.emitFile({ type: 'asset', fileName, source: textOf(file) });
    },
  };

  return { markdown, vite };
}

/** GitHub's anchor for a heading, so that the same links work there and on the site. */
export function githubSlug(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\w\- ]/g, '')
    .replaceAll(' ', '-');
}

function exists(file: string, anchor: string): boolean {
  if (!existsSync(file)) return false;
  if (anchor === '') return true;
  const prose = textOf(file).replace(/^ *```.*?^ *```/gms, '');
  return [...prose.matchAll(/^#+ (.*)$/gm)].some(([, heading]) => `#${githubSlug(heading)}` === anchor);
}

function textOf(path: string): string {
  return statSync(path).isDirectory() ? readdirSync(path).join('\n') : readFileSync(path, 'utf8');
}
