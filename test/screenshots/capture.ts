/** Captures a screenshot of every web UI page into `docs/screenshots`. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { type BrowserPage, startBrowser } from '../e2e/browser.ts';
import { SECRET } from './cluster.ts';
import { LIMITS, NOW } from './night.ts';

interface Shot {
  readonly name: string;
  /** The URL path after the datacenter. */
  readonly address: string;
  /** Texts whose presence shows that the page has loaded. */
  readonly shows: string | readonly string[];
  /** An interaction to perform before the capture. */
  readonly act?: (page: BrowserPage) => Promise<void>;
}

const SHOTS: readonly Shot[] = [
  { name: 'now', address: '', shows: ['2.14.0 on 6', 'zone=eu-1c', 'on host', 'peak', 'looked up by'] },
  { name: 'services', address: 'services', shows: 'payments' },
  { name: 'service', address: 'services/payments', shows: ['2.14.0 on 6', 'version=2.14.0', 'Looked up by'] },
  {
    name: 'instances',
    address: 'instances?columns=team,zone,version',
    shows: 'catalog-11',
    async act(page) {
      for (const id of ['api-8', 'api-9']) await page.click(`[aria-label="Select ${id}"]`);
    },
  },
  { name: 'instance', address: 'instances/edit/node-exporter-1', shows: ['Full definition', 'started by'] },
  {
    name: 'import',
    address: 'instances/import',
    shows: 'File encoding',
    async act(page) {
      const rows = [
        'name,id,address,port,tags,meta.team,meta.zone,meta.rack',
        'node-exporter,node-exporter-13,10.20.1.41,9100,http,platform,eu-1a,03',
        'node-exporter,node-exporter-14,10.20.1.42,9100,http,platform,eu-1b,01',
        'node-exporter,node-exporter-15,10.20.1.43,9100,http,platform,eu-1b,02',
      ];
      await page.type('#cells', rows.join('\n'));
      await page.click('form button:enabled');
      await page.until('the preview', `document.querySelector('.plan')`);
      await page.until('the plan in view', `(document.querySelector('.plan').scrollIntoView(false), true)`);
    },
  },
  { name: 'scrape', address: 'instances/prometheus?service=node-exporter', shows: 'REPLACE_ME' },
  { name: 'nodes', address: 'nodes', shows: 'agent-4' },
  { name: 'node', address: 'nodes/agent-4', shows: 'since 02:29' },
  {
    name: 'key',
    address: 'kv/config/payments/limits.json/edit',
    shows: 'ModifyIndex',
    async act(page) {
      const changed = { ...LIMITS, daily_limit: 300000, timeout_ms: 2500 };
      await page.type('#value', JSON.stringify(changed, null, 2));
      await page.until('the difference', `document.querySelector('.difference')`);
    },
  },
  { name: 'sessions', address: 'sessions', shows: 'nightly invoices' },
  { name: 'timeline', address: 'timeline?until=2026-03-12T02:25:00Z', shows: 'Review or undo' },
  { name: 'cluster', address: 'cluster', shows: 'agent-4' },
  { name: 'access', address: 'acls', shows: 'Database team' },
  {
    name: 'find',
    address: 'services',
    shows: 'payments',
    async act(page) {
      await page.click('.find');
      await page.type('.palette input', 'paym');
      await page.until('something to be found', `document.querySelector('.palette a')`);
    },
  },
];

const FOLDER = fileURLToPath(new URL('../../docs/screenshots/', import.meta.url));
const WIDE = { width: 1366, height: 768, deviceScaleFactor: 1.5, mobile: false };
const PHONE = { width: 390, height: 800, deviceScaleFactor: 1.5, mobile: true };

