/** A headless Chromium for tests, driven through the DevTools protocol. */

import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import axe from 'axe-core';
import { clusterAt } from '../../launch/local-cluster.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';
import { beginRequest } from '../doctor-rule/processes.ts';

export interface BrowserPage {
  /** The DevTools target ID. */
  readonly id: string;
  /** Navigates once the current page can be left without a prompt, which the UI shows during a write. */
  open(url: string): Promise<void>;
  /**
   * Evaluates an expression in the page and awaits the result.
   * @throws Error with the page's exception
   */
  evaluate<T>(expression: string): Promise<T>;
  /** Waits until the expression is true in the page. Meanwhile, the UI's banner for outdated data counts for the doctor rule. */
  until(description: string, expression: string): Promise<void>;
  /** Types into the element, replacing its value. */
  type(selector: string, text: string): Promise<void>;
  /** Waits for the element and clicks it. */
  click(selector: string): Promise<void>;
  /** Waits for an enabled button or a link with this text, in the open dialog if there is one, and clicks it. */
  press(label: string): Promise<void>;
  /** Waits for the file input and chooses a file in it. */
  choose(selector: string, path: string): Promise<void>;
  /** Sends a raw DevTools command. */
  send(method: string, parameters?: Readonly<Record<string, unknown>>): Promise<Record<string, unknown>>;
  /** Errors, warnings and Content Security Policy violations reported so far. */
  readonly consoleErrors: readonly string[];
}

export interface Browser {
  readonly page: BrowserPage;
  /** Opens another visible window, which shares the browser's connections. */
  openWindow(): Promise<BrowserPage>;
  close(): Promise<void>;
}

/** Resolves to 127.0.0.1 in the browser. Unlike a loopback address, it is not a secure origin. */
export const INSECURE_HOST = 'proconsul.test';

/** Chromium shows the prompt only on a page that the user has interacted with. */
const ASKS_BEFORE_LEAVING = `navigator.userActivation.hasBeenActive &&
  !dispatchEvent(new Event('beforeunload', { cancelable: true }))`;

const FLAGS = [
  '--headless',
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--disable-dev-shm-usage',
  // Otherwise each navigation starts a renderer process, and the browser's own pages start more.
  '--disable-site-isolation-trials',
  '--process-per-site',
  '--disable-extensions',
  '--disable-software-rasterizer',
  '--disable-features=SpareRendererForSitePerProcess,WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,PreloadTopChromeWebUI,OptimizationHints,Translate',
  '--remote-debugging-port=0',
  `--host-resolver-rules=MAP ${INSECURE_HOST} 127.0.0.1`,
];

