/**
 * The log's form of a registration. Every server decodes it, at a cost that follows the number of field names, so an
 * ordinary service is logged by position and without its defaults. The positions and defaults are part of the log format.
 */

import { isSameData } from '../../../shared/collections/same-data.ts';
import { EMPTY_PROXY, type RegisterRequest, type Service } from '../../../shared/model/catalog.ts';
import type { FloatingCheck, FloatingPart, FloatingRegistration } from '../../../shared/model/floating.ts';

export interface LoggedRegistration extends Omit<FloatingRegistration, 'node' | 'parts'> {
  readonly node: RegisterRequest | ShortNode;
  readonly parts: readonly (FloatingPart | ShortPart)[];
}

type ShortNode = [datacenter: string, id: string, name: string, address: string];

type ShortPart = [
  id: string,
  name: string,
  tags: Service['Tags'],
  address: string,
  /** True: `lan_ipv4` and `wan_ipv4` with the service's address and port. False: none. */
  taggedAddresses: NonNullable<Service['TaggedAddresses']> | boolean,
  meta: Service['Meta'],
  port: number,
  passingWeight: number,
  warningWeight: number,
  enableTagOverride: boolean,
  token: string,
  checks: ShortCheck[],
];

type ShortCheck = [
  id: string,
  name: string,
  status: string,
  notes: string,
  type: string,
  interval: string,
  timeout: string,
  definition: FloatingCheck['definition'],
];

/** A node or part keeps its full form unless the short form restores it exactly. */
export function loggedRegistration(registration: FloatingRegistration): LoggedRegistration {
  const shortened = <Full, Short>(full: Full, short: Short, restore: (short: Short) => Full) =>
    isSameData(restore(short), full) ? short : full;
  const { node, parts } = registration;
  return {
    ...registration,
    node: shortened(node, [node.Datacenter, node.ID, node.Node, node.Address], fullNode),
    parts: parts.map((part) => shortened(part, shortPart(part), fullPart)),
  };
}

export function restoredRegistration(logged: LoggedRegistration): FloatingRegistration {
  const { node, parts } = logged;
  return {
    ...logged,
    node: Array.isArray(node) ? fullNode(node) : node,
    parts: parts.map((part) => (Array.isArray(part) ? fullPart(part) : part)),
  };
}

export function registeredId({ parts: [main] }: LoggedRegistration): string {
  return Array.isArray(main) ? main[0] : (main?.service.ID ?? '');
}

function fullNode([Datacenter, ID, Node, Address]: ShortNode): RegisterRequest {
  return {
    Datacenter,
    ID,
    Node,
    Address,
    TaggedAddresses: null,
    NodeMeta: null,
    Service: null,
    Check: null,
    Checks: null,
    SkipNodeUpdate: true,
  };
}

function shortPart({ checks, service, token }: FloatingPart): ShortPart {
  const { TaggedAddresses: tagged, Weights } = service;
  return [
    service.ID,
    service.Service,
    service.Tags,
    service.Address,
    tagged !== undefined && ('lan_ipv4' in tagged || tagged),
    service.Meta,
    service.Port ?? 0,
    Weights?.Passing ?? 0,
    Weights?.Warning ?? 0,
    service.EnableTagOverride,
    token,
    checks.map(({ check, definition }) => [
      check.CheckID,
      check.Name,
      check.Status,
      check.Notes,
      check.Type,
      check.Interval,
      check.Timeout,
      definition,
    ]),
  ];
}

function fullPart(short: ShortPart): FloatingPart {
  const [ID, name, Tags, Address, tagged, Meta, Port, Passing, Warning, EnableTagOverride, token, checks] =
    short;
  const TaggedAddresses =
    tagged === true ? { lan_ipv4: { Address, Port }, wan_ipv4: { Address, Port } } : tagged;
  return {
    service: {
      ID,
      Service: name,
      Tags,
      Address,
      ...(TaggedAddresses && { TaggedAddresses }),
      Meta,
      ...(Port !== 0 && { Port }),
      Weights: { Passing, Warning },
      EnableTagOverride,
      Proxy: EMPTY_PROXY,
      Connect: {},
      PeerName: '',
      CreateIndex: 0,
      ModifyIndex: 0,
    },
    token,
    isSidecar: false,
    checks: checks.map(([CheckID, Name, Status, Notes, Type, Interval, Timeout, definition]) => ({
      check: {
        Node: '',
        CheckID,
        Name,
        Status,
        Notes,
        Output: '',
        ServiceID: ID,
        ServiceName: name,
        ServiceTags: Tags,
        Type,
        Interval,
        Timeout,
        ExposedPort: 0,
        Definition: {},
        CreateIndex: 0,
        ModifyIndex: 0,
      },
      definition,
    })),
  };
}