/** @param only the screenshots to take; empty takes all, plus the dark and phone contact sheets */
export async function takeScreenshots(url: string, only: readonly string[]): Promise<void> {
  const shots = SHOTS.filter(({ name }) => only.length === 0 || only.includes(name));
  const { page, close } = await startBrowser();
  try {
    mkdirSync(FOLDER, { recursive: true });
    await page.send('Emulation.setTimezoneOverride', { timezoneId: 'UTC' });
    await page.send('Emulation.setLocaleOverride', { locale: 'en-GB' });
    await page.send('Emulation.setScrollbarsHidden', { hidden: true });
    await page.send('Page.addScriptToEvaluateOnNewDocument', {
      source: `Date.now = () => ${Date.parse(NOW)};
        if (location.protocol === 'http:') sessionStorage.setItem('proconsul.token', '${SECRET}');
        // Suppress the unsaved-changes prompt.
        addEventListener('beforeunload', (event) => event.stopImmediatePropagation());
        const sheet = new CSSStyleSheet();
        sheet.replaceSync('html { font-family: Inter, system-ui, sans-serif; caret-color: transparent }');
        document.adoptedStyleSheets = [sheet];`,
    });
    const emulate = async (scheme: string, metrics: object) => {
      await page.send('Emulation.setDeviceMetricsOverride', { ...metrics });
      await page.send('Emulation.setEmulatedMedia', {
        features: [{ name: 'prefers-color-scheme', value: scheme }],
      });
      const screenshots: string[] = [];
      for (const shot of shots) screenshots.push(await take(page, url, shot));
      return screenshots;
    };
    const light = await emulate('light', WIDE);
    shots.forEach(({ name }, i) => {
      write(name, light[i] ?? '');
    });
    if (only.length > 0) return;
    for (const [name, screenshots, width, columns] of [
      ['dark', await emulate('dark', WIDE), 640, 3],
      ['phone', await emulate('light', PHONE), 400, 4],
    ] as const)
      write(name, await sheetOf(page, screenshots, width, columns));
  } finally {
    await close();
  }
}

function write(name: string, screenshot: string): void {
  // A 256-colour palette is sufficient and cuts the file size to a third.
  const options = { input: Buffer.from(screenshot, 'base64'), maxBuffer: 10_000_000 };
  writeFileSync(
    `${FOLDER}${name}.png`,
    execFileSync('pngquant', ['--speed=1', '--strip', '256', '-'], options),
  );
}

async function take(page: BrowserPage, url: string, { address, shows, act }: Shot): Promise<string> {
  await page.open('about:blank');
  await page.open(`${url}/ui/dc1/${address}`);
  await page.until(
    `${address} to show ${shows}`,
    `${JSON.stringify([shows].flat())}.every((text) => document.querySelector('main')?.innerText.includes(text)) &&
      !document.querySelector('.loading')`,
  );
  await act?.(page);
  return capture(page);
}

async function capture(page: BrowserPage): Promise<string> {
  const { data } = await page.send('Page.captureScreenshot', { format: 'png' });
  return String(data);
}

/** Combines the screenshots into one contact sheet. */
async function sheetOf(
  page: BrowserPage,
  screenshots: readonly string[],
  width: number,
  columns: number,
): Promise<string> {
  await page.open('about:blank');
  await page.evaluate(`(async () => {
    document.body.style = 'margin: 0; padding: 16px; display: grid; gap: 16px; background: #8a93a3; grid-template-columns: repeat(${columns}, ${width}px)';
    for (const picture of ${JSON.stringify(screenshots)}) {
      const image = new Image(${width});
      image.src = 'data:image/png;base64,' + picture;
      await image.decode();
      document.body.append(image);
    }
  })()`);
  const sized = (height: number) =>
    page.send('Emulation.setDeviceMetricsOverride', {
      width: columns * (width + 16) + 16,
      height,
      deviceScaleFactor: 1,
      mobile: false,
    });
  // Shrink the viewport first, because scrollHeight is never less than its height.
  await sized(1);
  await sized(await page.evaluate<number>('document.documentElement.scrollHeight'));
  return capture(page);
}
