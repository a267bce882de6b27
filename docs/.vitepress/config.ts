/** The manual as a site. Its package lives here, because one in docs/ would keep the examples from importing `proconsul`. */

import { readFileSync } from 'node:fs';
import { type DefaultTheme, defineConfig, type MarkdownRenderer, type Plugin } from 'vitepress';
import { githubSlug, sourceLinks } from './links.ts';
import { miniSearch } from './search.ts';

const base = process.env.DOCS_BASE ?? '/';
const sources = sourceLinks(base, process.env.DOCS_SOURCE_URL);

export default defineConfig({
  title: 'Proconsul',
  description: 'Consul-compatible service discovery',
  base,
  rewrites: { 'README.md': 'index.md' },
  themeConfig: {
    sidebar: sidebarOf(readFileSync(new URL('../README.md', import.meta.url), 'utf8')),
    outline: [2, 3],
    search: { provider: 'local', options: { detailedView: true, miniSearch } },
  },
  markdown: {
    anchor: { slugify: githubSlug },
    attrs: { disable: true },
    languageAlias: { cron: 'sh', haproxy: 'ini' },
    config: (markdown) => markdown.use(sources.markdown).use(literalBraces).use(diagrams),
  },
  vite: { plugins: [sources.vite, nestedPackages()] },
});

/** One group for each section of the index, with the pages that the section links to. */
function sidebarOf(index: string): DefaultTheme.SidebarItem[] {
  const [, ...sections] = index.split(/^## /m);
  return sections.map((section, position) => ({
    text: section.slice(0, section.indexOf('\n')),
    collapsed: position > 0,
    items: [...section.matchAll(/\[([^\]]+)\]\(([\w/-]+)\.md\)/g)].map(([, text, page]) => ({
      text,
      link: `/${page}`,
    })),
  }));
}

/** Vite looks for packages from docs/, where there are none. Their importers and the server bundle can find them. */
function nestedPackages(): Plugin {
  return {
    name: 'nested-packages',
    enforce: 'pre',
    configResolved({ optimizeDeps }) {
      optimizeDeps.include = optimizeDeps.include?.filter((id) => !id.startsWith('vitepress >'));
    },
    resolveId: (id, _importer, { ssr }) => (ssr && /^vue($|\/)/.test(id) ? { id, external: true } : null),
  };
}

/** Keeps Vue from evaluating the `{{ … }}` of Go templates. */
function literalBraces({ renderer: { rules } }: MarkdownRenderer): void {
  for (const name of ['text', 'code_inline']) {
    const render = rules[name];
    if (render) rules[name] = (...args) => render(...args).replaceAll('{{', '&#123;&#123;');
  }
}

function diagrams({ renderer: { rules }, utils }: MarkdownRenderer): void {
  const { fence } = rules;
  rules.fence = (tokens, index, ...rest) =>
    tokens[index].info === 'mermaid'
      ? `<MermaidDiagram source="${utils.escapeHtml(tokens[index].content).replaceAll('\n', '&#10;')}" />`
      : (fence?.(tokens, index, ...rest) ?? '');
}
