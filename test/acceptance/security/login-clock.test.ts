/** A login at a sole server whose clock is behind. The simulator cannot wait for the verification of a JWT. */

import { exportSPKI, generateKeyPair, SignJWT } from 'jose';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../../launch/programs.ts';
import { createAgent } from '../../../node/agent/agent.ts';
import { createMonitorSink } from '../../../node/agent/logging/monitor-sink.ts';
import { buildConfig, realHostFacts } from '../../../node/config/config.ts';
import { parseFlags } from '../../../node/config/flags.ts';
import { AGENT_FLAGS, loadConfig } from '../../../node/config/load.ts';
import { realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';

const TOKEN = '00000000-0000-4000-8000-000000000100';
const DAY_MS = 86_400_000;

test('a token from a login keeps its TTL when the clock is corrected', async () => {
  const ports = (await freePorts(1))(0);
  const flags = [
    '-dev',
    `-hcl=ports { http = ${ports.http}, dns = -1, server = ${ports.server}, serf_lan = ${ports.serfLan}, serf_wan = ${ports.serfWan} }`,
    `-hcl=acl { enabled = true, default_policy = "deny", tokens { initial_management = "${TOKEN}" } }`,
  ];
  let behindMs = 0;
  const agent = await createAgent({
    config: buildConfig(loadConfig(parseFlags(flags, AGENT_FLAGS)), realHostFacts()),
    env: { ...realEnv, clock: { ...realEnv.clock, nowMs: () => Date.now() - behindMs } },
    log: silentLogger,
    monitor: createMonitorSink(),
    onFatal: (error) => expect.soft(error).toBeUndefined(),
  });
  onTestFinished(() => agent.shutdown());
  await agent.start();
  const call = async (path, options) =>
    JSON.parse(await requestText(`http://127.0.0.1:${ports.http}/v1/acl/${path}`, options));
  const put = (path, body) => eventually(() => call(path, { token: TOKEN, body }));
  const { privateKey, publicKey } = await generateKeyPair('ES256');
  const Config = { JWTValidationPubKeys: [await exportSPKI(publicKey)], JWTSupportedAlgs: ['ES256'] };
  await put('auth-method', { Name: 'ci', Type: 'jwt', MaxTokenTTL: '1h', Config });
  await put('binding-rule', { AuthMethod: 'ci', BindType: 'service', BindName: 'web' });
  const BearerToken = await new SignJWT({})
    .setProtectedHeader({ alg: 'ES256' })
    .setIssuedAt(1)
    .setExpirationTime('1h')
    .sign(privateKey);

  behindMs = DAY_MS;
  const issued = await eventually(async () => {
    const sentMs = Date.now();
    const token = await call('login', { method: 'POST', body: { AuthMethod: 'ci', BearerToken } });
    // After a stall, the leader takes the token for the result of a retry.
    return Date.now() - sentMs < 4000 && token;
  });
  behindMs = 0;
  const { ExpirationTime } = await eventually(() => call('token/self', { token: issued.SecretID }));
  expect(Date.parse(ExpirationTime) - Date.parse(issued.ExpirationTime)).toBeCloseTo(DAY_MS, -4);
});