/** Starts Chromium with a temporary profile and one blank page. */
export async function startBrowser(): Promise<Browser> {
  const profile = mkdtempSync(join(tmpdir(), 'chromium-'));
  const child = spawn('chromium', [...FLAGS, `--user-data-dir=${profile}`, 'about:blank'], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  const close = async () => {
    child.kill('SIGKILL');
    await exited;
    rmSync(profile, { recursive: true, force: true, maxRetries: 10, retryDelay: 100 });
  };
  try {
    const endpoint = new URL(await devToolsAddress(child));
    const target = await eventually(() => firstPage(endpoint.host), 'a page in the browser');
    const page = await connect(target);
    const openWindow = async () => {
      const { targetId } = await page.send('Target.createTarget', { url: 'about:blank', newWindow: true });
      return connect(`ws://${endpoint.host}/devtools/page/${targetId}`);
    };
    return { page, openWindow, close };
  } catch (error) {
    await close();
    throw error;
  }
}

async function devToolsAddress(child: ChildProcess): Promise<string> {
  let output = '';
  child.stderr?.on('data', (chunk: Buffer) => {
    // Only the beginning matters; the rest is drained.
    if (output.length < 100_000) output += chunk.toString();
  });
  return eventually(() => {
    if (child.exitCode !== null) throw new AbortPolling(`chromium ended:\n${output}`);
    return /DevTools listening on (ws:\S+)/.exec(output)?.[1];
  }, 'the browser to start');
}

interface Target {
  readonly type: string;
  readonly webSocketDebuggerUrl: string;
}

async function firstPage(host: string): Promise<string | undefined> {
  const targets = (await (await fetch(`http://${host}/json/list`)).json()) as Target[];
  return targets.find(({ type }) => type === 'page')?.webSocketDebuggerUrl;
}

interface Message {
  readonly id?: number;
  readonly method?: string;
  readonly params?: Record<string, unknown>;
  readonly result?: Record<string, unknown>;
  readonly error?: { readonly message: string };
}

interface Pending {
  readonly resolve: (result: Record<string, unknown>) => void;
  readonly reject: (error: Error) => void;
}

async function connect(address: string): Promise<BrowserPage> {
  const socket = new WebSocket(address);
  await new Promise((resolve, reject) => {
    socket.addEventListener('open', resolve, { once: true });
    socket.addEventListener('error', () => reject(new Error(`no connection to ${address}`)), { once: true });
  });
  const pending = new Map<number, Pending>();
  const consoleErrors: string[] = [];
  let lastId = 0;
  socket.addEventListener('message', ({ data }) => {
    const message = JSON.parse(String(data)) as Message;
    if (message.id === undefined) recordConsoleError(message, consoleErrors);
    else settle(pending, message.id, message);
  });
  socket.addEventListener('close', () => {
    for (const { reject } of pending.values()) reject(new Error('the browser is gone'));
  });
  const send: BrowserPage['send'] = (method, params = {}) =>
    new Promise((resolve, reject) => {
      lastId++;
      pending.set(lastId, { resolve, reject });
      socket.send(JSON.stringify({ id: lastId, method, params }));
    });
  await Promise.all(['Page.enable', 'Runtime.enable', 'Log.enable'].map((method) => send(method)));
  return createPage(address.slice(address.lastIndexOf('/') + 1), send, consoleErrors);
}

function settle(pending: Map<number, Pending>, id: number, { result, error }: Message): void {
  const waiting = pending.get(id);
  pending.delete(id);
  if (error === undefined) waiting?.resolve(result ?? {});
  else waiting?.reject(new Error(error.message));
}

function recordConsoleError({ method, params }: Message, consoleErrors: string[]): void {
  if (method === 'Runtime.exceptionThrown') consoleErrors.push(JSON.stringify(params?.exceptionDetails));
  if (method !== 'Log.entryAdded' || params === undefined) return;
  const { level, text, url } = params.entry as { level: string; text: string; url?: string };
  if (level === 'error' || level === 'warning') consoleErrors.push(`${level}: ${text} ${url ?? ''}`);
}

function createPage(id: string, send: BrowserPage['send'], consoleErrors: readonly string[]): BrowserPage {
  const evaluate = async <T>(expression: string): Promise<T> => {
    const options = { expression, awaitPromise: true, returnByValue: true };
    const { result, exceptionDetails } = (await send('Runtime.evaluate', options)) as {
      result: { value?: T };
      exceptionDetails?: { text: string; exception?: { description?: string } };
    };
    if (exceptionDetails !== undefined)
      throw new Error(exceptionDetails.exception?.description ?? exceptionDetails.text);
    return result.value as T;
  };
  const until = (description: string, expression: string) =>
    eventually(async () => {
      const [isMet, origin, isCurrent] = await evaluate<[boolean, string, boolean]>(
        `[Boolean(${expression}), location.origin, !document.querySelector('.outdated.trouble')]`,
      );
      if (clusterAt(origin) !== undefined) beginRequest('the web UI', origin)(isCurrent);
      return isMet;
    }, description).then(() => undefined);
  // Query and click in one step, because layout shifts would make a pointer miss.
  const click = (selector: string) =>
    until(
      `${selector} to be clicked`,
      `(() => {
        const element = document.querySelector(${JSON.stringify(selector)});
        element?.click();
        return element;
      })()`,
    );
  return {
    id,
    open: async (url) => {
      // An open prompt would block this command and all later ones.
      await eventually(
        async () => !(await evaluate<boolean>(ASKS_BEFORE_LEAVING)),
        'a page that can be left without a prompt',
      );
      await send('Page.navigate', { url });
    },
    evaluate,
    until,
    click,
    press: (label) =>
      until(
        `the button ${label}`,
        `[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button:enabled, a')]
          .filter((each) => each.innerText === ${JSON.stringify(label)}).slice(0, 1).map((each) => each.click()).length`,
      ),
    type: async (selector, text) => {
      const quoted = JSON.stringify(selector);
      await until(`${selector} to be there`, `document.querySelector(${quoted})`);
      await evaluate(
        `(() => { const field = document.querySelector(${quoted}); field.focus(); field.select(); })()`,
      );
      await send('Input.insertText', { text });
    },
    choose: async (selector, path) => {
      const expression = `document.querySelector(${JSON.stringify(selector)})`;
      await until(`${selector} to be there`, expression);
      const { result } = (await send('Runtime.evaluate', { expression })) as { result: { objectId: string } };
      await send('DOM.setFileInputFiles', { objectId: result.objectId, files: [path] });
    },
    send,
    consoleErrors,
  };
}

/** Returns axe's accessibility violations, each with its first element. */
export async function violations(page: BrowserPage): Promise<string[]> {
  // Injection through DevTools is not subject to the Content Security Policy.
  if (await page.evaluate(`typeof axe === 'undefined'`)) await page.evaluate(axe.source);
  return page.evaluate(`axe.run().then(({ violations }) =>
    violations.map(({ help, nodes }) => help + ': ' + nodes[0].html))`);
}
