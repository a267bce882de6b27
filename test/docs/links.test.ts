/** Links within the documentation and references to it from shipped files resolve, and release numbers stay in their pages. */

import { existsSync, globSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';
import { expect, test } from 'vitest';
import { withSlashes } from '../../shared/testing/platform.ts';
import { RELEASES } from '../releases.ts';

const ROOT = join(import.meta.dirname, '../..');
const PAGES = globSync(['*.md', 'docs/**/*.md'], { cwd: ROOT }).map(withSlashes);
const SHIPPED = globSync(
  [
    '{node,gateway,shared,launch,monitoring,packaging,docker,docs/examples}/**',
    '{Dockerfile,docker-compose.yml,wrangler.toml,package.json}',
  ],
  { cwd: ROOT, exclude: ['**/*.test.{ts,tsx}'] },
)
  .map(withSlashes)
  .filter((file) => statSync(join(ROOT, file)).isFile());

const read = (file) => readFileSync(join(ROOT, file), 'utf8');
const proseOf = (page) => read(page).replace(/^ *```.*?^ *```/gms, '');
const captures = (text, pattern) => [...text.matchAll(pattern)].map((match) => match[1]);

test.each(PAGES)('%s has no broken links or source paths', (page) => {
  const text = proseOf(page);
  const links = captures(text.replace(/`[^`\n]*`/g, ''), /(?:\]\(|(?:href|src)=")(?![a-z]+:)([^)" ]+)/g);
  const paths = captures(text, /`((?:gateway|node|shared|test|bench|launch)\/[\w./-]+\.tsx?)`/g);
  expect([
    ...links.filter((link) => !resolves(page, link)),
    ...paths.filter((path) => !existsSync(join(ROOT, path))),
  ]).toEqual([]);
});

test('every reference to the manual in a shipped file leads to a page and heading', () => {
  const references = SHIPPED.flatMap((file) => referencesIn(read(file)).map((link) => ({ file, link })));
  expect(references.map(({ file }) => file)).toEqual(
    expect.arrayContaining([
      'monitoring/alerts.yml',
      'node/cli/commands/doctor/findings.ts',
      'wrangler.toml',
    ]),
  );
  expect(references.filter(({ link }) => !isManualReference(link))).toEqual([]);
});

// These pages hold findings, help texts and descriptions as the program assembles them.
test.each(['doctor', 'cli', 'configuration', 'gateway-settings', 'http-api', 'metrics'])(
  'every reference in the texts that %s.md is generated from leads to a page and heading',
  (name) => {
    const text = read(`docs/reference/${name}.md`).replace(/\[[^\]]*\]\([^)]*\)/g, '');
    expect(referencesIn(text).filter((link) => !isManualReference(link))).toEqual([]);
  },
);

test.each([
  'See docs/operate/missing.md.',
  'See docs/operate/recovery.md#missing.',
  'See recovery.md.',
  'runbook_url: https://example.com/blob/main/docs/operate/recovery.md#missing',
  // The source does not show where these lead, so a reference must be written in one piece.
  `See docs/operate/\${page}.md`,
  `See \${folder}/recovery.md`,
  `See docs/operate/recovery.md#\${heading}`,
  `See docs/operate/recovery.md\${anchor}`,
  'See docs/operate/recovery.md#{{ $labels.alertname }}',
  "'See docs/operate/recovery.md' + anchor",
  "'See docs/' + page",
  "join('docs', page)",
  "const PAGE = 'docs/operate/recovery.md';",
])('%s counts as a broken reference', (text) => {
  expect(referencesIn(text).every(isManualReference)).toBe(false);
});

test("the manual's index links to every page", () => {
  const index = 'docs/README.md';
  const text = proseOf(index);
  expect(
    PAGES.filter(
      (page) =>
        page.startsWith('docs/') && page !== index && !text.includes(`(${posix.relative('docs', page)}`),
    ),
  ).toEqual([]);
});

test('only the pages about upgrades, storage and measurements name a release', () => {
  const allowed = [
    'CHANGELOG.md',
    'docs/operate/upgrading.md',
    'docs/internals/storage.md',
    'docs/reference/performance.md',
  ];
  const releases = [...Object.keys(RELEASES), ...captures(proseOf('CHANGELOG.md'), /^## (\d+\.\d+\.\d+)/gm)];
  const mentions = PAGES.filter((page) => !allowed.includes(page)).flatMap((page) =>
    captures(proseOf(page), /(\d+(?:\.\d+)+)/g)
      .filter((number) => releases.includes(number))
      .map((number) => `${page}: ${number}`),
  );
  expect(mentions).toEqual([]);
});

/** Each mention of `docs/` or of a Markdown file, with any adjoining syntax that makes it part of a longer one. */
function referencesIn(text) {
  // A URL is a reference only if it ends in a page of the manual.
  const withoutUrls = text.replace(
    /https?:\/\/[^\s'"`)]*/g,
    (url) => /\bdocs\/.*\.md\b.*/.exec(url)?.[0] ?? '',
  );
  if (!/\bdocs\b|\.md\b/.test(withoutUrls)) return [];
  return captures(
    withoutUrls,
    /((?:= ['"`])?(?:\bdocs\/(?!\.vitepress\b)[\w./-]*|[\w/-]*\.md\b|'docs')(?:#[\w-]*)?(?:\$?\{|['"`]\s*\+)?)/g,
  ).map((link) => link.replace(/\.$/, ''));
}

function isManualReference(link) {
  return /^[\w/-]+\.md(?:#[\w-]+)?$/.test(link) && resolves('README.md', link);
}

function resolves(page, link) {
  const [path, anchor] = link.split('#');
  const target = path === '' ? page : join(dirname(page), path);
  if (!existsSync(join(ROOT, target))) return false;
  const slug = (heading) =>
    heading
      .toLowerCase()
      .replace(/[^\w\- ]/g, '')
      .replaceAll(' ', '-');
  return (
    anchor === undefined ||
    captures(proseOf(target), /^#+ (.*)$/gm)
      .map(slug)
      .includes(anchor)
  );
}
