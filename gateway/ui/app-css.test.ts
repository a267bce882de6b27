import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';

const css = readFileSync(new URL('app.css', import.meta.url), 'utf8');
const COLOUR = /--([\w-]+): light-dark\(#([0-9a-f]{6}), #([0-9a-f]{6})\);/g;
const colours = [...css.matchAll(COLOUR)].map(([, name = '', light, dark]) => ({ name, light, dark }));

/** Pairs of text and background colours. */
const PAIRS: readonly (readonly [text: string, ground: string])[] = [
  ...['page', 'panel', 'hover'].flatMap((ground) => ['text', 'quiet'].map((text) => [text, ground] as const)),
  ['accent', 'page'],
  ['accent', 'panel'],
  ['accent', 'accent-soft'],
  ['on-accent', 'accent'],
  ...['passing', 'warning', 'critical', 'maintenance'].flatMap((status) =>
    [`${status}-soft`, 'page', 'panel', 'hover'].map((ground) => [status, ground] as const),
  ),
];

describe.each(['light', 'dark'] as const)('%s', (scheme) => {
  const palette = Object.fromEntries(colours.map((colour) => [colour.name, colour[scheme]]));

  test.each(PAIRS)('%s on %s has a contrast of at least 4.5', (text, ground) => {
    expect(contrast(palette[text], palette[ground])).toBeGreaterThanOrEqual(4.5);
  });

  test('input borders have a contrast of at least 3', () => {
    expect(contrast(palette['field-line'], palette.page)).toBeGreaterThanOrEqual(3);
  });
});

/** The WCAG 2 contrast ratio of two sRGB colours. */
function contrast(a = '', b = ''): number {
  const [high = 0, low = 0] = [luminance(a), luminance(b)].sort((x, y) => y - x);
  return (high + 0.05) / (low + 0.05);
}

function luminance(hex: string): number {
  const [r = Number.NaN, g = Number.NaN, b = Number.NaN] = [0, 2, 4].map((at) => {
    const value = Number.parseInt(hex.slice(at, at + 2), 16) / 255;
    return value <= 0.040_45 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4;
  });
  return 0.2126 * r + 0.7152 * g + 0.0722 * b;
}
