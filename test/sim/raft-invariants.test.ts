import { expect, test } from 'vitest';
import { Cluster, coreOf } from '../../node/raft/testing/cluster.ts';
import { Invariants } from './raft-invariants.ts';

/** Gives a running server this role and term, and entries of these terms after the common ones. */
function pose(server, fields, terms) {
  const { state } = coreOf(server.node);
  for (const term of terms)
    state.log.append({ index: state.log.lastIndex + 1, term, kind: 'noop', data: new Uint8Array(0) });
  Object.assign(state, fields);
  return state;
}

test.each([
  ['may lack an entry of term 3 that was committed in term 5', 4, undefined],
  ['must have it', 6, 'leader completeness'],
])('a leader %s', async (_, term, violation) => {
  const cluster = new Cluster({ seed: 1, size: 3 });
  await cluster.bootstrap();
  const { server } = await cluster.elected();
  await cluster.advance(200);
  const [first, second] = cluster.servers.filter((each) => each !== server);
  const invariants = new Invariants();
  const state = pose(first, { term: 5 }, [3, 5]);
  state.commitIndex = state.log.lastIndex;
  invariants.check([first]);
  pose(second, { term, role: 'leader' }, [term]);
  const check = expect(() => invariants.check([second]));
  if (violation === undefined) check.not.toThrow();
  else check.toThrow(violation);
});
