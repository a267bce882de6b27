import { RegExpRouter } from 'hono/router/reg-exp-router';
import { expect, test } from 'vitest';
import { PrefixRouter } from './prefix-router.ts';

test("matches as Hono's default router does", () => {
  const routers = [new PrefixRouter(), new RegExpRouter()];
  for (const route of ['ALL /*', 'GET /health', 'ALL /', 'ALL /ui', 'GET /ui/*', 'GET /v1/a/*', 'PUT /*'])
    for (const router of routers) router.add(...route.split(' '), route);
  for (const method of ['GET', 'PUT', 'OPTIONS'])
    for (const path of '/ /health /health/ /ui /ui/ /uix /ui/a/b //ui /v1/a /v1/ab /v1/a/*'.split(' ')) {
      const [own, hono] = routers.map((router) => router.match(method, path)[0].map(([route]) => route));
      expect(own, `${method} ${path}`).toEqual(hono);
    }
});

test.each(['/a/:id', '/a/*/b', '/a*'])('refuses the pattern %s', (pattern) => {
  expect(() => new PrefixRouter().add('GET', pattern, 1)).toThrow(pattern);
});
