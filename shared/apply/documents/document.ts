/** Finds the services, keys and `file_sd` targets in parsed YAML, JSON or HCL documents. */

import { quoted } from '../../instances/passwords.ts';
import { LimitError, MAX_ENTRIES, NETBOX_REMEDY, TOO_MANY } from '../input.ts';
import { type DocumentFile, type Entry, problemAt } from './entry.ts';
import { isTargetGroup, targetEntries } from './file-sd.ts';
import { exportedKeyEntry, keyEntries } from './keys.ts';
import { fieldOf, isCollection, type Node } from './node.ts';
import { serviceEntry } from './service.ts';

const CATALOG_REGISTRATION =
  'this is a catalog registration, which apply does not manage; send it to PUT /v1/catalog/register, or rewrite it as a service with its own "name", "address" and "port"';

/**
 * A document has `services`, `service` and `keys` sections, or is a registration body, or is a list of registration
 * bodies, `file_sd` groups or `kv export` entries.
 *
 * @throws LimitError
 */
export function entriesOf(documents: readonly Node[], file: DocumentFile): Entry[] {
  const entries: Entry[] = [];
  for (const document of documents)
    for (const entry of documentEntries(document, file))
      if (entries.push(entry) > MAX_ENTRIES) throw new LimitError(TOO_MANY);
  return entries;
}

function* documentEntries(document: Node, file: DocumentFile): Generator<Entry> {
  if (document.kind === 'null') return;
  if (document.kind === 'list')
    for (const [at, item] of document.items.entries()) yield* listEntries(item, `entry ${at + 1}`, file);
  else if (document.kind !== 'map')
    yield problemAt(
      file,
      document,
      '',
      'expected "services" or "keys" sections, or a list; name a table .csv',
    );
  else if (fieldOf(document, 'name') || fieldOf(document, 'id') || isCatalogRegistration(document))
    yield registrationEntry(document, '', file);
  else for (const section of document.items) yield* sectionEntries(section, file);
}

function listEntries(item: Node, label: string, file: DocumentFile): Iterable<Entry> {
  if (item.kind !== 'map')
    return [problemAt(file, item, label, 'expected a service or a group; list addresses under "- targets:"')];
  if (isTargetGroup(item)) return targetEntries(item, label, file);
  return [fieldOf(item, 'key') ? exportedKeyEntry(item, label, file) : registrationEntry(item, label, file)];
}

function* sectionEntries(section: Node, file: DocumentFile): Generator<Entry> {
  const name = section.name.toLowerCase();
  // As in Docker Compose, `x-` sections only hold anchors.
  if (name.startsWith('x-')) return;
  if (name === 'keys') yield* keyEntries(section, file);
  else if (name !== 'services' && name !== 'service')
    yield problemAt(file, section, '', `unknown section ${quoted(section.name)}; ${sectionRemedy(name)}`);
  else if (section.kind !== 'null')
    for (const [at, item] of (section.kind === 'list' ? section.items : [section]).entries())
      yield registrationEntry(item, `service ${at + 1}`, file);
}

function registrationEntry(node: Node, label: string, file: DocumentFile): Entry {
  return isCatalogRegistration(node)
    ? problemAt(file, node, label, CATALOG_REGISTRATION)
    : serviceEntry(node, label, file);
}

/** A service definition has `Name`, and an entry of a catalog listing has `ServiceName`. */
function isCatalogRegistration(body: Node): boolean {
  const node = fieldOf(body, 'node');
  if (node === undefined || isCollection(node)) return false;
  const has = (name: string): boolean => fieldOf(body, name) !== undefined;
  return ['address', 'service', 'check', 'checks'].some(has) && !['name', 'servicename'].some(has);
}

function sectionRemedy(name: string): string {
  if (/^checks?$/.test(name)) return 'move each check into the "checks" of its service';
  if (/^(count|next|previous|results)$/.test(name)) return `this is a page of a REST API; ${NETBOX_REMEDY}`;
  if (/^(targets|labels)$/.test(name))
    return 'a file_sd file is a list of groups, so start it with "- " or "["';
  return 'use "services" or "keys", or start the name with "x-" to have it ignored';
}
