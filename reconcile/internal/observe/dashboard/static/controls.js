// Adds the theme toggle, the search shortcut, copy buttons and form feedback. Pages work without them.

const themeToggle = document.getElementById("theme");
if (themeToggle) {
  themeToggle.hidden = false;
  themeToggle.addEventListener("click", toggleTheme);
}

// The choice is a cookie, so that the server renders the next page in the right theme from the start.
function toggleTheme() {
  const root = document.documentElement.dataset;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  root.theme = (root.theme || system) === "dark" ? "light" : "dark";
  const seconds = root.theme === system ? 0 : 365 * 24 * 3600; // choosing the system's theme follows the system again
  document.cookie = `mesh-theme=${root.theme}; Path=/; Max-Age=${seconds}; SameSite=Lax; Secure`;
}

document.addEventListener("keydown", (event) => {
  const typing = event.target instanceof Element && event.target.matches("input, select, textarea");
  if (event.key !== "/" || typing || event.ctrlKey || event.metaKey || event.altKey) return;
  const search = document.getElementById("search");
  if (search instanceof HTMLInputElement) {
    event.preventDefault();
    search.focus();
    search.select();
  }
});

for (const button of document.querySelectorAll("button")) {
  const source = document.getElementById(button.dataset.copy ?? "");
  if (!source || !navigator.clipboard) continue;
  button.hidden = false;
  button.addEventListener("click", async () => {
    await navigator.clipboard.writeText(source.textContent ?? "");
    button.textContent = "Copied";
  });
}

document.addEventListener("submit", (event) => {
  const { target: form, submitter: button } = event;
  if (!(form instanceof HTMLFormElement) || form.method !== "post" || !button) return;
  if ("download" in form.dataset) {
    // A second click would discard the response with the new token. The page stays, so the button must recover.
    if (button.hasAttribute("aria-busy")) return event.preventDefault();
    setTimeout(() => button.removeAttribute("aria-busy"), 5000);
  }
  button.setAttribute("aria-busy", "true");
});
