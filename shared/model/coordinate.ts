/** Wire schemas for network coordinates. */

import { float, listOf, orNull, required, type Static, struct, text } from './schema.ts';

export const Coordinate = struct(
  'A network coordinate (Vivaldi), in seconds.',
  {
    Vec: required(listOf(float(), 'Eight numbers.')),
    Error: required(float('The estimated relative error of the coordinate.')),
    Adjustment: required(float('An offset added to distances.')),
    Height: required(float("The latency of the node's access link.")),
  },
  { name: 'Coordinate' },
);
export type Coordinate = Static<typeof Coordinate>;

export const NodeCoordinate = struct(
  "A node's network coordinate.",
  { Node: text(), Segment: text(), Coord: Coordinate },
  { name: 'NodeCoordinate' },
);
export type NodeCoordinate = Static<typeof NodeCoordinate>;

export const DatacenterCoordinates = struct(
  "The network coordinates of a datacenter's servers.",
  { Datacenter: text(), AreaID: text(), Coordinates: listOf(NodeCoordinate) },
  { name: 'DatacenterCoordinates' },
);
export type DatacenterCoordinates = Static<typeof DatacenterCoordinates>;

/** `PUT /v1/coordinate/update`. */
export const CoordinateUpdate = struct(
  "A node's network coordinate.",
  {
    Datacenter: text('The target datacenter, unless `dc` is given.'),
    Node: required(text('The node name.')),
    Segment: text('The network segment. Normally empty.'),
    Coord: required(orNull(Coordinate)),
    Token: text('Ignored. Send the ACL token in a header.'),
  },
  { name: 'CoordinateUpdate' },
);
