/**
 * Random writes and undos of two teams through a gateway, across restores, elections and replaced servers, against a model
 * that remembers every write.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { VALUES_PER_OBJECT } from '../../../node/state/undo/revisions.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { readUndoPlan } from '../../../shared/undo/plan.ts';
import { restoreAll } from '../../../shared/undo/restore.ts';
import { MANAGEMENT, SERVERS, SecuredCluster } from '../secured/cluster.ts';
import { type ModelObject, objectsOf, rulesOf } from './objects.ts';

const SEEDS = Number(process.env.UNDO_SEEDS ?? 3);
const STEPS = 120;

interface Write {
  readonly object: ModelObject;
  readonly step: number;
  readonly author: string;
  readonly from: string | undefined;
  readonly to: string | undefined;
}

/** The value that the manual promises, or undefined if the object is left alone. */
function promisedValue(writes: readonly Write[], isSelected: (write: Write) => boolean): string | undefined {
  const exists = writes.at(-1)?.to !== undefined;
  let value: string | undefined;
  for (const write of writes.toReversed()) {
    if (write.from === undefined) continue;
    if (!isSelected(write)) break;
    if (exists && write.to === undefined) return undefined;
    value = write.from;
  }
  return value;
}

async function scenario(cluster: SecuredCluster, seed: number) {
  const random = new SeededRandom(seed);
  const below = (limit: number) => Math.floor(random.next() * limit);
  const pick = (items) => items[below(items.length)];
  const objects = [...objectsOf(cluster, 'a'), ...objectsOf(cluster, 'b')];
  const users = [];
  for (const team of ['a', 'b'] as const) {
    await cluster.ok('PUT', 'acl/policy', { body: { Name: team, Rules: rulesOf(team) } });
    for (const name of [`${team}1`, `${team}2`]) {
      const body = { Description: name, Policies: [{ Name: team }] };
      users.push({ team, name, ...(await cluster.ok('PUT', 'acl/token', { body })) });
    }
  }
  const operator = { name: 'operator', SecretID: MANAGEMENT };
  const times: string[] = [];
  let writes: Write[] = [];
  let backup: { archive: Uint8Array; writes: Write[] } | undefined;
  let restored = 0;

  const writesOf = (object) => writes.filter((write) => write.object === object);
  const current = (object) => writesOf(object).at(-1)?.to;
  const note = (object, user, to) => {
    const from = current(object);
    if (from !== to) writes = [...writes, { object, step: times.length - 1, author: user.name, from, to }];
  };
  const senderFor =
    (user) =>
    async ({ method, path, query, headers = {}, body }) => {
      const pairs = Object.entries(query).flatMap(([name, value]) =>
        [value].flat().map((each) => [name, each]),
      );
      const { status, text } = await cluster.call(
        method,
        `${path.slice('/v1/'.length)}?${new URLSearchParams(pairs)}`,
        {
          token: user.SecretID,
          headers: Object.entries(headers).flat(),
          body: body && JSON.parse(body),
        },
      );
      const other = user.team === 'a' ? 'b' : 'a';
      const decoded = text.replace(/"Value":"(.*?)"/g, (_, value) => atob(value));
      if (user.team) expect(decoded).not.toMatch(new RegExp(`secret-${other}|"${other}[/-]|"By"|"Accessor"`));
      if (status !== 200) throw Object.assign(new Error(text), { status });
      return text;
    };

  async function write(object, user = pick(users.filter(({ team }) => team === object.team))) {
    const marker = `secret-${object.team}-${times.length}`;
    await object.write(marker, user.SecretID);
    note(object, user, marker);
  }

  async function undo() {
    const user = pick([...users, operator, operator]);
    const since = Math.max(0, times.length - 2 - below(20));
    const until = below(3) === 0 ? since + 1 + below(times.length - since) : times.length;
    const author = below(3) > 0 ? undefined : user.team ? user : pick(users);
    const [only, kind] = [below(4) === 0 && pick(objects), below(4) === 0 && pick(objects).kind];
    const plan = await readUndoPlan(senderFor(user), {
      since: times[since],
      until: times[until],
      author: user.team ? author?.AccessorID : author?.name,
      kind: kind ? [kind] : [],
      ...only.selectors,
    });
    const isSelected = (write) =>
      write.step >= since && write.step < until && (!author || author.name === write.author);
    const promised = new Map();
    for (const object of objects) {
      const isInScope =
        (!only || only === object) &&
        (!kind || kind === object.kind) &&
        (user.team ?? object.team) === object.team;
      const losses = writesOf(object).filter(({ from }) => from !== undefined);
      const listed = plan.candidates.find(({ Name }) => Name === object.name);
      // A busy object may be left alone, but only with a reason.
      if (
        isInScope &&
        losses.length > VALUES_PER_OBJECT &&
        ['not-kept', 'superseded'].includes(listed?.State)
      )
        continue;
      expect(listed !== undefined, object.name).toBe(isInScope && losses.some(isSelected));
      const value = isInScope ? promisedValue(writesOf(object), isSelected) : undefined;
      if (value !== undefined && value !== current(object) && !(await object.hasOtherHost?.(value)))
        promised.set(object, value);
    }
    expect(plan.steps.map(({ Name }) => Name).sort()).toEqual(
      [...promised.keys()].map(({ name }) => name).sort(),
    );
    const raced = below(4) === 0 ? pick([...promised.keys()]) : undefined;
    if (raced) await write(raced);
    promised.delete(raced);
    const options = {
      concurrency: 4,
      clock: cluster.clock,
      signal: new AbortController().signal,
      onWritten: () => restored++,
    };
    const failures = await restoreAll(senderFor(user), plan.steps, options);
    expect(failures.map(({ item, reason }) => `${item.Name}: ${reason}`)).toEqual(
      raced ? [`${raced.name}: It changed after the plan was made, and was left alone.`] : [],
    );
    for (const [object, value] of promised) note(object, user, value);
    for (const object of objects) expect(await object.read(), object.name).toBe(current(object));
  }

  async function change() {
    const object = pick(objects);
    const user = pick(users.filter(({ team }) => team === object.team));
    const choice = current(object) === undefined ? 0 : below(6);
    if (choice < 3) return write(object, user);
    if (choice === 3) return object.write(current(object), user.SecretID);
    if (object.kind === 'key' && choice === 4) {
      await cluster.ok('DELETE', `kv/${object.team}/app?recurse`, { token: user.SecretID });
      for (const each of objects)
        if (each.kind === 'key' && each.team === object.team) note(each, user, undefined);
      return;
    }
    await object.remove(user.SecretID);
    note(object, user, undefined);
  }

  const disruptions = [
    () => cluster.changeLeader(),
    async () => {
      backup = { archive: await cluster.save(), writes };
    },
    async () => {
      const server = pick(SERVERS);
      cluster.kill(server);
      await cluster.replace(server);
      await cluster.untilRouted();
    },
    async () => {
      await cluster.restore(backup.archive);
      writes = backup.writes;
    },
  ];
  await cluster.sleep(300);
  for (let step = 1; step <= STEPS; step++) {
    await cluster.sleep(5);
    times.push(new Date(cluster.clock.nowMs()).toISOString());
    await cluster.sleep(5);
    if (step % 15 !== 0) await (below(4) === 0 ? undo() : change());
    else {
      await disruptions[(step / 15 - 1) % disruptions.length]();
      await cluster.sleep(5000);
    }
  }
  expect(restored).toBeGreaterThan(0);
}

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))('undo matches the model, seed %i', (seed) =>
  SecuredCluster.run((cluster) => scenario(cluster, seed), undefined, {
    seed,
    agentSettings: { undoWindowMs: 86_400_000 },
  }),
);
