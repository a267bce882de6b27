/** Searches the history for words. The servers apply it, and the web UI repeats it for those of an earlier release. */

import { formatIp, parseIp } from '../formats/ip.ts';
import { filterWords, matchesWord, type Searchable } from '../formats/word-filter.ts';
import type { HistoryEntry } from '../model/history.ts';
import { describeHistoryEntry, hostIn } from './history-description.ts';

/** Every word must match. An address matches in any spelling, and a key also matches the deletion of its folder. */
export function historyFilter(text: string): (entry: HistoryEntry) => boolean {
  const tests = filterWords(text).map((word) => {
    const valueFor = (field: string) => (word.field === field ? word.value : word.text);
    const [host, key] = [hostIn(valueFor('address')), valueFor('key')];
    const bytes = host.includes(':') ? parseIp(host) : undefined;
    const address = bytes === undefined ? host : formatIp(bytes);
    return ({ Action, Detail, Key = '', Kind }: HistoryEntry, fields: Searchable) =>
      matchesWord(word, fields) ||
      (address !== '' && fields.address?.includes(address)) ||
      // Only a recursive deletion has a detail.
      (Kind === 'key' && Action === 'deleted' && Boolean(Detail) && key.startsWith(Key));
  });
  return (entry) => {
    const fields = fieldsOf(entry);
    return tests.every((test) => test(entry, fields));
  };
}

function fieldsOf(entry: HistoryEntry): Searchable {
  const { By = '', Caller = '', Detail = '', Key = '', Node = '', Service = '' } = entry;
  const { Address = '', FormerAddress = '', FromAddress = '', ToAddress = '' } = entry;
  const { FormerService = '', From = '', ServiceID = '', Session = '', To = '' } = entry;
  return {
    service: [Service, ServiceID, FormerService],
    id: [ServiceID, entry.Kind === 'session' ? Session : ''],
    address: [Address, FormerAddress, FromAddress, ToAddress],
    node: [Node, entry.Kind === 'service' ? From : ''],
    key: [Key],
    action: [entry.Action, describeHistoryEntry(entry).change],
    by: [By, Caller, entry.Via ?? ''],
    detail: [Detail, To],
  };
}
