/** The root page and the files of the web UI. */

import { isUnchanged, UI_HEADERS } from '../../shared/ui-bundle.ts';
import type { HttpConfig } from './options.ts';
import { NOT_FOUND, type Reply, textReply } from './reply.ts';
import { redirectReply } from './respond.ts';

const UI_DISABLED =
  'Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.';

/**
 * Responds to a path that matches no API endpoint.
 *
 * @param ifNoneMatch the request's If-None-Match header
 */
export function unroutedReply(
  method: string,
  path: string,
  config: HttpConfig,
  ifNoneMatch?: string | undefined,
): Reply {
  if (path === '/')
    return config.uiEnabled ? redirectReply(method, config.uiContentPath) : textReply(200, UI_DISABLED);
  if (!config.uiEnabled) return unknownPath(path);
  if (`${path}/` === config.uiContentPath) return redirectReply(method, config.uiContentPath);
  if (path === '/robots.txt') return assetReply('robots.txt', undefined, config, ifNoneMatch);
  if (path.startsWith(config.uiContentPath))
    return assetReply(path.slice(config.uiContentPath.length), 'index.html', config, ifNoneMatch);
  return unknownPath(path);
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
  ifNoneMatch: string | undefined,
): Reply {
  const asset = config.uiAssets?.(name) ?? (fallback === undefined ? undefined : config.uiAssets?.(fallback));
  if (asset === undefined) return NOT_FOUND;
  const { body, contentType, etag } = asset;
  const headers = ['Content-Type', contentType, ...(asset.headers ?? UI_HEADERS)];
  if (etag === undefined) return { status: 200, headers, body };
  headers.push('ETag', etag);
  return isUnchanged(ifNoneMatch, etag) ? { status: 304, headers, body: '' } : { status: 200, headers, body };
}
