// Draws the screen that the controller emulates, and sends it keys. terminal_socket.go defines the messages.
// Output reaches the document only as text nodes.

/**
 * @typedef {"bold" | "faint" | "italic" | "underline" | "wide" | "cursor"} Flag
 * @typedef {{text: string, color?: string, background?: string} & Partial<Record<Flag, boolean>>} Span
 * @typedef {{rows: number, columns: number, lines?: Record<string, Span[]>, history?: Span[][]}} Frame
 * @typedef {{state?: "waiting" | "connected" | "exited" | "failed", message?: string, frame?: Frame}} Update
 */

/** @type {Flag[]} */
const flags = ["bold", "faint", "italic", "underline", "wide", "cursor"];
const namedKeys = /^(Enter|Tab|Backspace|Escape|Arrow\w+|Home|End|Insert|Delete|Page(Up|Down)|F\d+)$/;
const isApple = /Mac|iPhone|iPad/.test(navigator.userAgent);

/**
 * @template {HTMLElement} T
 * @param {string} name
 * @param {new () => T} type
 */
function part(name, type) {
  const element = document.getElementById(`terminal-${name}`);
  if (!(element instanceof type)) throw new Error(`the page has no terminal-${name}`);
  return element;
}

const node = part("node", HTMLSelectElement);
const resource = part("resource", HTMLSelectElement);
const command = part("command", HTMLInputElement);
const connectButton = part("connect", HTMLButtonElement);
const keys = part("keys", HTMLElement);
const statusLine = part("status", HTMLElement);
const view = part("view", HTMLElement);
const scrollback = part("history", HTMLElement);
const rows = part("rows", HTMLElement);
const ruler = part("ruler", HTMLElement);
const input = part("input", HTMLTextAreaElement);
const controlButton = keys.querySelector("[aria-pressed]");

/** @type {WebSocket | undefined} */
let socket;
let controlIsDown = false;

function isConsole() {
  return resource.selectedOptions[0].hasAttribute("data-console");
}

function connect() {
  const opened = (socket = new WebSocket(location.origin.replace("http", "ws") + location.pathname));
  const target = { node: node.value, resource: resource.value, console: isConsole(), command: command.value };
  opened.onopen = () => send({ ...target, ...measure() });
  opened.onmessage = (event) => receive(JSON.parse(event.data));
  opened.onclose = () => disconnect("bad", "The connection to the controller was lost. A proxy in between must allow WebSockets.");
  scrollback.replaceChildren();
  rows.replaceChildren();
  showStatus("busy", "Connecting…");
  input.focus();
}

/**
 * @param {string} tone
 * @param {string} message
 */
function disconnect(tone, message) {
  if (!socket) return;
  socket.onclose = socket.onmessage = null;
  socket.close();
  socket = undefined;
  rows.querySelector(".cursor")?.classList.remove("cursor");
  showStatus(tone, message); // the focus stays, so that keys meant for the program press no button
}

/**
 * @param {string} tone
 * @param {string} message
 */
function showStatus(tone, message) {
  statusLine.className = tone;
  statusLine.textContent = message;
  updateControls();
}

function updateControls() {
  node.disabled = resource.disabled = command.disabled = Boolean(socket);
  command.hidden = isConsole();
  keys.hidden = !socket;
  connectButton.textContent = socket ? "Disconnect" : "Connect";
  connectButton.classList.toggle("primary", !socket);
}

/** @param {Update} update */
function receive({ state, message = "", frame }) {
  if (frame) draw(frame);
  if (state === "waiting") showStatus("warn", message);
  if (state === "connected") showStatus("ok", `Connected to ${resource.value} on ${node.value}.`);
  if (state === "exited") disconnect("idle", message);
  if (state === "failed") disconnect("bad", message);
  if (frame && isConsole()) {
    // A serial line cannot tell the guest its size.
    const hint = `Connected. Press Enter for a prompt. Before a full-screen program, run: stty rows ${frame.rows} cols ${frame.columns}`;
    if (statusLine.textContent !== hint) showStatus("ok", hint);
  }
}

/** @param {object} message */
function send(message) {
  if (socket?.readyState !== WebSocket.OPEN) return;
  const text = JSON.stringify(message);
  if (new Blob([text]).size > Number(view.dataset.maxMessage)) showStatus("warn", "Nothing was pasted: the text exceeds 1 MiB.");
  else socket.send(text);
}

function measure() {
  const { width, height } = ruler.getBoundingClientRect(); // of 100 cells
  return { rows: Math.floor(view.clientHeight / height), columns: Math.floor((100 * view.clientWidth) / width) };
}

