import { expect, test } from 'vitest';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { GATEWAY_OPERATIONS } from '../http/operations.ts';
import { spanName } from './tracing.ts';

test('no span name contains a path parameter', () => {
  for (const { method, path } of Object.values({ ...OPERATIONS, ...GATEWAY_OPERATIONS }))
    expect(spanName(method, `${path.replace(/\{\w+\}/g, 'private')}?private`)).toBe(
      `${method} ${path.replace(/\{\w+\}/g, '*')}`,
    );
  expect(spanName('GET', '/v1/private/private')).toBe('GET /*');
});
