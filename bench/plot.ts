/** Renders benchmark results as an SVG bar chart for the docs. */

import { writeFileSync } from 'node:fs';

export interface Chart {
  readonly title: string;
  readonly unit: string;
  /** For values that differ by orders of magnitude. */
  readonly isLogarithmic?: boolean;
  /** Bar groups, such as workloads, with one value per product. */
  readonly groups: readonly { readonly name: string; readonly values: ReadonlyMap<string, number> }[];
}

const WIDTH = 760;
const LABEL = 230;
const BAR = 14;
const GAP = 12;
const TOP = 62;
const COLOURS = ['#2f6fde', '#c2410c', '#6b7280'];
const STYLE = `text { font: 13px system-ui, sans-serif; fill: #1f2328 }
  .title { font-weight: 600; font-size: 15px } .quiet { fill: #59636e }
  @media (prefers-color-scheme: dark) { text { fill: #f0f6fc } .quiet { fill: #9198a1 } }`;

export function writeChart(file: string, { groups, isLogarithmic = false, title, unit }: Chart): void {
  const series = [...new Set(groups.flatMap(({ values }) => [...values.keys()]))];
  const scaled = (value: number) => (isLogarithmic ? Math.log10(Math.max(value, 1)) : value);
  const maximum = Math.max(
    ...groups.flatMap(({ values }) => [...values.values()].map(scaled)),
    Number.EPSILON,
  );
  const groupHeight = series.length * (BAR + 2) + GAP;
  const height = TOP + groups.length * groupHeight;
  const colourOf = (name: string) => COLOURS[series.indexOf(name) % COLOURS.length];
  const legend = series.map(
    (name, i) =>
      `<rect x="${LABEL + i * 150}" y="32" width="12" height="12" fill="${colourOf(name)}"/><text x="${LABEL + i * 150 + 18}" y="43">${escaped(name)}</text>`,
  );
  const bars = groups.flatMap(({ name, values }, i) => {
    const y = TOP + i * groupHeight;
    const label = `<text x="${LABEL - 10}" y="${y + groupHeight / 2 - GAP / 2 + 4}" text-anchor="end">${escaped(name)}</text>`;
    const drawn = [...values].map(([of, value]) => {
      const top = y + series.indexOf(of) * (BAR + 2);
      const length = Math.max(1, (scaled(value) / maximum) * (WIDTH - LABEL - 90));
      return `<rect x="${LABEL}" y="${top}" width="${length.toFixed(1)}" height="${BAR}" fill="${colourOf(of)}"/><text x="${(LABEL + length + 6).toFixed(1)}" y="${top + 11}">${shown(value)}</text>`;
    });
    return [label, ...drawn];
  });
  const heading = `<text class="title" x="10" y="20">${escaped(title)}</text><text class="quiet" x="10" y="43">${escaped(unit)}</text>`;
  const box = `viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}"`;
  writeFileSync(
    file,
    `<svg xmlns="http://www.w3.org/2000/svg" ${box} role="img" aria-label="${escaped(title)}">\n<style>${STYLE}</style>\n${[heading, ...legend, ...bars].join('\n')}\n</svg>\n`,
  );
}

function shown(value: number): string {
  return value >= 100 ? Math.round(value).toLocaleString('en') : value.toPrecision(2);
}

function escaped(text: string): string {
  return text.replace(/[&<>"]/g, (c) => `&#${c.charCodeAt(0)};`);
}
