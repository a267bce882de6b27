import { expect, test } from 'vitest';
import { readLargeServices } from './large-services.ts';

test.each([
  [['http', 'prometheus'], [], 0],
  [['http', 'dns'], [], 1],
  [['http'], ['An agent does not report.'], 1],
  [['http'], ['Monitors do not count.'], 0],
  [[], [], 1],
  [undefined, [], 1],
  [[], ['An agent does not report.'], 0, ['metrics']],
  [['dns'], [], 1, ['metrics']],
])(
  'a large service with consumers over %j and the gaps %j gives %i warnings',
  async (protocols, Gaps, count, Tags = []) => {
    const bodyOf = (path) =>
      path.endsWith('/services')
        ? [{ Name: 'node', InstanceCount: 4 }]
        : Array(4).fill({ Service: { Tags }, Checks: [] });
    const client = {
      send: async ({ path }) => ({
        status: 200,
        headers: new Headers(),
        bytes: Buffer.from(JSON.stringify(bodyOf(path))),
      }),
      get: async () =>
        protocols
          ? {
              Consumers: protocols.map((Protocol) => ({ Protocol })),
              Gaps,
              ...(/^Monitors/.test(Gaps[0]) && { Monitored: [{}] }),
            }
          : Promise.reject(new Error('no leader')),
    };
    expect((await readLargeServices(client, { DNSPort: 8600 })).messages).toHaveLength(count);
  },
);

test('instances that have no DNS records do not count', async () => {
  const entries = Array(4).fill({ Service: {}, Checks: [], HasNoAddress: true });
  const send = async ({ path }) => ({
    status: 200,
    headers: new Headers(),
    bytes: Buffer.from(
      JSON.stringify(path.endsWith('/services') ? [{ Name: 'monitor', InstanceCount: 4 }] : entries),
    ),
  });
  const get = async () => ({ Consumers: [{ Protocol: 'dns' }], Gaps: [] });
  expect((await readLargeServices({ send, get }, { DNSPort: 8600 })).messages).toEqual([]);
});
