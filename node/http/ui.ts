/** The root page and the files of the web UI. */

import { notFound } from '../../shared/errors.ts';
import { isUnchanged, UI_HEADERS, withRelativeBase } from '../../shared/http/ui-bundle.ts';
import { findHeader, type Incoming } from './message.ts';
import type { HttpConfig, UiAsset } from './options.ts';
import { errorReply, type Reply, textReply } from './reply.ts';
import { redirectReply } from './respond.ts';

const UI_DISABLED =
  'Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.';

/** Responds to a request whose decoded `path` matches no API endpoint. */
export function unroutedReply(incoming: Incoming, path: string, config: HttpConfig): Reply {
  const { uiEnabled, uiContentPath: root } = config;
  if (!uiEnabled) return path === '/' ? textReply(200, UI_DISABLED) : unknownPath(path);
  if (path === '/' || `${path}/` === root) return redirectToUi(incoming, path, root);
  if (path === '/robots.txt') return assetReply('robots.txt', undefined, config, incoming);
  if (path.startsWith(root)) return assetReply(path.slice(root.length), 'index.html', config, incoming);
  return unknownPath(path);
}

/** Only a relative location survives a proxy that strips a sub-path. API clients get Consul's absolute one. */
function redirectToUi(incoming: Incoming, path: string, root: string): Reply {
  const isBrowser = findHeader(incoming, 'accept')?.includes('text/html') === true;
  return redirectReply(incoming.method ?? 'GET', isBrowser ? `.${root.slice(path.lastIndexOf('/'))}` : root);
}

function unknownPath(path: string): Reply {
  const hint = path.includes('/v1/')
    ? 'not a recognized HTTP API endpoint'
    : "if attempting to use the HTTP API, ensure the path starts with '/v1/'";
  return textReply(404, `Invalid URL path: ${hint}\n`);
}

function assetReply(
  name: string,
  fallback: string | undefined,
  config: HttpConfig,
  incoming: Incoming,
): Reply {
  let asset: UiAsset | undefined;
  try {
    asset = config.uiAssets?.(name) ?? (fallback === undefined ? undefined : config.uiAssets?.(fallback));
  } catch (error) {
    return errorReply(error);
  }
  if (asset === undefined) return errorReply(notFound('404 page not found'));
  const { contentType, etag } = asset;
  // The files of a custom UI have their own headers, and are served unchanged.
  const isBuiltInPage = asset.headers === undefined && contentType.startsWith('text/html');
  const [escapedPath = ''] = (incoming.url ?? '').split('?', 1);
  const body = isBuiltInPage ? withRelativeBase(asset.body, escapedPath, config.uiContentPath) : asset.body;
  const headers = ['Content-Type', contentType, ...(asset.headers ?? UI_HEADERS)];
  if (etag === undefined) return { status: 200, headers, body };
  headers.push('ETag', etag);
  return isUnchanged(findHeader(incoming, 'if-none-match'), etag)
    ? { status: 304, headers, body: '' }
    : { status: 200, headers, body };
}
