/** Generates the tables of docs/reference/acl-rules.md from the parser and the authorizer. Update them with `npx vitest run test/docs -u`. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { createAuthorizer } from '../../node/acl/authorizer.ts';
import { isSingle, parseRules, RULE_RESOURCES } from '../../node/acl/rules.ts';
import { code, withTable } from './markdown.ts';

const PAGE = '../../docs/reference/acl-rules.md';

/** What each resource is named by, what `read` allows and what `write` adds. */
const MEANINGS = {
  agent: [
    'Node name',
    "An agent's configuration, metrics and log",
    'Reload, join, leave, and setting its tokens',
  ],
  event: ['Event name', 'Listing events', 'Firing them'],
  key: ['Key', 'Reading keys and their versions', 'Writing, deleting and locking them'],
  node: [
    'Node name',
    'Seeing the node, its checks and the instances on it',
    'Registering it and its checks, removing anything on it, maintenance mode',
  ],
  query: ['Query name', 'Reading prepared query definitions', 'Creating, changing and deleting them'],
  service: [
    'Service name',
    'Discovering its instances and their checks',
    'Registering instances, updating their checks, obtaining its certificate',
  ],
  session: [
    "The session's node; empty through a gateway",
    'Reading sessions',
    'Creating, renewing and destroying them',
  ],
  acl: [
    '',
    'Reading policies, roles and tokens, without secrets',
    'Changing them, reading secrets, saving and restoring snapshots. Equivalent to full access',
  ],
  keyring: ['', 'Listing gossip keys', 'Installing, activating and removing them'],
  mesh: ['', 'Nothing', 'Writing cluster-wide configuration entries. Without a rule, `operator` applies'],
  operator: [
    '',
    'Raft, autopilot and CA configuration, usage, profiles',
    'Changing that configuration, transferring leadership, `force-leave`',
  ],
  peering: ['', 'Nothing', 'Nothing, because peering is not supported'],
};

const EXAMPLE_KEYS = ['other', 'app/port', 'app/secret/password', 'app/secret/public'];

test('docs/reference/acl-rules.md lists every resource, and its precedence example is what the authorizer decides', async () => {
  expect(Object.keys(MEANINGS)).toEqual(RULE_RESOURCES);
  const page = readFileSync(new URL(PAGE, import.meta.url), 'utf8');
  const [, example] = /^```hcl\n(.*?)^```/ms.exec(page);
  const authorizer = createAuthorizer([{ name: 'example', rules: parseRules(example) }], 'deny');
  const withResources = withTable(
    page,
    ['Rule', 'Name', 'Levels', '`read` allows', '`write` also allows'],
    RULE_RESOURCES.map(resourceRow),
  );
  await expect(
    withTable(
      withResources,
      ['Key', 'Deciding rule', 'Read', 'Write'],
      EXAMPLE_KEYS.map((key) => decisionRow(authorizer, key)),
    ),
  ).toMatchFileSnapshot(PAGE);
});

function resourceRow(resource) {
  const [name, read, write] = MEANINGS[resource];
  const forms = isSingle(resource) ? [resource] : [resource, `${resource}_prefix`];
  const levels = ['read', 'list', 'write', 'deny'].filter((level) => accepts(resource, level));
  return [forms.map(code).join(', '), name, levels.map(code).join(' '), read, write];
}

function accepts(resource, level) {
  const rule = isSingle(resource) ? `${resource} = "${level}"` : `${resource} "name" { policy = "${level}" }`;
  try {
    return parseRules(rule).length > 0;
  } catch {
    // The parser rejects levels that the resource lacks.
    return false;
  }
}

function decisionRow(authorizer, key) {
  const { isPrefix, name } = authorizer.ruleFor('key', key);
  const decisions = ['read', 'write'].map((access) => (authorizer.allows('key', access, key) ? 'Yes' : 'No'));
  return [code(key), code(`key${isPrefix ? '_prefix' : ''} "${name}"`), ...decisions];
}
