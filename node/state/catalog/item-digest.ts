/** Names an agent's services and checks in the records of its absence. */

import { hash } from 'node:crypto';
import type { RegisterRequest } from '../../../shared/model/catalog.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import { nameKey } from '../collections/byte-text.ts';

/** Bounds a record's size, and ignores case like the catalog. @param item see `itemKey` */
export function itemDigest(item: string): string {
  return hash('sha256', nameKey(item), 'base64url');
}

export function itemsIn({ Checks, Service }: RegisterRequest): string[] {
  return [
    ...(Service ? [itemKey('service', Service.ID)] : []),
    ...(Checks ?? []).map(({ CheckID }) => itemKey('check', CheckID)),
  ];
}
