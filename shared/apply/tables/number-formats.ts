/** Displays a worksheet's numbers in the formats that labels use: `007`, `1.10`, `5%` and `02:30` (ECMA-376, §18.8.30). */

const BUILT_IN = { 1: '0', 2: '0.00', 9: '0%', 10: '0.00%', 20: 'h:mm', 21: 'h:mm:ss' };
const STYLED_NUMBER =
  /<(?:\w+:)?c r="(\w+)"([^<>]*)>(?:<(?:\w+:)?f\b[^<>]*>(?:[^<]*<\/(?:\w+:)?f>)?)?<(?:\w+:)?v>([^<]+)/g;

/** @param sheet after `withReferences` @returns the text by cell reference, for the cells with such a format */
export function displayedNumbers(sheet: string, styles: string): Map<string, string> {
  const attribute = (tag: string, name: string) => new RegExp(`\\s${name}=["']([^"']*)`).exec(tag)?.[1] ?? '';
  const codes = new Map(Object.entries(BUILT_IN));
  for (const tag of styles.match(/<(?:\w+:)?numFmt\s[^<]*/g) ?? [])
    codes.set(attribute(tag, 'numFmtId'), attribute(tag, 'formatCode'));
  const ofCells = styles.split(/<\/?(?:\w+:)?cellXfs\b/)[1]?.match(/<(?:\w+:)?xf\b[^<]*/g) ?? [];
  const formats = ofCells.map((tag) => codes.get(attribute(tag, 'numFmtId')));
  const texts = new Map<string, string>();
  for (const [, reference = '', attributes = '', value] of formats.some(Boolean)
    ? sheet.matchAll(STYLED_NUMBER)
    : []) {
    const code = formats[Number(attribute(attributes, 's'))];
    const text = code && ['', 'n'].includes(attribute(attributes, 't')) && formatted(Number(value), code);
    if (text) texts.set(reference, text);
  }
  return texts;
}

function formatted(value: number, code: string): string | undefined {
  if (!(value >= 0 && value < 1e15)) return undefined;
  const [, whole, decimals = '', percent = ''] = /^(0{1,20})(?:\.(0{1,20}))?(%)?$/.exec(code) ?? [];
  if (whole !== undefined) {
    const text = (percent ? value * 100 : value).toFixed(decimals.length);
    return text.replace(/^\d+/, (digits) => digits.padStart(whole.length, '0')) + percent;
  }
  const [, hours, seconds] = /^(hh?)\\?:mm(\\?:ss)?(?:;@)?$/i.exec(code) ?? [];
  if (hours === undefined || value >= 1) return undefined;
  const time = new Date(Math.round(value * 86_400) * 1000).toISOString().slice(11, seconds ? 19 : 16);
  return hours.length === 1 ? time.replace(/^0/, '') : time;
}
