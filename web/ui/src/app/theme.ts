// The color theme, which follows the system unless the user chooses one.

import { load, save } from "../lib/storage";

export type Theme = "system" | "light" | "dark";

export function savedTheme(): Theme {
  return load<Theme>("localStorage", "theme") ?? "system";
}

export function applyTheme(theme: Theme) {
  document.documentElement.dataset.theme = theme;
  save("localStorage", "theme", theme);
}
