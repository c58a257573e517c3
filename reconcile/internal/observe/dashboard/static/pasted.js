// Retains pasted files while the operator goes back and forth between a form and its plan. They may have secrets, so the server never
// returns them. They are stored only for this tab, until it shows any other page.

const storageKey = "mesh-pasted";
const pastedFields = [...document.querySelectorAll("textarea")].filter((field) => "pasted" in field.dataset);

/** @returns {Record<string, string>} the texts of this action by field name */
function readPasted() {
  const stored = JSON.parse(sessionStorage.getItem(storageKey) ?? "{}");
  return stored.path === location.pathname ? stored.texts : {};
}

function savePasted() {
  const texts = { ...readPasted(), ...Object.fromEntries(pastedFields.map((field) => [field.name, field.value])) };
  sessionStorage.setItem(storageKey, JSON.stringify({ path: location.pathname, texts }));
}

function restorePasted() {
  const texts = readPasted();
  for (const field of pastedFields) {
    if (!("cleared" in field.dataset) || !texts[field.name]) continue;
    field.value = texts[field.name];
    delete field.dataset.cleared;
  }
  if (!document.querySelector("[data-cleared]")) document.getElementById("cleared")?.remove();
}

if (document.querySelector("[data-cleared], #edit-form")) restorePasted();
else sessionStorage.removeItem(storageKey);
pastedFields[0]?.form?.addEventListener("submit", savePasted);
