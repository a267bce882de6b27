import { expect, test } from 'vitest';
import { APPLIED_HEADER, MOVED_HEADER } from '../../../shared/http/placement-headers.ts';
import { textOf, textResponse } from '../../http/message.ts';
import { internalRead } from '../../upstream/request.ts';
import { mergeHealth } from './fan-out.ts';
import { gather } from './gather.ts';

test('while services keep moving, earlier lists supply the omitted ones', async () => {
  const lists = [['a', 'b'], ['a', 'b'], ['a']];
  const sendTo = async () => {
    const entries = lists.shift().map((ID) => ({ AggregatedStatus: 'passing', Service: { ID } }));
    return {
      ...textResponse(200, JSON.stringify(entries)),
      headers: [APPLIED_HEADER, '1', MOVED_HEADER, '2'],
    };
  };
  const { responses, superseded } = await gather(
    sendTo,
    1,
    [{ name: 'c1' }],
    internalRead('/v1/agent/health/service/name/web', []),
  );
  expect([lists, responses[0].headers]).toEqual([[], []]);
  const { text } = mergeHealth(responses.map(textOf), superseded.map(textOf));
  expect(JSON.parse(text).map(({ Service }) => Service.ID)).toEqual(['a', 'b']);
});
