/** The light or dark theme. It follows the system setting unless the user overrides it. */

import { readStorage, writeStorage } from '../storage.ts';

const KEY = 'proconsul.theme';
const THEMES = ['light', 'dark'] as const;

/** Applies the stored preference. */
export function applyTheme(): void {
  const chosen = THEMES.find((theme) => theme === readStorage('localStorage', KEY));
  if (chosen === undefined) delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = chosen;
}

/** Toggles the theme. Choosing the system's theme clears the override. */
export function switchTheme(): void {
  const isSystemDark = matchMedia('(prefers-color-scheme: dark)').matches;
  const current = document.documentElement.dataset.theme ?? (isSystemDark ? 'dark' : 'light');
  const next = current === 'dark' ? 'light' : 'dark';
  writeStorage('localStorage', KEY, (next === 'dark') === isSystemDark ? '' : next);
  applyTheme();
}
