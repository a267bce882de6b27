import { expect, test } from 'vitest';
import { outlineOf } from './registration-body.ts';

test('an outline has the targets of the checks under their canonical names', () => {
  const body = {
    name: 'web',
    address: '10.0.0.5',
    check: { http: 'http://localhost/', Interval: '5s' },
    Checks: [
      { docker_container_id: 'cache', Args: ['true'] },
      { OSService: 'web' },
      { TCP: 80 },
      null,
      'text',
    ],
    Connect: { SidecarService: { Check: { TCP: 'localhost:21000' } } },
  };
  expect(outlineOf(body)).toEqual({
    Connect: { SidecarService: { Name: '', Address: '', Port: 0, Checks: [{ TCP: 'localhost:21000' }] } },
    Name: 'web',
    Address: '10.0.0.5',
    Port: 0,
    Checks: [
      { HTTP: 'http://localhost/' },
      { DockerContainerID: 'cache', ScriptArgs: ['true'] },
      { OSService: 'web' },
      {},
      {},
    ],
  });
});
