// The colour theme, which follows the operating system unless the user has chosen the other one.

const THEME_KEY = "theme";
const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (systemIsDark.matches ? "dark" : "light");

export const currentTheme = () => localStorage.getItem(THEME_KEY) ?? systemTheme();

/** Dispatches "themechange", because a canvas does not follow the style sheet. */
function applyTheme() {
  document.documentElement.dataset.theme = currentTheme();
  dispatchEvent(new Event("themechange"));
}

export function toggleTheme() {
  const theme = currentTheme() === "dark" ? "light" : "dark";
  if (theme === systemTheme()) localStorage.removeItem(THEME_KEY);
  else localStorage.setItem(THEME_KEY, theme);
  applyTheme();
}

systemIsDark.addEventListener("change", applyTheme);
applyTheme();
