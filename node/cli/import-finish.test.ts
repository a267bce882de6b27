import { expect, onTestFinished, test } from 'vitest';
import { LEFT_BEHIND, PLACEHOLDER_CHECK } from '../../shared/model/instance-state.ts';
import { FINISHED, MIGRATION_PATH, NO_MIGRATION } from '../../shared/model/migration.ts';
import { startFakeAgent } from './testing/fake-agent.ts';
import { runCli } from './testing/run-cli.ts';

const FINISHED_LEDGER = [{ Name: FINISHED, Value: 'true' }];
const placeholder = (Node: string, Notes: string) => ({
  Node,
  Services: [{ ID: 'web', Service: 'web' }],
  Checks: [{ CheckID: PLACEHOLDER_CHECK, Status: 'passing', Notes }],
});

/** Runs the command in a cluster that has no migration in progress. */
async function finishAgain(ledger: object[], nodes: object[]) {
  const agent = await startFakeAgent({
    [`GET ${MIGRATION_PATH}`]: { body: NO_MIGRATION },
    [`GET ${MIGRATION_PATH}/ledger`]: { body: ledger },
    'GET /v1/catalog/nodes': { body: nodes },
    'GET /v1/internal/ui/nodes': { body: nodes },
    'GET /v1/agent/members': { body: [] },
    'POST /v1/internal/acl/authorize': ({ body }) => ({
      body: JSON.parse(String(body)).map((each) => ({ ...each, Allow: true })),
    }),
    'PUT /v1/catalog/register': { body: true },
  });
  onTestFinished(() => agent.close());
  const result = await runCli(['import', '-finish', '-force'], agent);
  const writes = agent.requests.filter(({ method }) => method === 'PUT');
  return { ...result, writes: writes.map(({ body }) => JSON.parse(String(body))) };
}

test('a repeated -finish -force marks the copies that an interrupted one did not', async () => {
  expect(
    await finishAgain(FINISHED_LEDGER, [placeholder('a', LEFT_BEHIND), placeholder('b', '')]),
  ).toMatchObject({
    code: 0,
    out: expect.stringMatching(/Left behind: "web" on b.* -node=b -whole-node\n/s),
    writes: [{ Node: 'b', Check: { Notes: LEFT_BEHIND } }],
  });
});

test.each([
  ['all copies are marked', FINISHED_LEDGER, LEFT_BEHIND],
  ['no migration has finished', [], ''],
])('-finish -force changes nothing if %s', async (_, ledger, notes) => {
  expect(await finishAgain(ledger, [placeholder('a', notes)])).toMatchObject({
    code: 1,
    err: expect.stringContaining('No migration is in progress'),
    writes: [],
  });
});
