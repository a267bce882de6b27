/** Compares the lazy `Request` and `Response` with native ones, and pins their documented limits. */

import { describe, expect, test } from 'vitest';
import { Cancellation } from '../../../shared/async/cancellation.ts';
import type { Exchange } from '../../http/exchange.ts';
import { toHeaders } from '../../http/message.ts';
import { lazyRequest, lazyResponse, partsOf } from './lazy-messages.ts';

const BODY = new TextEncoder().encode('{"name":"wéb"}');
const HEADERS = [
  'Content-Type',
  'application/json',
  'X-Consul-ACL',
  'a',
  'x-consul-acl',
  'b',
  'Set-Cookie',
  'a=1',
  'Set-Cookie',
  'b=2',
];

function exchange(method: string, target = '/v1/kv/a'): Exchange {
  return {
    method,
    target,
    headers: ['Host', 'gateway:8500', ...HEADERS],
    gone: new Cancellation(),
  } as unknown as Exchange;
}

const streamOf = (bytes: Uint8Array<ArrayBuffer>) => new Blob([bytes]).stream();

/** Reads a member, calls it if it is a method, and returns a comparable form of the result or the error. */
async function observe(message: object, name: string): Promise<unknown> {
  try {
    const member: unknown = Reflect.get(message, name);
    return await comparable(typeof member === 'function' ? await member.call(message) : member);
  } catch (error) {
    return { thrown: String(error) };
  }
}

async function comparable(value: unknown): Promise<unknown> {
  if (value instanceof Headers) return [...value];
  if (value instanceof AbortSignal) return { aborted: value.aborted };
  if (value instanceof ReadableStream) return new Response(value).text();
  if (value instanceof Blob) return [value.type, await value.text()];
  if (value instanceof Request || value instanceof Response)
    return [value.url, [...value.headers], await value.text()];
  return value instanceof ArrayBuffer ? new Uint8Array(value) : value;
}

/** Uses every ordered pair of the native members on fresh objects, because reading a body changes later results. */
async function expectEquivalent(lazy: () => object, native: () => object): Promise<void> {
  const prototype = Object.getPrototypeOf(native());
  expect(lazy()).toBeInstanceOf(prototype.constructor);
  const names = Object.getOwnPropertyNames(prototype).filter((name) => name !== 'constructor');
  expect(names).toEqual(expect.arrayContaining(['headers', 'body', 'text', 'clone']));
  const results = async (create: () => object) => {
    const found: Record<string, unknown> = {};
    for (const first of names)
      for (const second of names) {
        const message = create();
        found[`${first}, ${second}`] = [await observe(message, first), await observe(message, second)];
      }
    return found;
  };
  expect(await results(lazy)).toEqual(await results(native));
}

describe('behaves like a native', () => {
  test.each([
    ['GET', '/v1/kv/a%2Fb/../c?raw&dc=é', undefined],
    ['PUT', '/v1/kv/a', BODY],
  ])('Request: %s %s', (method, target, body) => {
    const headers = toHeaders(exchange(method).headers);
    return expectEquivalent(
      () => lazyRequest(exchange(method, target), body),
      () => new Request(`http://gateway:8500${target}`, { method, headers, body }),
    );
  });

  test.each([
    ['buffered', 200, () => BODY],
    ['streamed', 500, () => streamOf(BODY)],
    ['empty', 204, () => null],
  ])('Response: %s', (_name, status, body) =>
    expectEquivalent(
      () => lazyResponse({ status, headers: HEADERS, body: body() ?? new Uint8Array() }),
      () => new Response(body(), { status, headers: toHeaders(HEADERS) }),
    ),
  );

  test('Response that middleware has cloned and changed, but keeps the case of header names', async () => {
    const sent = async (response: Response) => {
      await response.clone().text();
      response.headers.delete('content-type');
      response.headers.set('x-added', '1');
      const { status, headers, body } = partsOf(response);
      return { headers, parts: [status, [...toHeaders(headers)], await new Response(body).text()] };
    };
    const lazy = await sent(lazyResponse({ status: 200, headers: HEADERS, body: streamOf(BODY) }));
    const native = await sent(new Response(streamOf(BODY), { headers: toHeaders(HEADERS) }));
    expect(lazy.parts).toEqual(native.parts);
    const { headers } = await sent(lazyResponse({ status: 200, headers: ['X-Consul-ACL', 'a'], body: BODY }));
    expect(headers).toEqual(['X-Added', '1', 'X-Consul-ACL', 'a']);
  });
});

test("a disconnect aborts the request's signal, also before its first use", () => {
  const [early, late] = [exchange('GET'), exchange('GET')];
  const { signal } = lazyRequest(late, undefined);
  early.gone.cancel();
  late.gone.cancel();
  expect([lazyRequest(early, undefined).signal.aborted, signal.aborted]).toEqual([true, true]);
});

describe('limits', () => {
  test('the Request constructor accepts only a clone', () => {
    const request = lazyRequest(exchange('GET'), undefined);
    expect(() => new Request(request)).toThrow(TypeError);
    expect(new Request(request.clone()).url).toBe(request.url);
  });

  test('a changed request header does not reach the exchange', () => {
    const source = exchange('GET');
    lazyRequest(source, undefined).headers.delete('x-consul-acl');
    expect(source.headers).toContain('X-Consul-ACL');
  });

  test('an invalid method or status throws on first use', () => {
    const request = lazyRequest(exchange('TRACE'), undefined);
    const response = lazyResponse({ status: 999, headers: [], body: BODY });
    expect([request.method, response.status]).toEqual(['TRACE', 999]);
    expect(() => request.url).toThrow(TypeError);
    expect(() => response.ok).toThrow(RangeError);
  });

  test('a later clone misses header changes, and a buffered body can be sent after it was read', async () => {
    const response = lazyResponse({ status: 200, headers: [], body: BODY });
    response.clone();
    response.headers.set('x-late', '1');
    expect(response.clone().headers.has('x-late')).toBe(false);
    await response.text();
    expect(partsOf(response)).toEqual({ status: 200, headers: ['X-Late', '1'], body: BODY });
  });
});
