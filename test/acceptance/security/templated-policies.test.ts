/** Templated policies and imports from newer Consul releases. */

import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Packr } from 'msgpackr';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { snapshotArchive } from '../../../node/cli/testing/snapshot-archive.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

const cluster = new LocalCluster();
let server: Member;
const fronts = [];

beforeAll(async () => {
  await cluster.init(CURRENT, 1);
  server = await cluster.agent('server1');
  fronts.push(await cluster.agent('client'), await cluster.gateway('gateway'));
  await server.run(CURRENT);
  for (const front of fronts) await front.run(CURRENT);
  for (const front of fronts)
    await eventually(async () => (await cluster.call(front, 'catalog/nodes')).length === 2);
  await eventually(() =>
    cluster.call(server, 'acl/role', { Name: 'dns', TemplatedPolicies: [{ TemplateName: 'builtin/dns' }] }),
  );
});
afterAll(() => cluster.stop());

async function acl(command) {
  const { code, output } = await cluster.cli(server, ['acl', ...command.split(' ')]);
  if (code !== 0) throw new Error(output);
  return output;
}
const aclJson = async (command) => JSON.parse(await acl(`${command} -format=json`));
const as = ({ SecretID }) => ({ headers: { 'X-Consul-Token': SecretID } });
const register = async (front, token, Name) =>
  (
    await cluster.fetch(front, 'agent/service/register', {
      ...as(token),
      method: 'PUT',
      body: JSON.stringify({ Name }),
    })
  ).status;
const service = (name) => ({ TemplateName: 'builtin/service', TemplateVariables: { name } });

test('agents and gateways enforce the templated policies of a token and its roles, after a restore', async () => {
  await cluster.call(server, 'acl/role', {
    Name: 'data',
    TemplatedPolicies: [service('db'), { ...service('far'), Datacenters: ['dc2'] }],
  });
  const token = await aclJson('token create -templated-policy builtin/service -var name:web -role-name data');
  const body = await (await cluster.fetch(server, 'snapshot')).arrayBuffer();
  expect((await cluster.fetch(server, 'snapshot', { method: 'PUT', body })).status).toBe(200);
  for (const front of [...fronts, server])
    for (const [name, status] of Object.entries({ web: 200, db: 200, far: 403, other: 403 }))
      expect(await register(front, token, name), `${name} at ${front.name}`).toBe(status);
  expect(await cluster.call(server, 'acl/tokens?servicename=web')).toMatchObject([
    { AccessorID: token.AccessorID },
  ]);
  expect((await cluster.call(server, `acl/token/${token.AccessorID}/clone`, {})).TemplatedPolicies).toEqual([
    service('web'),
  ]);
  expect(await acl(`token read -expanded -accessor-id ${token.AccessorID}`)).toContain(
    'service "db-sidecar-proxy"',
  );
});

test.each([
  ['token', '-local', '-accessor-id'],
  ['role', '-name=r', '-id'],
])('a %s update keeps, appends or replaces templated policies', async (kind, flag, idFlag) => {
  const file = join(cluster.folder, 'templates.hcl');
  writeFileSync(
    file,
    'TemplatedPolicy "builtin/service" { Name = "a" }\nTemplatedPolicy "builtin/service" { Name = "b" }',
  );
  const created = await aclJson(`${kind} create ${flag} -templated-policy-file ${file}`);
  const update = (flags) => aclJson(`${kind} update ${idFlag} ${created.AccessorID ?? created.ID} ${flags}`);
  const appended = await update('-append-templated-policy builtin/service -var name:c');
  expect(appended.Hash).not.toBe(created.Hash);
  expect((await update('-description d')).TemplatedPolicies).toEqual(['a', 'b', 'c'].map(service));
  expect((await update('-replace-templated-policy builtin/dns')).TemplatedPolicies).toEqual([
    { TemplateName: 'builtin/dns' },
  ]);
});

test('every template renders valid rules, and reading them needs acl:read', async () => {
  const names = (await acl('templated-policy list')).trim().split('\n');
  expect(names).toHaveLength(7);
  for (const name of names) {
    const { Rules } = await cluster.call(
      server,
      `acl/templated-policy/preview/${name}`,
      { Name: 'a' },
      'POST',
    );
    await cluster.call(server, 'acl/policy', { Name: name.replace('/', '-'), Rules });
  }
  expect(await acl('templated-policy read -meta -name builtin/node')).toContain('node "{{.Name}}"');
  expect(await acl('templated-policy preview -name builtin/node -var name:n1')).toContain('node "n1"');
  await expect(acl('token create -templated-policy builtin/node')).rejects.toThrow('name is required');
  expect((await cluster.fetch(server, 'acl/templated-policies', { headers: {} })).status).toBe(403);
});

test('import carries templated policies, and import and diff report what they cannot carry', async () => {
  const token = { AccessorID: randomUUID(), SecretID: randomUUID() };
  const node = {
    Node: 'db1',
    Address: '127.0.0.9',
    NodeMeta: { flag: '' },
    Locality: { Region: 'eu', Zone: 'a' },
  };
  const records = [
    [
      0,
      {
        Node: 'db1',
        Address: '127.0.0.8',
        PeerName: 'east',
        Service: { ID: 'far', Service: 'far', PeerName: 'east' },
      },
    ],
    [
      0,
      {
        ...node,
        Service: { ID: 'pg', Service: 'pg', Weights: { Passing: 1, Warning: 1 }, Newer: 1, Unset: '' },
      },
    ],
    [
      17,
      {
        ...token,
        Newer: ['x'],
        TemplatedPolicies: [{ ...service('moved'), TemplateID: '00000000-0000-0000-0000-000000000003' }],
      },
    ],
    [22, { Kind: 'service-router', Name: 'pg', Routes: [{ Destination: { Service: 'pg', Newer: true } }] }],
  ];
  const packr = new Packr({ useRecords: false });
  const file = join(cluster.folder, 'consul.snap');
  writeFileSync(
    file,
    snapshotArchive({
      state: Buffer.concat([{ LastIndex: 5 }, ...records.flat()].map((value) => packr.pack(value))),
    }),
  );
  const losses = [
    `tokens: ${token.AccessorID}: unsupported field Newer`,
    'config entries: service-router/pg: unsupported field Routes[0].Destination.Newer',
    'services: db1/pg: unsupported field Service.Newer',
    'nodes: db1: it and its services belong to the peer east',
  ].sort();

  const imported = await cluster.cli(server, ['import', '-apply', file]);
  expect(imported.code, imported.output).toBe(0);
  expect(imported.output.match(/(?<=^Left out: ).*/gm).sort()).toEqual(losses);
  expect(await register(server, token, 'moved')).toBe(200);
  expect((await cluster.call(server, 'catalog/node/db1')).Node).toMatchObject({
    Address: node.Address,
    Meta: node.NodeMeta,
    Locality: node.Locality,
  });
  const { output } = await cluster.cli(server, ['diff', '-only=acl,config,catalog', file]);
  expect(output.match(/(?<=^[-~!] ).*/gm).sort()).toEqual(losses);
});
