import { expect, onTestFinished, test } from 'vitest';
import { consumerList, SEEN } from '../../../shared/testing/consumer-list.ts';
import { stallTolerantEnv } from '../../../shared/testing/stall-tolerant-env.ts';
import { startFakeAgent } from '../testing/fake-agent.ts';
import { runCli } from '../testing/run-cli.ts';

async function run(args: string[], response: object) {
  const agent = await startFakeAgent({ 'GET /v1/consumers*': response });
  onTestFinished(() => agent.close());
  const clock = { ...stallTolerantEnv().clock, nowMs: () => Date.parse(SEEN) + 5000 };
  return runCli(['consumers', ...args], { address: agent.address, clock });
}

test('lists the consumers of a service', async () => {
  const list = consumerList([['web', 'a', 'b']]);
  const consumer = {
    Address: '10.0.0.1',
    Accessor: '',
    Protocol: 'dns',
    IsQuery: true,
    PerMinute: 1.5,
    Watchers: 0,
  };
  const body = { ...list, Consumers: [{ ...list.Dependencies[0], ...consumer }] };
  expect((await run(['web'], { body })).out).toBe(
    `Caller       Address   Accessor  Protocol        Lookups/min  Watchers  Last seen
one of a, b  10.0.0.1  -         dns (prepared)  1.5          0         5 s ago

Lookups are counted since ${SEEN} (5 s ago).
These are lookups, not calls. A DNS forwarder hides its clients.
`,
  );
  expect(await run([], { body })).toMatchObject({ code: 1, err: 'Specify the name of a service.\n' });
});

test('an empty list says what it may lack, and an older cluster is an error', async () => {
  const Gaps = ['Lookups at 3 agents may be missing.', 'A table was full.'];
  const { out } = await run(['web'], { body: { ...consumerList(), Gaps } });
  expect(out).toMatch(/^No consumer is known.*since.*3 agents may be missing.*table was full/s);
  for (const [response, text] of [
    [{ status: 404 }, '404'],
    [{ status: 400, body: "rpc: can't find method Consumers.List" }, '0.11.0'],
  ])
    expect(await run(['web'], response)).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining(text),
    });
});
