/** Runs the Web build of the gateway on a model of its platform, for the duration of one test. */

import { onTestFinished, vi } from 'vitest';
import type { GatewayOptions } from '../api.ts';
import { createGateway } from '../index.ts';
import type { Platform } from './platform-model.ts';

export type Call = (path: string, init?: RequestInit) => Promise<Response>;

/** Replaces the global `fetch`. Each call of the result is one invocation. */
export function gatewayOn(platform: Platform, options: GatewayOptions): Call {
  const { fetch: original, navigator } = globalThis;
  vi.stubGlobal('navigator', { userAgent: platform.userAgent });
  vi.stubGlobal('fetch', platform.fetch);
  const gateway = createGateway({ logLevel: 'err', ...options });
  vi.stubGlobal('navigator', navigator);
  onTestFinished(async () => {
    await gateway.close();
    vi.stubGlobal('fetch', original);
  });
  return async (path, init) => platform.invoke(() => gateway.app.request(path, init));
}
