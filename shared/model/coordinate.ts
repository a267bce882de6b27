/** Wire schemas for network coordinates. */

import { float, listOf, needed, orNull, type Static, struct, text } from './shape.ts';

export const Coordinate = struct(
  'A network coordinate (Vivaldi), in seconds.',
  {
    Vec: needed(listOf(float(), 'Eight numbers.')),
    Error: needed(float()),
    Adjustment: needed(float()),
    Height: needed(float()),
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
    Datacenter: text(),
    Node: needed(text()),
    Segment: text(),
    Coord: needed(orNull(Coordinate)),
    Token: text(),
  },
  { name: 'CoordinateUpdate' },
);
