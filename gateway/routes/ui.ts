/** The web UI under `/ui/`. Its URLs are relative, so it works under a mount prefix and behind a proxy's sub-path. */

import { type Context, Hono } from 'hono';
import { html } from 'hono/html';
import { isUnchanged, UI_HEADERS, type UiFiles, withRelativeBase } from '../../shared/http/ui-bundle.ts';
import { exchangeOf } from '../http/context.ts';
import { toHeaders } from '../http/message.ts';

const ROOT = '/ui/';
/** Left to the agents, which redirect such paths. */
const UNCLEAN = /\\|\/(?:\.|%2e){1,2}(?:\/|$)/i;

/** @param dnsPort 0 if the gateway serves no DNS */
export function uiRoutes(files: UiFiles, dnsPort = 0): Hono {
  const app = new Hono();
  app.all('/', redirectToUi);
  app.all('/ui', redirectToUi);
  app.get('/ui/*', async (c, next) => {
    const [path = ''] = exchangeOf(c).target.split('?', 1);
    const name = path.slice(ROOT.length);
    const page = files('index.html');
    // Any name that is not a file is a route of the single-page app.
    const file = files(name) ?? page;
    if (file === undefined || UNCLEAN.test(path)) return next();
    const etag = file === page && dnsPort ? file.etag.replace(/"$/, `-${dnsPort}"`) : file.etag;
    const headers = toHeaders([...UI_HEADERS, 'Content-Type', file.contentType, 'ETag', etag]);
    if (isUnchanged(c.req.header('If-None-Match'), etag)) return new Response(null, { status: 304, headers });
    const body = file === page ? withRelativeBase(file.body, path, ROOT, dnsPort) : file.body;
    headers.set('Content-Length', String(body.length));
    return new Response(new Uint8Array(body), { headers });
  });
  return app;
}

async function redirectToUi(c: Context): Promise<Response> {
  const { prefix, method } = exchangeOf(c);
  // Only a relative location survives a proxy that strips a sub-path. API clients get the same location as from an agent.
  const isBrowser = c.req.header('Accept')?.includes('text/html') === true;
  const isBarePrefix = new URL(c.req.url).pathname === prefix;
  const relative = `.${isBarePrefix ? prefix.slice(prefix.lastIndexOf('/')) : ''}${ROOT}`;
  const location = isBrowser ? relative : prefix + ROOT;
  const headers = { Location: location, Vary: 'Accept' };
  if (method !== 'GET' && method !== 'HEAD') return c.body(null, 301, headers);
  const link = await html`<a href="${location}">Moved Permanently</a>`;
  return c.body(`${link}.\n\n`, 301, { ...headers, 'Content-Type': 'text/html; charset=utf-8' });
}
