/** Checks that the tests' browser is not left at the prompt that the UI shows during a write. */

import { expect, onTestFinished, test } from 'vitest';
import { startBrowser } from '../../e2e/browser.ts';
import { hasTool } from '../../e2e/tools.ts';

test.skipIf(!hasTool('chromium'))(
  'a page that asks before it is left can finish its work before the next one opens',
  { timeout: 60_000 },
  async () => {
    const { page, close } = await startBrowser();
    onTestFinished(close);
    await page.open('data:text/html,<input>');
    // Chromium asks only after the user has interacted with the page.
    await page.type('input', 'text');
    await page.send('Runtime.evaluate', {
      userGesture: true,
      expression: `let attempts = 0;
        onbeforeunload = (event) => { if (++attempts <= 3) event.preventDefault(); };`,
    });
    await page.open('data:text/html,next');
    await page.until('the next page', `document.body.innerText === 'next'`);
    expect(page.consoleErrors).toEqual([]);
  },
);
