import { expect, test } from 'vitest';
import { randomInt } from '../env.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { IdleList } from './idle-list.ts';

test('keeps the order of a Map', () => {
  const { random } = simulatedEnv(1);
  const connections = Array.from({ length: 5 }, (_, id) => ({ id, destroy() {} }));
  const [list, model] = [new IdleList(), new Map()];
  for (let step = 0; step < 1000; step++) {
    const connection = connections[randomInt(random, connections.length)];
    model.delete(connection.id);
    if (random.next() < 0.5) list.delete(connection);
    else {
      list.append(connection, step);
      model.set(connection.id, step);
    }
    expect([list.size, [...list].map((each) => [each.connection.id, each.sinceMs])]).toEqual([
      model.size,
      [...model],
    ]);
  }
});
