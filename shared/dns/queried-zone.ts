/** Rewrites the names in an answer to the queried zone, in the question's letter case. */

import type { ResourceRecord } from './message.ts';
import { type Name, nameFromWire } from './name.ts';
import { TYPE_NS, TYPE_SOA } from './record-types.ts';
import type { Sections } from './sections.ts';

const MAX_NAME_BYTES = 255;

/**
 * Answers are rendered and cached for one zone. This moves their names to the queried zone.
 *
 * @param own the apex used in `sections`; must not be the root
 * @param queryName the apex in the question's letter case
 * @param isAboutZone true for SOA and NS questions, whose server names are lower case
 */
export function inQueriedZone(
  sections: Sections,
  own: Name,
  queryName: Name,
  isAboutZone: boolean,
): Sections {
  if (queryName.suffixes[0] === own.suffixes[0]) return sections;
  const plain = nameFromWire(Uint8Array.from(queryName.folded, (character) => character.charCodeAt(0)));
  const move = (record: ResourceRecord): ResourceRecord => {
    const zone = isAboutZone || record.type === TYPE_SOA ? plain : queryName;
    const owner = record.owner && inZone(record.owner, own, record.type === TYPE_NS ? queryName : zone);
    return { ...record, owner, rdata: movedData(record.rdata, (name) => inZone(name, own, zone)) };
  };
  return {
    ...sections,
    answers: sections.answers.map(move),
    authority: sections.authority.map(move),
    additional: sections.additional.map(move),
  };
}

/**
 * Replaces the suffix `from` with `to`. Returns the name unchanged if it is not below `from` or would become
 * too long.
 */
export function inZone(name: Name, from: Name, to: Name): Name {
  const start = name.starts[name.suffixes.length - from.suffixes.length];
  if (start === undefined || name.folded.slice(start) !== from.folded) return name;
  if (start + to.wire.length > MAX_NAME_BYTES) return name;
  const wire = new Uint8Array(start + to.wire.length);
  wire.set(name.wire.subarray(0, start));
  wire.set(to.wire, start);
  return nameFromWire(wire);
}

function movedData(rdata: ResourceRecord['rdata'], move: (name: Name) => Name): ResourceRecord['rdata'] {
  switch (rdata.kind) {
    case 'name':
      return { ...rdata, name: move(rdata.name) };
    case 'srv':
      return { ...rdata, target: move(rdata.target) };
    case 'soa':
      return { ...rdata, mname: move(rdata.mname), rname: move(rdata.rname) };
    case 'mx':
    case 'bytes':
      return rdata;
  }
}
