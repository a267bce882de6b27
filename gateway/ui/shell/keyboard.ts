/** Global keyboard shortcuts: `/` focuses the filter, and `j` and `k` move through the links of a list. */

/** Ctrl-K, or ⌘K. */
export function isPaletteKey({ key, ctrlKey, metaKey }: KeyboardEvent): boolean {
  return key.toLowerCase() === 'k' && ctrlKey !== metaKey;
}

export function onKey(event: KeyboardEvent): void {
  const isTyping =
    event.target instanceof Element && event.target.closest('input, textarea, select, dialog') !== null;
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const target = targetOf(event.key);
  if (target === null) return;
  event.preventDefault();
  target.focus();
  target.scrollIntoView({ block: 'nearest' });
}

function targetOf(key: string): HTMLElement | null {
  if (key === '/') return document.querySelector<HTMLElement>('[data-filter]');
  if (key !== 'j' && key !== 'k') return null;
  const rows = [...document.querySelectorAll('main tbody tr, main .row')];
  const focused = rows.findIndex((row) => row.contains(document.activeElement));
  // If no row has focus, start from the row whose details are open.
  const current = focused >= 0 ? focused : rows.findIndex((row) => row.querySelector('[aria-current]'));
  return rows[Math.max(0, key === 'j' ? current + 1 : current - 1)]?.querySelector('a') ?? null;
}
