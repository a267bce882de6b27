/**
 * Changes every kind of object in a real Consul while the importer and servers are killed, then finishes the migration
 * and compares the clusters. PROCONSUL_SEED selects other changes.
 */

import { afterAll, beforeAll, describe, expect, onTestFailed, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { type AgentMember, CURRENT } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { freePorts } from '../../../launch/programs.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { findConsul } from '../../e2e/tools.ts';
import { Dice } from '../../fuzz/dice.ts';
import { releaseBuild } from '../../releases.ts';
import { SEED } from '../../seed.ts';
import { type Call, Editor, KINDS, objectsOf } from './migration-objects.ts';

const consul = findConsul();
const ROUNDS = 3;
const OLD_TOKEN = '11111111-1111-1111-1111-111111111111';
const NEW_TOKEN = '33333333-1111-1111-1111-111111111111';
const ANONYMOUS = 'token/00000000-0000-0000-0000-000000000002';

describe.runIf(consul !== undefined)(`three servers in each cluster, with seed ${SEED}`, () => {
  const dice = new Dice(SEED);
  const importers: LocalProcess[] = [];
  let [old, present]: LocalCluster[] = [];
  /** The followers whose addresses the importer is given. */
  let [oldNamed, newNamed]: AgentMember[] = [];
  let [oldLeader, newLeader]: AgentMember[] = [];
  const inOld: Call = (...args) => old.call(oldLeader, ...args);
  const inNew: Call = (...args) => present.call(newLeader, ...args);
  const [oldEditor, newEditor] = [new Editor(inOld, dice, 'old-'), new Editor(inNew, dice, 'new-')];
  /** What the new cluster has created itself. */
  const own: Record<string, unknown> = {};

  const oldArgs = () => [`-old-token=${OLD_TOKEN}`, oldNamed.url];
  const cli = (...args: string[]) => present.cli(newLeader, args);
  const killImporter = () => importers.at(-1).stop('SIGKILL');
  const whileImporting = (probe: () => unknown) =>
    eventually(() => {
      if (!importers.at(-1).isRunning()) throw new AbortPolling('the importer has exited');
      return probe();
    }, String(probe));
  const prints = (text: string) => whileImporting(() => importers.at(-1).output().includes(text));
  const hasStatus = (token: string, status: number) =>
    whileImporting(
      async () => (await request(`${newLeader.url}/v1/acl/token/self`, { token })).status === status,
    );
  function startImporter(flags: readonly string[] = [], { agent } = CURRENT, { url } = newNamed) {
    const env = { CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: NEW_TOKEN };
    importers.push(
      startProcess({
        name: 'import',
        args: [agent, 'import', '-apply', '-mirror', ...flags, ...oldArgs()],
        env,
      }),
    );
  }
  async function createOwn(create: () => Promise<unknown>) {
    await create();
    for (const [id, object] of Object.entries(await objectsOf(inNew)))
      if (/\b(new|own)-/.test(id + JSON.stringify(object))) own[id] = object;
  }
  async function expectEqualClusters() {
    const expected = { ...own, ...(await objectsOf(inOld)) };
    // Both clusters have a policy of this name.
    for (const [id, object] of Object.entries(expected))
      if (Object(object).Name === 'shared' && !(id in own))
        expected[id] = { ...Object(object), Name: 'shared-imported' };
    expect(await objectsOf(inNew)).toEqual(expected);
  }

  beforeAll(async () => {
    const start = async (token: string, tokens: object, program?: string) => {
      // Consul does not advertise its HTTP port, so its servers share one.
      const ports = program && (await freePorts(1))(0);
      return startCluster({
        servers: 3,
        hasGateway: false,
        consul: program,
        token,
        network: ports ? (index) => ({ address: `127.0.0.${index + 1}`, ports }) : undefined,
        settings: { primary_datacenter: 'dc1', acl: { enabled: true, default_policy: 'deny', tokens } },
      });
    };
    [old, present] = await Promise.all([
      start(OLD_TOKEN, { master: OLD_TOKEN, agent: OLD_TOKEN }, consul),
      start(NEW_TOKEN, { initial_management: NEW_TOKEN, agent: NEW_TOKEN }),
    ]);
    [oldLeader, newLeader] = [await old.leader(), await present.leader()];
    oldNamed = old.servers.find((server) => server !== oldLeader);
    newNamed = present.servers.find((server) => server !== newLeader);
    // Consul 1.8 starts in its legacy ACL mode.
    for (const server of old.servers) await eventually(() => old.call(server, 'acl/policies'));
    const shared = await inOld('acl/policy', { Name: 'shared', Rules: 'operator = "read"' });
    await inOld(`acl/${ANONYMOUS}`, { Description: 'Changed', Policies: [{ ID: shared.ID }] });
    await inNew('acl/policy', { Name: 'shared', Rules: 'operator = "write"' });
    Object.assign(own, await objectsOf(inNew));
    for (let i = 0; i < 3; i++) await oldEditor.createEachKind();
  });
  afterAll(() =>
    Promise.all([...importers.map((each) => each.stop('SIGKILL')), old?.stop(), present?.stop()]),
  );
  const printOutputOnFailure = () =>
    onTestFailed(() => void process.stderr.write(importers.map((each) => each.output()).join('\n')));

  test('deletes what 0.4.0 recorded, and asks about the objects whose origin it did not record', async () => {
    printOutputOnFailure();
    startImporter([], releaseBuild('0.4.0'));
    await prints('Mirroring.');
    expect(await cli('move', '-prefix=')).toMatchObject({ code: 0 });
    await killImporter();
    await createOwn(() => newEditor.createEachKind());
    const before = Object.keys(await objectsOf(inOld));
    await oldEditor.deleteEachKind();
    const [there, here] = [await objectsOf(inOld), await objectsOf(inNew)];
    const revoked = before.filter((id) => !(id in there) && KINDS[id.split('/')[0]]?.id.endsWith('ID'));

    const refusal = await cli('import', '-finish', ...oldArgs());
    expect(refusal.code, refusal.output).toBe(1);
    const ownWithIds = Object.keys(own).filter(
      (id) => /"(new-|shared)/.test(JSON.stringify(own[id])) && KINDS[id.split('/')[0]]?.id.endsWith('ID'),
    );
    const unknown = refusal.output.match(/^Unknown origin: .*/gm);
    expect(unknown).toHaveLength(revoked.length + ownWithIds.length);
    for (const id of [...revoked, ...ownWithIds])
      expect(unknown.join('\n')).toContain(`: ${Object(here[id]).Name ?? id.split('/')[1]}`);

    for (const [kind, id] of revoked.map((each) => each.split('/')))
      await inNew(`${KINDS[kind].path}/${id}`, {}, 'DELETE');
    startImporter(['-keep-unknown']);
    await prints('Mirroring.');
    await expectEqualClusters();
  });

  test('follows a new token and its revocation within 2 s', async () => {
    printOutputOnFailure();
    const delaysMs = [];
    const untilStatus = async (token: string, status: number) => {
      const startMs = performance.now();
      await hasStatus(token, status);
      return performance.now() - startMs;
    };
    for (let i = 0; i < 3; i++) {
      const { AccessorID, SecretID } = await inOld('acl/token', {});
      const createdMs = await untilStatus(SecretID, 200);
      await inOld(`acl/token/${AccessorID}`, {}, 'DELETE');
      delaysMs.push(Math.max(createdMs, await untilStatus(SecretID, 403)));
    }
    // A loaded machine can delay some rounds, whereas polling delays all of them.
    expect(Math.min(...delaysMs)).toBeLessThan(2000);
  });

  test('holds what Consul held, and its own objects, after -finish', async () => {
    printOutputOnFailure();
    const changeAll = async (afterEach?: () => unknown) => {
      for await (const _ of oldEditor.changes()) await afterEach?.();
    };
    for (let round = 0; round < ROUNDS; round++) {
      await changeAll(() => dice.chance(0.05) && killImporter());
      await killImporter();
      if (round % 2 === 0) {
        await createOwn(() => newEditor.createEachKind());
        // This intention shares its config entry with copies.
        const [{ DestinationName }] = (await inNew('connect/intentions')).filter(({ SourceName }) =>
          SourceName.startsWith('old-'),
        );
        const intention = { SourceName: `own-${round}`, DestinationName, Action: 'allow' };
        await createOwn(() => inNew('connect/intentions', intention, 'POST'));
      }
      startImporter();
      // The summary precedes the first write.
      await prints(round === ROUNDS - 1 ? 'Mirroring.' : 'To change');
    }

    await Promise.all([oldNamed.crash(), newNamed.crash()]);
    await changeAll();
    const { SecretID: token } = await inOld('acl/token', {});
    await hasStatus(token, 200);
    await killImporter();
    await changeAll();
    await oldEditor.deleteEachKind();
    await inOld(`acl/${ANONYMOUS}`, { Description: 'Changed again' });
    // The named Consul server is still down.
    const { code, output } = await cli('import', '-finish', ...oldArgs());
    expect(code, output).toBe(0);
    await expectEqualClusters();
  });
});
