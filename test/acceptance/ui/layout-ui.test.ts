/** Warnings, buttons and service names stay readable on a phone and in a narrow column, in Chromium. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { type Browser, type BrowserPage, startBrowser } from '../../e2e/browser.ts';
import { hasTool } from '../../e2e/tools.ts';

describe.skipIf(!hasTool('chromium'))('the layout of the web UI', () => {
  let cluster: LocalCluster;
  let browser: Browser;
  let page: BrowserPage;

  beforeAll(async () => {
    cluster = await startCluster({ servers: 2, gatewayEnv: { GATEWAY_CONSUMER_REPORT_INTERVAL: '1s' } });
    browser = await startBrowser();
    page = browser.page;
    for (const service of [
      { Name: 'node', Address: '127.0.0.1' },
      { Name: 'payments', Address: '10.0.0.1', Check: { TTL: '1h', Status: 'critical' } },
    ])
      await eventuallyHolds(() => call('agent/service/register', service));
  });
  afterAll(() => Promise.all([browser?.close(), cluster?.stop()]));

  const call = (path, body?) => cluster.call(cluster.gateways[0], path, body);
  async function open(path, width, selector, text) {
    await page.open('about:blank');
    await page.send('Emulation.setDeviceMetricsOverride', {
      width,
      height: 800,
      deviceScaleFactor: 1,
      mobile: false,
    });
    await page.open(`${cluster.gateways[0].url}/ui/dc1/${path}`);
    await page.until(text, `document.querySelector('${selector}')?.innerText.includes('${text}')`);
  }

  /** The texts within the element that extend beyond the screen, or beyond a box that hides its overflow. */
  const clippedTexts = (selector) =>
    page.evaluate(`{
      const clipped = [];
      const texts = document.createTreeWalker(document.querySelector('${selector}'), NodeFilter.SHOW_TEXT);
      while (texts.nextNode()) {
        const range = new Range();
        range.selectNode(texts.currentNode);
        const text = range.getBoundingClientRect();
        const frames = [document.documentElement];
        for (let box = texts.currentNode.parentElement; box; box = box.parentElement)
          if (getComputedStyle(box).overflow !== 'visible') frames.push(box);
        const isOutside = (frame) => text.right > frame.right + 1 || text.bottom > frame.bottom + 1;
        if (frames.some((frame) => isOutside(frame.getBoundingClientRect()))) clipped.push(texts.currentNode.data);
      }
      clipped;
    }`);

  test.for([320, 390])('the quorum warning is on the screen at %i px', async (width) => {
    await open('', width, '.head', 'will lose quorum');
    expect(await clippedTexts('.head')).toEqual([]);
  });

  test.for([320, 390])('"Add instance" is on the screen at %i px', async (width) => {
    await open('instances', width, '.head', 'Add instance');
    expect(await clippedTexts('.head')).toEqual([]);
  });

  test.for([390, 700, 1024, 1280, 1920])(
    "a failing service's diagram names its possible caller at %i px",
    async (width) => {
      await call('health/service/payments');
      await open('services/payments', width, '.consumer-graph', 'possibly');
      expect(await clippedTexts('.consumer-graph')).toEqual([]);
    },
  );
});
