/** Inspects the computed colours and the geometry of a page in the browser. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { type BrowserPage, violations } from './browser.ts';

/** An expression for the number of visible elements that are painted in a shade of green. */
export const GREEN_COUNT = `[...document.querySelectorAll('body *')].filter((element) =>
  element.checkVisibility() &&
  [undefined, '::before', '::after'].some((pseudo) => {
    const { color, backgroundColor, backgroundImage, borderColor, fill, stroke } = getComputedStyle(element, pseudo);
    const paints = [color, backgroundColor, backgroundImage, borderColor, fill, stroke].join();
    return [...paints.matchAll(/rgba?\\((\\d+), (\\d+), (\\d+)/g)].some(([, r, g, b]) => g - r > 4 && g - b > 4);
  }),
).length`;

const WIDTHS = [390, 1366, 1920];

/** Only a column of free text may truncate its cells. One pixel is left for rounding. */
const PROBLEMS = `{
  const problems = new Set();
  const visible = (selector, within = document) =>
    [...within.querySelectorAll(selector)].filter((element) => element.checkVisibility());
  const report = (problem, element) =>
    problems.add(problem + ': ' + (element.selectedOptions?.[0].text ?? element.innerText).trim().slice(0, 60));
  const { clientWidth, scrollWidth } = document.documentElement;
  if (scrollWidth > clientWidth) problems.add('the page scrolls sideways');
  for (const row of visible('tr')) {
    const frame = row.closest('.scroll').getBoundingClientRect();
    const cells = visible('th, td', row).map((cell) => [cell, cell.getBoundingClientRect()]);
    for (const [at, [cell, box]] of cells.entries()) {
      const isTruncated = cell.scrollWidth > cell.clientWidth + 1;
      if (isTruncated && (!cell.matches('[data-free-text]') || box.width < 80)) report('truncated', cell);
      if (box.left < frame.left - 1 || box.right > frame.right + 1) report('outside its frame', cell);
      const overlaps = ([, other]) =>
        Math.min(box.right, other.right) - Math.max(box.left, other.left) > 1 &&
        Math.min(box.bottom, other.bottom) - Math.max(box.top, other.top) > 1;
      if (cells.slice(0, at).some(overlaps)) report('overlapping', cell);
    }
  }
  const pen = document.createElement('canvas').getContext('2d');
  for (const select of visible('select').filter(({ selectedOptions }) => selectedOptions.length > 0)) {
    const { fontFamily, fontSize, paddingLeft, paddingRight } = getComputedStyle(select);
    pen.font = fontSize + ' ' + fontFamily;
    const arrowPx = 16;
    const room = select.clientWidth - parseFloat(paddingLeft) - parseFloat(paddingRight) - arrowPx;
    if (pen.measureText(select.selectedOptions[0].text).width > room + 1) report('truncated selector', select);
  }
  [...problems];
}`;

/**
 * Lists the clipped and overlapping columns and selectors, at the widths of a phone, a laptop and a monitor, in both
 * themes.
 */
export async function layoutProblems(page: BrowserPage): Promise<string[]> {
  const problems: string[] = [];
  for (const width of WIDTHS) {
    await page.send('Emulation.setDeviceMetricsOverride', {
      width,
      height: 768,
      deviceScaleFactor: 1,
      mobile: false,
    });
    await page.until(`a width of ${width} px`, `innerWidth === ${width}`);
    // Resize events precede animation frames.
    await page.evaluate('new Promise(requestAnimationFrame)');
    for (const theme of ['dark', 'light']) {
      const found = await page.evaluate<string[]>(
        `document.documentElement.dataset.theme = '${theme}'; ${PROBLEMS}`,
      );
      problems.push(...found.map((problem) => `${width} px, ${theme}: ${problem}`));
    }
  }
  return problems;
}

/**
 * Checks the screen's accessibility in dark mode, and that it fits a phone and a laptop. `UI_SCREENSHOTS` names a
 * directory for pictures of both.
 */
export async function inspectScreen(page: BrowserPage, name: string): Promise<void> {
  const folder = process.env.UI_SCREENSHOTS;
  const features = [{ name: 'prefers-color-scheme', value: 'dark' }];
  await page.send('Emulation.setEmulatedMedia', { features });
  for (const width of [390, 1240]) {
    await page.send('Emulation.setDeviceMetricsOverride', {
      width,
      height: 844,
      deviceScaleFactor: 1,
      mobile: false,
    });
    await page.evaluate('new Promise(requestAnimationFrame)');
    expect.soft(await page.evaluate('document.documentElement.scrollWidth'), name).toBeLessThanOrEqual(width);
    if (folder === undefined) continue;
    mkdirSync(folder, { recursive: true });
    const { data } = await page.send('Page.captureScreenshot');
    writeFileSync(join(folder, `${name}-${width}.png`), String(data), 'base64');
  }
  expect.soft(await violations(page), name).toEqual([]);
}
