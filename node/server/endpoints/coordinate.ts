/** `Coordinate.*`: network coordinates of nodes. */

import { refused } from '../../../shared/errors.ts';
import type { Coordinate } from '../../../shared/model/coordinate.ts';
import { coordinateListNodes, coordinateNode, coordinateUpdate } from '../../rpc/endpoints.ts';
import { allCoordinates, type CoordinateUpdate, updateCoordinates } from '../../state/catalog/coordinates.ts';
import { logCommand } from '../commands/commands.ts';
import { readFromTables, writeByCommand } from './define.ts';

const DIMENSIONS = 8;

/** Unknown nodes are dropped silently. */
export const updated = logCommand(
  'coordinate-update',
  (change, { updates }: { updates: readonly CoordinateUpdate[] }): true => {
    updateCoordinates(change, updates);
    return true;
  },
);

export const coordinateHandlers = [
  readFromTables(coordinateListNodes, allCoordinates),
  readFromTables(coordinateNode, (tables, { node }) => {
    const result = allCoordinates(tables);
    const name = node.toLowerCase();
    return { ...result, value: result.value.filter((each) => each.Node.toLowerCase() === name) };
  }),
  writeByCommand(coordinateUpdate, [updated], (args) => {
    checkCoordinate(args.coordinate);
    return updated({ updates: [args] });
  }),
];

/** @throws ConsulError if the coordinate has the wrong dimensions or is not finite */
function checkCoordinate(coordinate: Coordinate): void {
  const { Vec, Adjustment, Height } = coordinate;
  const isValid = [...Vec, coordinate.Error, Adjustment, Height].every(Number.isFinite);
  if (!isValid) throw refused('invalid coordinate');
  if (Vec.length !== DIMENSIONS) throw refused('incompatible coordinate');
}
