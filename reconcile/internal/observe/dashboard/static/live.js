// Keeps the page current. The server sends the page's <main> element again whenever it changes.

const retryDelay = 3000;

/** @type {EventSource | undefined} */
let stream;

function connect() {
  stream?.close();
  // A hidden tab would cost the controller work, and occupy one of the browser's few HTTP/1 connections.
  const url = document.body.dataset.stream;
  if (document.hidden || !url) return;
  const source = (stream = new EventSource(url));
  source.addEventListener("open", () => showConnectionProblem(""));
  source.addEventListener("page", (event) => update(JSON.parse(event.data)));
  source.addEventListener("signed-out", () => {
    source.close();
    document.body.replaceChildren();
    location.replace("/signin?ended=1");
  });
  source.addEventListener("error", () => {
    // The browser itself does not reconnect after an HTTP error, such as a proxy's 502.
    source.close();
    showConnectionProblem("Reconnecting. This page may be out of date.");
    setTimeout(() => stream === source && connect(), retryDelay);
  });
}

/** @param {string} message */
function showConnectionProblem(message) {
  const status = document.getElementById("offline");
  if (status) status.textContent = message;
}

/** @param {string} html */
function update(html) {
  const current = document.querySelector("main");
  const next = new DOMParser().parseFromString(html, "text/html").querySelector("main");
  if (!current || !next) return;
  const focused = document.activeElement;
  const scrolledUp = logs().filter((log) => log.scrollHeight - log.scrollTop - log.clientHeight > 8);
  patch(current, next);
  // Moving an element, as when a row changes its position, removes its focus.
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
  logs().filter((log) => !scrolledUp.includes(log)).forEach(scrollToEnd);
}

/**
 * Changes a node in place to match another, so that focus, selection, scroll positions and typed text survive.
 * @param {Node} node
 * @param {Node} wanted
 */
function patch(node, wanted) {
  if (node.isEqualNode(wanted)) return;
  if (!(node instanceof Element && wanted instanceof Element)) {
    node.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  patchChildren(node, wanted);
}

/**
 * Pairs children by ID, or else in order among those of the same kind.
 * @param {Element} parent
 * @param {Element} wanted
 */
function patchChildren(parent, wanted) {
  /** @type {Map<string, ChildNode[]>} */
  const unpaired = new Map();
  for (const child of [...parent.childNodes].reverse()) {
    const sameKey = unpaired.get(keyOf(child)) ?? [];
    sameKey.push(child);
    unpaired.set(keyOf(child), sameKey);
  }
  const children = [...wanted.childNodes].map((next) => {
    const child = unpaired.get(keyOf(next))?.pop();
    if (child) patch(child, next);
    return child ?? next;
  });
  for (const child of [...unpaired.values()].flat()) child.remove();
  let position = parent.firstChild;
  for (const child of children) {
    if (child === position) position = child.nextSibling;
    else parent.insertBefore(child, position);
  }
}

/** @param {Node} node */
function keyOf(node) {
  return node instanceof Element ? `${node.tagName}#${node.id}` : node.nodeName;
}

function logs() {
  return [...document.querySelectorAll(".log")];
}

/** @param {Element} log */
function scrollToEnd(log) {
  log.scrollTop = log.scrollHeight;
}

logs().forEach(scrollToEnd);
document.addEventListener("visibilitychange", connect);
addEventListener("pageshow", connect);
addEventListener("pagehide", () => stream?.close());
