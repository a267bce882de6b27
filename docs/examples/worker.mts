/** A Cloudflare Worker that forwards requests to a service, with one client for all requests. */

import { Hono } from 'hono';
import { createClient, NoHealthyInstanceError, optionsFromEnv, type ProconsulClient } from 'proconsul/client';
import { z } from 'zod';

const schema = z.object({ limit: z.coerce.number().default(10) });
let shared: ProconsulClient | undefined;
const clientFor = (env: object) => (shared ??= createClient(optionsFromEnv(env)));

// biome-ignore lint/style/noDefaultExport: Workers require it
export default new Hono<{ Bindings: { CONSUL_HTTP_ADDR: string } }>()
  .get('/limit', async (c) => {
    // The watch behind a configuration cannot outlive the request.
    await using config = await clientFor(c.env).config('edge/', { schema });
    return c.json(config.value);
  })
  .all('*', (c) => {
    const { pathname, search } = new URL(c.req.url);
    return clientFor(c.env).fetch(`http://backend.service.consul${pathname}${search}`, c.req.raw);
  })
  .onError((error, c) => c.text(error.message, error instanceof NoHealthyInstanceError ? 503 : 502));
