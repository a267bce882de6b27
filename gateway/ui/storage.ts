/** Web Storage access that keeps working, without persistence, if the browser blocks storage. */

type Store = 'localStorage' | 'sessionStorage';

/** Returns '' for a missing key. */
export function readStorage(store: Store, key: string): string {
  try {
    return window[store].getItem(key) ?? '';
  } catch {
    // Treat blocked storage as empty.
    return '';
  }
}

/** An empty value removes the key. */
export function writeStorage(store: Store, key: string, value: string): void {
  try {
    if (value === '') window[store].removeItem(key);
    else window[store].setItem(key, value);
  } catch {
    // Storage is blocked or full, so the value is not persisted.
  }
}
