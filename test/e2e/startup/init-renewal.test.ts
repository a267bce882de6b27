/** The init steps of Compose and Helm renew certificates. They run here without containers, against a mock API server. */

import { execFile } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { AGENT_PROGRAM } from '../../../launch/programs.ts';
import { testCa } from '../../../node/tls/testing/certificates.ts';
import { temporaryFolder } from '../agent-process.ts';
import { canFakeClocks, fakeClockEnv, setFakeClock } from '../fake-clock.ts';

const DOCKER = join(import.meta.dirname, '../../../docker');
const yearsLeft = (pem) =>
  Math.round((new X509Certificate(pem).validToDate - Date.now()) / (365 * 86_400_000));

describe.runIf(canFakeClocks())('once a third of the lifetime remains', () => {
  const folder = temporaryFolder();
  const at = (path) => join(folder.path, path);
  const run = (year, program, args, env = {}) => {
    setFakeClock(at('clock'), year * 365);
    return promisify(execFile)(program, args, {
      cwd: folder.path,
      env: { ...env, PATH: `${folder.path}:${process.env.PATH}` },
    });
  };
  beforeAll(() => {
    const variables = Object.entries(fakeClockEnv(at('clock'))).map((each) => each.join('='));
    writeFileSync(
      at('proconsul'),
      `#!/bin/sh\n${variables.join(' ')} exec ${process.execPath} ${AGENT_PROGRAM} "$@"`,
      { mode: 0o755 },
    );
  });
  afterAll(() => folder.remove());

  test("Compose renews each container's files", async () => {
    const expiriesAfter = async (year) => {
      await run(year, join(DOCKER, 'init-cluster'), []);
      return [
        'server3/server3/cert.pem',
        'client/client/cert.pem',
        'gateway/gateway/ca.pem',
        'prometheus/consul-agent-ca.pem',
      ].map((path) => yearsLeft(readFileSync(at(`secrets/${path}`))));
    };
    await expiriesAfter(0);
    expect(await expiriesAfter(3)).toEqual([5, 5, 10, 10]);
    expect(await expiriesAfter(4)).toEqual([9, 9, 14, 14]);
    rmSync(at('cluster/consul-agent-ca-key.pem'));
    expect(await expiriesAfter(8)).toEqual([9, 9, 14, 14]);
  });

  test('Helm renews the Secret', async () => {
    const ca = testCa();
    let data: Record<string, string>;
    await using api = createServer(await ca.issue('localhost'), async (request, response) => {
      const body = request.method === 'GET' ? {} : await json(request);
      const encoded = Object.entries(body.stringData ?? {}).map(([key, text]) => [key, btoa(text)]);
      if (request.method === 'POST' && data !== undefined) response.statusCode = 409;
      else data = { ...data, ...body.data, ...Object.fromEntries(encoded) };
      response.end(JSON.stringify({ data }));
    }).listen(0, '127.0.0.1');
    await once(api, 'listening');
    writeFileSync(at('api.crt'), ca.cert);
    writeFileSync(at('token'), 'token');
    const expiriesAfter = async (year) => {
      const script = readFileSync(join(DOCKER, 'kubernetes-secret.ts'), 'utf8')
        .replace(/(?<=const OUT = ')[^']+/, mkdtempSync(at('pod-')))
        .replace(/(?<=const ACCOUNT_TOKEN = ')[^']+/, at('token'));
      writeFileSync(at('secret.mts'), script);
      await run(year, process.execPath, ['secret.mts', '--create'], {
        KUBERNETES_SERVICE_HOST: '127.0.0.1',
        KUBERNETES_SERVICE_PORT: api.address().port,
        NODE_EXTRA_CA_CERTS: at('api.crt'),
      });
      return ['server.pem', 'gateway.pem', 'ca.pem'].map((key) => yearsLeft(atob(data[key])));
    };
    expect(await expiriesAfter(0)).toEqual([5, 5, 10]);
    const before = data;
    expect(await expiriesAfter(4)).toEqual([9, 9, 14]);
    expect(Object.keys(data).filter((key) => data[key] !== before[key])).toHaveLength(3);
  });
});
