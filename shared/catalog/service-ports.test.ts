import { expect, test } from 'vitest';
import { defaultPort, portsProblem } from './service-ports.ts';

const port = (Name: string, Port: number, Default = false) => ({ Name, Port, Default });
const HTTP = port('http', 8080, true);

test("the default port is the service's port", () => {
  expect(defaultPort({ Ports: [port('grpc', 9090), HTTP] })).toBe(8080);
  expect(defaultPort({ Port: 80 })).toBe(80);
  expect(defaultPort({})).toBe(0);
});

test.each([
  [{}, undefined],
  [{ Port: 80, Ports: [] }, undefined],
  [{ Ports: [HTTP, port('grpc', 9090)] }, undefined],
  [{ Port: 8080, Ports: [HTTP] }, undefined],
  [{ Port: 80, Ports: [HTTP] }, 'Port and Ports cannot both be set'],
  [{ Ports: [port(' ', 1, true)] }, 'Ports.Name cannot be empty'],
  [{ Ports: [port('a', 0, true)] }, 'Ports.Port must be non-zero'],
  [{ Ports: [port('a', 65_536, true)] }, 'Ports.Port must be between 1 and 65535'],
  [{ Ports: [HTTP, port('http', 1)] }, 'Ports.Name "http" has to be unique'],
  [{ Ports: [HTTP, port('b', 1, true)] }, 'only one port can be marked as default'],
  [{ Ports: [port('a', 1)] }, 'one of the Ports must be marked as Default'],
])('%j: %s', (service, problem) => {
  expect(portsProblem(service)).toBe(problem);
});
