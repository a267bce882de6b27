import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { ApiError } from '../api.ts';
import { responseOf, type ShownPage, showPage } from '../testing/show-page.tsx';
import { KeyValue } from './kv.tsx';

describe('keys', () => {
  const entry = (Value: string, ModifyIndex: number) => [
    { Key: 'a/b', Value, Flags: 42, ModifyIndex, CreateIndex: 5, LockIndex: 0 },
  ];
  const opened = async () => {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', entry('b25l', 7));
    return page;
  };
  const UNDO = { Enabled: true, WindowMs: 86_400_000, Excluded: [] };
  /** Opens a deletion's dialog, and responds to the reads that its text depends on. */
  const askToDelete = async (page: ShownPage, name: string, undo = UNDO, locks = []) => {
    await page.press(name.endsWith('/') ? 'Delete folder' : 'Delete key');
    expect(page.find('dialog .danger').disabled).toBe(true);
    await page.respond('/v1/undo/status', undo);
    await page.respond(`/v1/kv-versions/${name}`, { Enabled: false, Versions: [] });
    if (name.endsWith('/')) await page.respond('/v1/internal/ui/locks', locks);
  };
  test.each([
    [UNDO, 'This can be undone for up to 1 d.'],
    [{ ...UNDO, Excluded: ['a/tmp/'] }, 'undone for up to 1 d, except under a/tmp/.'],
    [{ ...UNDO, Excluded: ['a'] }, 'This cannot be undone'],
    [{ ...UNDO, Enabled: false }, 'Undo is off, so restoring needs a backup'],
  ])('folder: the deletion says whether it can be undone (%#)', async (undo, expected) => {
    const page = await showPage(<KeyValue parts={['a', '']} />);
    await askToDelete(page, 'a/', undo);
    expect(page.text()).toContain(expected);
  });

  test('folder: lists subfolders first and does not link keys that a URL cannot represent', async () => {
    const page = await showPage(<KeyValue parts={['a', '']} />, 'filter=/');
    await page.respond('/v1/kv/a/', ['a/k', 'a/f/', 'a//']);
    expect(page.links()).toEqual(
      ['', 'a/?export', 'a/?import', 'a/create', 'a/f/'].map((path) => `/ui/dc1/kv/${path}`),
    );
    expect(page.find('li span').title).toContain('two slashes');
    await page.type('input', 'k');
    expect(page.links()).toContain('/ui/dc1/kv/a/k/edit?filter=k');
  });

  test('folder: virtualizes long lists and marks the open key', async () => {
    const page = await showPage(<KeyValue parts={['a', '7', 'edit']} />);
    await page.respond(
      '/v1/kv/a/',
      Array.from({ length: 10_000 }, (_, i) => `a/${i}`),
    );
    expect(page.text()).toContain('10,000 entries');
    expect(page.find('[aria-current=page]').textContent).toBe('7');
    expect(page.links().length).toBeLessThan(200);
  });

  test('folder: deletion requires confirmation', async () => {
    const page = await showPage(<KeyValue parts={['a', '']} />);
    await askToDelete(page, 'a/');
    expect(page.calls).toEqual([]);
    await page.confirm();
    expect(page.calls.at(-1)).toMatchObject({
      method: 'DELETE',
      path: '/v1/kv/a/',
      query: { recurse: true },
    });
  });

  test('never names the author of the previous value', async () => {
    const page = await opened();
    const change = (Index: number, By: string) => [{ Index, By, Time: '2020-01-01T00:00:00Z' }];
    await page.respond('/v1/history', change(7, 'Ada'));
    expect(page.text()).toContain('by Ada');
    await page.respond('/v1/kv/a/b', entry('dHdv', 9));
    expect(page.text()).not.toContain('by Ada');
    expect(page.journal).toContain('refresh /v1/history');
    await page.respond('/v1/history', change(9, 'Bob'));
    expect(page.text()).toContain('by Bob');
  });

  test("saves with check-and-set on the draft's base index", async () => {
    const page = await opened();
    expect(page.button('Save').disabled).toBe(true);
    await page.type('#value', 'two');
    await page.submit();
    expect(page.calls[0]).toMatchObject({ method: 'PUT', query: { cas: 7, flags: '42' } });
    expect(new TextDecoder().decode(page.calls[0]?.body)).toBe('two');
    expect(page.journal).toEqual(['Saved a/b', 'refresh /v1/kv/a/b']);
    await page.respond('/v1/kv/a/b', entry('dHdv', 8));
    expect(page.button('Save').disabled).toBe(true);
  });

  describe('concurrent changes', () => {
    const openConflict = async (mine: string, theirs: string) => {
      const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
      await page.respond('/v1/kv/a/b', entry(btoa('one\ntwo\nthree\nfour\n'), 7));
      await page.type('#value', mine);
      await page.respond('/v1/kv/a/b', entry(btoa(theirs), 9));
      expect(page.text()).toContain('the key was changed while you were editing');
      return page;
    };
    const value = (page: ShownPage) => (page.find('textarea') as HTMLTextAreaElement).value;

    test('shows both sides and overwrites only that version', async () => {
      const page = await openConflict('mine', 'theirs');
      expect(page.text()).toMatch(/Their changes .*1 \+ new theirs.* Your changes .*1 \+ new mine/);
      page.nextResponse = responseOf(false);
      await page.press('Overwrite with mine');
      expect(page.calls[0]).toMatchObject({ query: { cas: 9 } });
      await page.respond('/v1/kv/a/b', entry(btoa('theirs again'), 10));
      expect(page.text()).toContain('new theirs again');
      expect(value(page)).toBe('mine');
    });

    const JSON_VALUE = '{"rps":100,"burst":5,"owner":"team-a","zone":"eu"}';
    const LONGER = JSON_VALUE.replace('}', ',"feature_new_checkout":true}');
    test.each([
      ['becomes long JSON', JSON_VALUE, LONGER, /Their changes .*feature_new_checkout.* Your changes/],
      [
        'gets a final newline',
        LONGER,
        `${LONGER.replace('eu', 'us')}\n`,
        /Their changes .*us.* Your changes/,
      ],
      [
        'gets other line endings',
        '100\nb\n',
        '100\r\nc\r\n',
        /Their changes .*new c .*LF → CRLF Your changes/,
      ],
    ])('shows their change if the value %s', async (_, base, theirs, expected) => {
      const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
      await page.respond('/v1/kv/a/b', entry(btoa(base), 7));
      await page.type('#value', value(page).replace('100', '200'));
      await page.respond('/v1/kv/a/b', entry(btoa(theirs), 9));
      expect(page.text()).toMatch(expected);
    });

    test('the stored value can replace the draft', async () => {
      const page = await openConflict('mine', 'theirs');
      await page.press('Take theirs');
      expect(value(page)).toBe('theirs');
      expect(page.button('Save').disabled).toBe(true);
    });

    test('merges non-overlapping changes and saves them after review', async () => {
      const page = await openConflict('ONE\ntwo\nthree\nfour\n', 'one\ntwo\nthree\nFOUR\n');
      await page.press('Merge changes');
      expect(value(page)).toBe('ONE\ntwo\nthree\nFOUR\n');
      expect(page.calls).toEqual([]);
      await page.submit();
      expect(page.calls[0]).toMatchObject({ query: { cas: 9 } });
    });

    test('a deleted key can be recreated', async () => {
      const page = await opened();
      await page.type('#value', 'mine');
      await page.respond('/v1/kv/a/b', undefined);
      expect(page.text()).toContain('the key was deleted while you were editing');
      await page.press('Overwrite with mine');
      expect(page.calls[0]).toMatchObject({ query: { cas: 0 } });
    });
  });

  const sent = (page: ShownPage) => new TextDecoder().decode(page.calls.at(-1)?.body);

  test('line endings can be chosen, for a new key and a stored one', async () => {
    const page = await showPage(<KeyValue parts={['a', 'create']} />);
    await page.type('#name', 'b');
    await page.type('#value', 'x\ny');
    await page.change('#form', 'crlf');
    await page.submit();
    expect.soft(sent(page)).toBe('x\r\ny');
    await page.show(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', entry(btoa('p\r\nq'), 7));
    await page.change('#form', 'text');
    expect.soft(page.text()).toContain('Line endings CRLF → LF');
    await page.submit();
    expect(sent(page)).toBe('p\nq');
  });

  const MINIFIED = JSON.stringify({ a: 'x'.repeat(70) });
  async function pasting(stored: string, pasted: string, from = 0) {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', entry(btoa(stored), 7));
    const field = page.find('#value');
    field.setSelectionRange(from, field.value.length);
    const event = new field.ownerDocument.defaultView.Event('paste', { bubbles: true, cancelable: true });
    const isDefault = field.dispatchEvent(Object.assign(event, { clipboardData: { getData: () => pasted } }));
    if (isDefault) await page.type('#value', field.value.slice(0, from) + pasted.replace(/\r\n?/g, '\n'));
    else await page.respond('/v1/kv/a/b', entry(btoa(stored), 7));
    return page;
  }

  test.each(
    [MINIFIED, 'a\nb', 'a\r\nb'].flatMap((stored) =>
      ['{\r\n  "x": 1\r\n}\r\n', '{\n  "x": 1\n}', 'x\ry', 'x\r\ny\n', 'plain'].map((pasted) => [
        pasted,
        stored,
      ]),
    ),
  )('%j is stored as pasted over %j', async (pasted, stored) => {
    const page = await pasting(stored, pasted);
    await page.submit();
    expect(sent(page)).toBe(pasted);
  });

  test.each([
    ['a\r\nb', 'x\ny', 'Text with CRLF'],
    ['a\nb', 'x\ry', 'Text'],
    [MINIFIED, ' "b": 1 }', 'Minified JSON'],
  ])('text that is pasted into %j is said to take its format', async (stored, pasted, format) => {
    expect((await pasting(stored, pasted, 1)).text()).toContain(`takes the format of the rest, “${format}”`);
  });

  test("a folder's recent changes follow its listing", async () => {
    const page = await showPage(<KeyValue parts={['a', '']} />);
    for (const index of [5, 6]) await page.respond('/v1/kv/a/', ['a/b'], { index });
    expect(page.journal).toContain('refresh /v1/history');
  });

  test('minified JSON that has become invalid can be switched to text', async () => {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', entry(btoa(JSON.stringify({ a: 'x'.repeat(70) })), 7));
    await page.type('#value', '{ a');
    await page.change('#form', 'text');
    await page.submit();
    expect(sent(page)).toBe('{ a');
  });

  test('an edit of the value or the flags of any key leaves the other as it is', () =>
    fc.assert(
      fc.asyncProperty(
        fc.oneof(
          fc.uint8Array(),
          ...[
            fc.json(),
            fc.string({ unit: fc.constantFrom('a', 'é', '\ufeff', '\n', '\r\n', '\r') }),
            fc.constant(JSON.stringify({ a: ' '.repeat(70) })),
          ].map((text) => text.map((each) => Buffer.from(each))),
        ),
        fc.bigInt(0n, 2n ** 64n - 2n),
        async (bytes, flags) => {
          const text = JSON.stringify(entry(Buffer.from(bytes).toString('base64'), 7)).replace(
            ':42,',
            `:${flags},`,
          );
          const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
          await page.respond('/v1/kv/a/b', [], { text });
          await page.type('#flags', `${flags + 1n}`);
          await page.submit();
          expect([...page.calls[0].body]).toEqual([...bytes]);
          await page.type('#flags', `${flags}`);
          await page.type('#value', '12345678');
          await page.submit();
          expect(page.calls[1].query).toEqual({ dc: 'dc1', cas: 7, flags: `${flags}` });
        },
      ),
      { seed: 133, numRuns: 30 },
    ));

  test.each([
    ['with flags 042', '042', responseOf(true)],
    ['whose response is lost', '42', new ApiError(0, 'reset')],
  ])('a save %s is recognized in the next read', async (_, flags, response) => {
    const page = await opened();
    await page.type('#value', 'two');
    await page.type('#flags', flags);
    page.nextResponse = response;
    await page.submit();
    await page.respond('/v1/kv/a/b', entry('dHdv', 8));
    expect(page.text()).not.toMatch(/not saved|No response/i);
    expect(page.visit.hasUnsavedWork).toBe(false);
  });

  test('deleting a folder names its locks, and discards its drafts', async () => {
    const page = await opened();
    await page.type('#value', 'two');
    await page.show(<KeyValue parts={['a', '']} />);
    await askToDelete(page, 'a/', UNDO, [
      { Key: 'a/l', Session: 's' },
      { Key: 'b', Session: 's' },
    ]);
    expect(page.text()).toMatch(/with your unsaved changes.* 1 lock here, such as a\/l/);
    await page.confirm();
    await expect.poll(() => page.visit.hasUnsavedWork).toBe(false);
  });

  test('deleting a key names its lock, and is withdrawn if the key changes', async () => {
    const page = await opened();
    await askToDelete(page, 'a/b');
    await page.respond('/v1/kv/a/b', [{ ...entry('b25l', 8)[0], Session: 's' }]);
    expect(page.text()).toMatch(/A session holds its lock.* review it first/);
    await page.confirm();
    expect(page.calls).toEqual([]);
  });

  test('a restore is refused if the key has changed before the page has noticed', async () => {
    const page = await opened();
    await page.respond('/v1/kv-versions/a/b', {
      Enabled: true,
      Versions: [{ Version: 3, Flags: 0, Value: '' }],
    });
    page.nextResponse = responseOf(false);
    await page.press('Restore');
    await page.confirm();
    expect(page.calls.at(-1)).toMatchObject({ path: '/v1/kv-rollback/a/b', query: { version: 3, cas: 7 } });
    expect(page.text()).toContain('modified concurrently');
  });

  test('a restore names the lock that it would write under', async () => {
    const page = await opened();
    await page.respond('/v1/kv/a/b', [{ ...entry('b25l', 8)[0], Session: 's' }]);
    await page.respond('/v1/kv-versions/a/b', { Enabled: true, Versions: [{ Version: 3, Flags: 0 }] });
    await page.press('Restore');
    expect(page.find('dialog').textContent).toContain('A session holds its lock');
  });

  test('a deleted key has no line endings that a restore would change', async () => {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', undefined);
    const Versions = [{ Version: 3, Flags: 0, Value: btoa('a\r\nb') }];
    await page.respond('/v1/kv-versions/a/b', { Enabled: true, Versions });
    expect(page.text()).not.toContain('Line endings');
  });

  test('a long previous version can be read in full', async () => {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    const text = Array.from({ length: 450 }, (_, n) => `line: ${n}`).join('\n');
    await page.respond('/v1/kv/a/b', undefined);
    await page.respond('/v1/kv-versions/a/b', {
      Enabled: true,
      Versions: [{ Version: 3, Flags: 0, Value: btoa(text) }],
    });
    await page.press('New text in full');
    expect(page.find('textarea').value).toBe(text);
  });

  test('warns when an edit makes a JSON value invalid', async () => {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', entry(btoa('{"a": 1}'), 7));
    await page.type('#value', '{"a": 1');
    expect(page.text()).toContain('Invalid JSON');
  });

  test("shows the server's error when a write is rejected", async () => {
    const page = await opened();
    await page.type('#value', 'two');
    page.nextResponse = new ApiError(403, 'Permission denied: token lacks key:write');
    await page.submit();
    expect(page.text()).toContain('token lacks key:write');
    expect(page.journal).toEqual(['refresh /v1/kv/a/b']);
  });

  test('deletion requires confirmation and uses check-and-set', async () => {
    const page = await opened();
    await askToDelete(page, 'a/b');
    expect(page.calls).toEqual([]);
    await page.confirm();
    expect(page.calls.at(-1)).toMatchObject({ method: 'DELETE', query: { cas: 7 } });
  });

  test('binary values are edited as base64 and shown as a hex dump', async () => {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', entry('/wAB', 7));
    expect((page.find('textarea') as HTMLTextAreaElement).value).toBe('/wAB');
    expect(page.text()).toContain('ff 00 01');
    expect(page.find('#form').textContent).toBe('Base64');
  });

  test('a missing key shows the command that creates it', async () => {
    const page = await showPage(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.respond('/v1/kv/a/b', undefined);
    expect(page.text()).toContain("curl -X PUT --data 'hello' http://h:1/v1/kv/a/b");
  });

  test('a new key survives navigation, until it is created', async () => {
    const form = <KeyValue parts={['a', 'create']} />;
    const page = await showPage(form);
    await page.type('#name', 'x');
    await page.type('#value', 'typed');
    await page.show(<KeyValue parts={['a', 'b', 'edit']} />);
    await page.show(form);
    expect(['#name', '#value'].map((id) => page.find(id).value)).toEqual(['x', 'typed']);
    await page.submit();
    expect(page.visit.hasUnsavedWork).toBe(false);
  });

  test.each([
    ['one', 'Created a/b'],
    ['other', 'The key already exists'],
  ])('after a lost response, creating the value %s again says: %s', async (text, expected) => {
    const page = await showPage(<KeyValue parts={['a', 'create']} />);
    await page.type('#name', 'b');
    await page.type('#value', text);
    await page.type('#flags', '42');
    page.nextResponse = new ApiError(0, 'reset');
    await page.submit();
    Object.defineProperty(page, 'nextResponse', {
      get: () => responseOf(page.calls.at(-1).method === 'PUT' ? false : entry('b25l', 7)),
    });
    await page.submit();
    await expect.poll(() => page.text() + page.journal).toContain(expected);
  });

  test('a new key accepts no input that its waiting save would discard', async () => {
    const page = await showPage(<KeyValue parts={['a', 'create']} />);
    await page.type('#name', 'x');
    page.nextResponse = new Promise(() => {});
    await page.submit();
    expect(['#name', '#value', '#flags'].filter((id) => !page.find(id).readOnly)).toEqual([]);
  });

  test('creating a key never overwrites an existing one', async () => {
    const page = await showPage(<KeyValue parts={['a', 'create']} />);
    await page.type('#name', '../x');
    expect(page.text()).toContain('a URL cannot carry it');
    await page.submit();
    expect(page.calls).toEqual([]);
    await page.type('#name', 'x');
    page.nextResponse = responseOf(false);
    await page.submit();
    expect(page.calls[0]).toMatchObject({ path: '/v1/kv/a/x', query: { cas: 0, flags: '0' } });
    expect(page.text()).toContain('The key already exists');
    await page.type('#name', 'y');
    expect(page.text()).not.toContain('The key already exists');
    await page.type('#name', 'x');
    page.nextResponse = responseOf(true);
    await page.submit();
    expect(page.journal).toEqual(['Created a/x', 'go /ui/dc1/kv/a/x/edit']);
  });
});
