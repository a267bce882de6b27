/** Calls instances whose certificate is for `payments.service.consul`. Usage: `node https.mts CA_FILE`. */

import { readFileSync } from 'node:fs';
import { adaptFetch, createClient, optionsFromEnv } from 'proconsul/client';
import { Agent, fetch } from 'undici';

const ca = readFileSync(process.argv[2] ?? 'ca.pem');
const dispatcher = new Agent({ connect: { ca, servername: 'payments.service.consul' } });
const client = createClient({
  ...optionsFromEnv(),
  services: { payments: { fetch: adaptFetch(fetch, { dispatcher }) } },
});

const response = await client.fetch('https://payments.service.consul/');
console.log(await response.text());
