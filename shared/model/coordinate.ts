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
  'Where a node is.',
  { Node: text(), Segment: text(), Coord: Coordinate },
  { name: 'NodeCoordinate' },
);
export type NodeCoordinate = Static<typeof NodeCoordinate>;

export const DatacenterCoordinates = struct(
  'Where the servers of a datacenter are.',
  { Datacenter: text(), AreaID: text(), Coordinates: listOf(NodeCoordinate) },
  { name: 'DatacenterCoordinates' },
);
export type DatacenterCoordinates = Static<typeof DatacenterCoordinates>;

/** `PUT /v1/coordinate/update`. */
export const CoordinateUpdate = struct(
  'Where a node is.',
  {
    Datacenter: text(),
    Node: needed(text()),
    Segment: text(),
    Coord: needed(orNull(Coordinate)),
    Token: text(),
  },
  { name: 'CoordinateUpdate' },
);
