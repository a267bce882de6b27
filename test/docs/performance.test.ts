/** The headline chart and the README follow the performance page. `vitest run test/docs -u` redraws the chart. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

const COLORS = ['#0b6bcb', '#b8bfc7', '#57606a'];
const [WIDTH, LEFT, TOP, LONGEST_BAR, BAR, GROUP] = [720, 150, 72, 500, 18, 70];

const read = (path) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const [[title, ...subjects], , ...rows] = /^\| Requests per second \|.*?(?=\n\n)/ms
  .exec(read('docs/reference/performance.md'))[0]
  .split('\n')
  .map((line) => line.slice(2, -2).split(' | '));

test('the chart shows the throughput table', async () => {
  const rates = rows.map((row) => row.slice(1, 4).map((cell) => Number.parseInt(cell.replace(',', ''), 10)));
  const scale = LONGEST_BAR / Math.max(...rates.flat());
  const height = TOP + rows.length * GROUP;
  const bar = (x, y, width, subject, label) =>
    `<rect x="${x}" y="${y}" width="${width}" height="${BAR - 3}" fill="${COLORS[subject]}"/><text x="${x + width + 6}" y="${y + 12}">${label}</text>`;
  const lines = [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="13">`,
    `<title>${title}</title><rect width="100%" height="100%" fill="#fff"/>`,
    `<text x="16" y="24" font-weight="bold">${title}, with TLS and ACLs on two cores</text>`,
    ...COLORS.map((_, subject) => bar(LEFT + subject * 180, 40, 15, subject, subjects[subject])),
    ...rows.flatMap(([name], row) => [
      `<text x="16" y="${TOP + row * GROUP + BAR + 12}">${name}</text>`,
      ...rates[row].map((rate, subject) =>
        bar(
          LEFT,
          TOP + row * GROUP + subject * BAR,
          Math.round(rate * scale),
          subject,
          rate.toLocaleString('en'),
        ),
      ),
    ]),
    '</svg>\n',
  ];
  await expect(lines.join('\n')).toMatchFileSnapshot('../../docs/reference/throughput.svg');
});

test("the README's figures are those of the page", () => {
  // The README omits the pause of reads.
  const [failover, nginx, fastTimeouts] = [
    '| Is killed | Proconsul |',
    '| | Consul behind nginx |',
    '| | The same with `raft_multiplier = 1` |',
  ].map((start) => figuresAfter(start).toSpliced(1, 1));
  const [crash, , , , consulCrash] = figuresAfter('| One instance, DNS |');
  const ratioOf = (name) => figuresIn(rows.find(([first]) => first === name).at(-1))[0];
  const [, largeFleet] = figuresAfter('| Proconsul / Consul, one after the other |');
  const slowest = figuresAfter("| The bystander's slowest lookup in the steady state, ms |").slice(2);

  const [, section] = /^## Performance\n(.*?)^## /ms.exec(read('README.md'));
  expect(section.match(/^[-|] .*/gm).map(figuresIn)).toEqual([
    [...failover, ...nginx, ...fastTimeouts],
    [ratioOf('Health reads'), ratioOf('Key reads')],
    [crash, consulCrash],
    [largeFleet, ...figuresAfter('| Steady RSS, MiB |').slice(2)],
    slowest,
  ]);
  const [ours, consuls] = slowest.map((figure) => Number(figure.replace(',', '')));
  expect(consuls, 'the figure in which Consul wins').toBeLessThan(ours);
});

/** The figures in the rest of the first table row that starts with this text, without ratios and ranges. */
function figuresAfter(start) {
  const row = read('docs/reference/performance.md')
    .split('\n')
    .find((line) => line.startsWith(start));
  return figuresIn(row.slice(start.length).replaceAll(/ = [\d.]+×| \([\d.,–]+\)/g, ''));
}

function figuresIn(text) {
  return text.match(/\d+(?:[.,]\d+)*/g);
}
