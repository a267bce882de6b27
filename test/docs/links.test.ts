/** Relative links, anchors and source paths in the documentation resolve, and release numbers stay in their pages. */

import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { expect, test } from 'vitest';

const ROOT = join(import.meta.dirname, '../..');
const PAGES = globSync(['*.md', 'docs/**/*.md'], { cwd: ROOT });

const proseOf = (page) => readFileSync(join(ROOT, page), 'utf8').replace(/^ *```.*?^ *```/gms, '');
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

test("the manual's index links to every page", () => {
  const index = 'docs/README.md';
  const text = proseOf(index);
  expect(
    PAGES.filter(
      (page) => page.startsWith('docs/') && page !== index && !text.includes(`(${relative('docs', page)}`),
    ),
  ).toEqual([]);
});

test('only the pages about upgrades and storage name a release', () => {
  const allowed = ['CHANGELOG.md', 'docs/operate/upgrading.md', 'docs/internals/storage.md'];
  const releases = captures(proseOf('CHANGELOG.md'), /^## \[?(\d+\.\d+\.\d+)/gm);
  expect(releases).toContain('0.3.0');
  const mentions = PAGES.filter((page) => !allowed.includes(page)).flatMap((page) =>
    captures(proseOf(page), /(\d+(?:\.\d+)+)/g)
      .filter((number) => releases.includes(number))
      .map((number) => `${page}: ${number}`),
  );
  expect(mentions).toEqual([]);
});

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