/** @param {Frame} frame */
function draw(frame) {
  const following = view.scrollHeight - view.scrollTop - view.clientHeight < 8;
  scrollback.append(...(frame.history ?? []).map(drawLine));
  while (scrollback.childElementCount > Number(view.dataset.maxHistory)) scrollback.firstElementChild?.remove();
  while (rows.childElementCount > frame.rows) rows.lastElementChild?.remove();
  while (rows.childElementCount < frame.rows) rows.append(drawLine([]));
  for (const [y, line] of Object.entries(frame.lines ?? {})) rows.children[Number(y)].replaceWith(drawLine(line));
  const cursor = rows.querySelector(".cursor");
  if (cursor instanceof HTMLElement) Object.assign(input.style, { left: `${cursor.offsetLeft}px`, top: `${cursor.offsetTop}px` });
  if (following) view.scrollTop = view.scrollHeight;
}

/**
 * Sets colours through the style object, which the content security policy allows, unlike a style attribute.
 * @param {Span[]} spans
 */
function drawLine(spans) {
  const line = document.createElement("div");
  for (const span of spans) {
    const element = line.appendChild(document.createElement("span"));
    element.textContent = span.text;
    element.classList.add(...flags.filter((flag) => span[flag]));
    element.style.color = span.color ?? "";
    element.style.backgroundColor = span.background ?? "";
  }
  return line;
}

/** @param {object} event */
function sendInput(event) {
  send(event);
  controlButton?.setAttribute("aria-pressed", "false");
  view.scrollTop = view.scrollHeight;
}

function controlIsLatched() {
  return controlButton?.getAttribute("aria-pressed") === "true";
}

/**
 * Reports whether a key is left to the browser: as a shortcut, or as text that arrives in an input event.
 * @param {KeyboardEvent} event
 */
function belongsToBrowser(event) {
  const { key, ctrlKey, altKey, shiftKey } = event;
  if (event.isComposing || event.metaKey || (key === "Tab" && !socket)) return true;
  if (namedKeys.test(key)) return shiftKey && (key === "Tab" || key === "Insert");
  const typesCharacter = ctrlKey === altKey || (altKey && isApple) || event.getModifierState("AltGraph"); // Windows reports AltGr as Ctrl+Alt
  return key.length > 1 || typesCharacter || (ctrlKey && shiftKey && /[a-z]/i.test(key));
}

input.addEventListener("keydown", (event) => {
  const { shiftKey, altKey, ctrlKey } = event;
  // Ctrl+C must also work with a layout that has no Latin letters.
  const key = ctrlKey && event.key > "~" && event.code.startsWith("Key") ? event.code.slice(3) : event.key;
  controlIsDown = ctrlKey;
  if (belongsToBrowser(event)) return;
  event.preventDefault();
  if (shiftKey && key.startsWith("Page")) view.scrollBy(0, key === "PageUp" ? -view.clientHeight : view.clientHeight);
  else sendInput({ key: { key, shiftKey, altKey, ctrlKey: ctrlKey || controlIsLatched() } });
});

function sendTypedText() {
  const text = input.value;
  input.value = "";
  if (text) sendInput(controlIsLatched() && text.length === 1 ? { key: { key: text, ctrlKey: true } } : { text });
}

input.addEventListener("input", (event) => (event instanceof InputEvent && event.isComposing) || sendTypedText());
input.addEventListener("compositionend", sendTypedText);
input.addEventListener("paste", (event) => {
  event.preventDefault();
  sendInput({ paste: event.clipboardData?.getData("text/plain") ?? "" });
});

// A page cannot intercept Ctrl+W, which deletes a word in a shell but closes the tab.
input.addEventListener("keyup", (event) => (controlIsDown = event.ctrlKey));
input.addEventListener("blur", () => (controlIsDown = false));
addEventListener("beforeunload", (event) => socket && controlIsDown && event.preventDefault());
addEventListener("pagehide", () => disconnect("idle", "Disconnected."));

// The buttons are for phones, whose keyboard would close if a button took the focus.
keys.addEventListener("mousedown", (event) => event.preventDefault());
keys.addEventListener("click", ({ target }) => {
  if (target === controlButton) controlButton?.setAttribute("aria-pressed", String(!controlIsLatched()));
  else if (target instanceof HTMLButtonElement) sendInput({ key: { key: target.dataset.key, ctrlKey: controlIsLatched() } });
});

// A selection leaves the focus outside the terminal, so that Ctrl+C copies it.
view.addEventListener("click", () => getSelection()?.isCollapsed && input.focus({ preventScroll: true }));

new ResizeObserver(() => {
  // A live update removes the terminal when the operator has lost the permission.
  if (!view.isConnected) disconnect("idle", "Disconnected.");
  // A window can collapse for a moment, which must not cut the screen's lines.
  const size = measure();
  if (size.rows >= 3 && size.columns >= 10) send({ size });
  view.scrollTop = view.scrollHeight;
}).observe(view);

resource.addEventListener("change", updateControls);
part("form", HTMLFormElement).addEventListener("submit", (event) => {
  event.preventDefault();
  if (socket) disconnect("idle", "Disconnected.");
  else connect();
});
updateControls();
