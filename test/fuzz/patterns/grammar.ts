/** Generates regular expressions from RE2's grammar, with every spelling of a character, and with parts grown to the limits. */

import type { Dice } from '../dice.ts';

const CODE_POINTS = [0, 0x2d, 0x42, 0x61, 0x62, 0x6b, 0xe9, 0x17f, 0x430, 0x2126, 0xffff, 0x1e942, 0x10ffff];
const NAMED_CLASSES = String.raw`\d \W \s \pL \PL \pN \p{Lu} \p{^Ll} \P{Greek} \p{Han} \p{Any}`.split(' ');
const POSIX_CLASSES = ['[:alpha:]', '[:^word:]', '[:upper:]'];
const ASSERTIONS = String.raw`^ $ \b \B \A \z`.split(' ');
const FLAGS = ['i', 'i', 's', 'm', 'U', 'is', '-i'];
const COUNTS = [0, 1, 2, 3, 10, 31, 100, 500, 990, 1000];
const MAX_DEPTH = 4;

/** @returns a pattern of at most about `length` characters, which is usually valid apart from its size */
export function randomPattern(dice: Dice, length: number): string {
  const flags = dice.chance(0.5) ? `(?${dice.one(FLAGS)})` : '';
  const [start, end] = [dice.one(['', '^', '.*']), dice.one(['', '$', 'x', '\\b'])];
  return flags + start + grown(dice, length - 20) + end;
}

function grown(dice: Dice, length: number): string {
  const size = dice.chance(0.5) ? length : 1 + dice.below(length);
  switch (dice.below(6)) {
    case 0:
      return `[${dice.one(['', '^'])}${filled(dice, size, '', () => classMember(dice))}]${quantifier(dice)}`;
    case 1:
      return `(?:${filled(dice, size, '|', () => term(dice, 1))})${quantifier(dice)}`;
    case 2: {
      const [open, close] = [`(?:${term(dice, MAX_DEPTH)}`, dice.one([')', ')?', ')*', '|b)', '){1}'])];
      const depth = Math.min(dice.one([20, 249, 1000]), Math.floor(size / 2 / (open.length + close.length)));
      return open.repeat(depth) + filled(dice, size / 2, '|', () => term(dice, 2)) + close.repeat(depth);
    }
    case 3:
      // These compile quickly, and keep many states alive while they match.
      return `${dice.one(['(a?)', '(?:.?)', '(?:[ab]*)', '(a|ab)?'])}{${dice.one(COUNTS)}}a[ab]{${dice.one(COUNTS)}}`;
    default:
      return filled(dice, size, '', () => term(dice, 0));
  }
}

/** Joins one part repeatedly, or different ones. */
function filled(dice: Dice, length: number, separator: string, part: () => string): string {
  const same = dice.chance(0.5) ? part() : undefined;
  let text = same ?? part();
  for (let next = same ?? part(); text.length + next.length < length; next = same ?? part())
    text += separator + next;
  return text;
}

function term(dice: Dice, depth: number): string {
  if (dice.chance(0.05)) return dice.one(ASSERTIONS);
  if (depth < MAX_DEPTH && dice.chance(0.25)) {
    const terms = Array.from({ length: 1 + dice.below(3) }, () => term(dice, depth + 1));
    const open = dice.one(['(', '(?:', '(?:', `(?${dice.one(FLAGS)}:`]);
    return `${open}${terms.join(dice.one(['', '|']))})${quantifier(dice)}`;
  }
  const atoms = [
    () => character(dice, dice.one(CODE_POINTS)),
    () => dice.one(['.', 'a', 'ab', '\\Q(a{9}\\E']),
    () => dice.one(NAMED_CLASSES),
    () => `[${dice.one(['', '^'])}${classMember(dice)}${classMember(dice)}]`,
  ];
  return dice.one(atoms)() + quantifier(dice);
}

function classMember(dice: Dice): string {
  if (dice.chance(0.3)) return dice.one([...NAMED_CLASSES, ...POSIX_CLASSES]);
  const [a, b] = [
    dice.one(CODE_POINTS),
    dice.chance(0.5) ? dice.one(CODE_POINTS) : 0x100 + dice.below(0x3000),
  ];
  return `${character(dice, Math.min(a, b))}-${character(dice, Math.max(a, b))}`;
}

function character(dice: Dice, point: number): string {
  const hex = point.toString(16);
  const spellings = [`\\x{${hex}}`, `\\x{${hex.padStart(dice.one([8, 9, 40]), '0')}}`];
  if (point > 0x40) spellings.push(String.fromCodePoint(point));
  if (point < 0x100) spellings.push(`\\x${hex.padStart(2, '0')}`, `\\${point.toString(8).padStart(3, '0')}`);
  return dice.one(spellings);
}

function quantifier(dice: Dice): string {
  if (dice.chance(0.6)) return '';
  const [a, b] = [dice.one(COUNTS), dice.one(COUNTS)];
  const counted = [`{${a}}`, `{${a},}`, `{${Math.min(a, b)},${Math.max(a, b)}}`];
  return dice.one(dice.chance(0.7) ? ['?', '*', '+'] : counted) + dice.one(['', '', '?']);
}
