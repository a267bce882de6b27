import { describe, expect, it } from 'vitest';
import { byteText, keysFrom } from './collections/byte-text.ts';
import { OrderedMap } from './collections/ordered-map.ts';
import { topic } from './topics.ts';
import { type ChangeKind, WatchRegistry } from './watch-registry.ts';

function watching(registry: WatchRegistry, topics: readonly string[]) {
  const news: ChangeKind[] = [];
  return { news, stop: registry.watch(topics, (told) => news.push(told)) };
}

describe('WatchRegistry', () => {
  it('notifies synchronously on every touch', () => {
    const registry = new WatchRegistry();
    const both = watching(registry, ['a', 'b']);
    const other = watching(registry, ['c']);
    registry.touch('a');
    expect(both.news).toEqual(['changed']);
    registry.touch('b');
    expect([both.news, other.news]).toEqual([['changed', 'changed'], []]);
  });

  it('does not notify a removed watcher, even during notification', () => {
    const registry = new WatchRegistry();
    const stop = registry.watch(['a'], () => {
      stop();
      left.stop();
    });
    const left = watching(registry, ['a', 'b']);
    const stays = watching(registry, ['a']);
    registry.touch('a');
    registry.touch('b');
    expect([left.news, stays.news]).toEqual([[], ['changed']]);
  });

  it.each([
    ['a/b', ['a/b', 'tree:', 'tree:a', 'tree:a/', 'tree:a/b']],
    ['a', ['tree:', 'tree:a']],
    ['b/a/b', ['tree:']],
    ['é/1', ['tree:', 'tree:é']],
    ['e/1', ['tree:']],
  ])('a change of key %j wakes its watchers and those of its prefixes: %j', (key, expected) => {
    const registry = new WatchRegistry();
    const watchers = ['a/b', 'tree:', 'tree:a', 'tree:a/', 'tree:a/b', 'tree:a/b/', 'tree:é', 'tree:x'].map(
      (name) => ({
        name,
        seen: watching(registry, [
          name.startsWith('tree:') ? topic.kvTree(name.slice(5)) : topic.kvKey(name),
        ]),
      }),
    );
    registry.touchKey(byteText(key));
    expect(watchers.filter(({ seen }) => seen.news.length > 0).map(({ name }) => name)).toEqual(expected);
  });

  it('still matches the remaining prefixes after others are unwatched', () => {
    const registry = new WatchRegistry();
    const first = watching(registry, [topic.kvTree('a')]);
    const second = watching(registry, [topic.kvTree('b')]);
    const longer = watching(registry, [topic.kvTree('b/c')]);
    first.stop();
    longer.stop();
    registry.touchKey('b/c/d');
    expect([first.news, second.news, longer.news]).toEqual([[], ['changed'], []]);
  });

  it('notifies only prefix watchers of a reaped tombstone', () => {
    const registry = new WatchRegistry();
    const key = watching(registry, [topic.kvKey('a/b')]);
    const tree = watching(registry, [topic.kvTree('a/')]);
    registry.forgetKey('a/b');
    expect([key.news, tree.news]).toEqual([[], ['forgotten']]);
  });

  it.each([1, 5000])('notifies the affected watchers of a range of %i keys', (count) => {
    const registry = new WatchRegistry();
    const keys = new OrderedMap<number>();
    for (const key of ['a', 'a/b/0', 'a/c', 'b']) keys.set(key, 0);
    for (let i = 1; i < count; i++) keys.set(`a/b/${i}`, i);
    const watched = ['', 'a', 'a/b', 'a/b/', 'a/b/0', 'a/b/none', 'a/c', 'b'];
    const ofKey = watched.map((key) => watching(registry, [topic.kvKey(key)]));
    const ofTree = watched.map((prefix) => watching(registry, [topic.kvTree(prefix)]));
    registry.trackTouches();
    const touches = registry.touches;
    const told = () => [ofKey, ofTree].map((all) => watched.filter((_, i) => all[i]?.news.length));
    registry.touchRange(keysFrom('a/b/'), keys, count, 'forgotten');
    expect(told()).toEqual([[], ['', 'a', 'a/b', 'a/b/', 'a/b/0']]);
    registry.touchRange(keysFrom('a/b/'), keys, count, 'changed');
    expect(told()).toEqual([['a/b/0'], ['', 'a', 'a/b', 'a/b/', 'a/b/0']]);
    expect(registry.touchedSince(touches, [topic.kvKey('a/b/0')])).toBe(true);
  });

  it('tracks touches while enabled, and otherwise assumes that topics were touched', () => {
    const registry = new WatchRegistry();
    const since = (touches: number) =>
      [['a'], [topic.kvKey('k/1')], [topic.kvTree('k')], [topic.kvTree('l')]].map((topics) =>
        registry.touchedSince(touches, topics),
      );
    const before = registry.touches;
    registry.touch('b');
    const forget = registry.trackTouches();
    const during = registry.touches;
    expect(since(during)).toEqual([false, false, false, false]);
    registry.touchKey('k/1');
    expect(since(during)).toEqual([false, true, true, false]);
    expect(since(before)).toEqual([true, true, true, true]);
    forget();
    registry.touch('b');
    expect(since(during)).toEqual([true, true, true, true]);
  });

  it('notifies all watchers when the state is replaced', () => {
    const registry = new WatchRegistry();
    const all = [['a'], [topic.kvKey('k')], [topic.kvTree('p')]].map((topics) => watching(registry, topics));
    registry.touchAll('replaced');
    expect(all.map(({ news }) => news)).toEqual([['replaced'], ['replaced'], ['replaced']]);
  });
});
