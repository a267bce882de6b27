/** Records events, and the most that one event-loop turn has had. */

export interface TurnCounter<T> {
  readonly items: readonly T[];
  readonly maxPerTurn: number;
  add(item: T): void;
}

export function turnCounter<T>(): TurnCounter<T> {
  let inTurn = 0;
  const counter = {
    items: [] as T[],
    maxPerTurn: 0,
    add(item: T): void {
      if (inTurn++ === 0)
        setImmediate(() => {
          inTurn = 0;
        });
      counter.items.push(item);
      counter.maxPerTurn = Math.max(counter.maxPerTurn, inTurn);
    },
  };
  return counter;
}
