// Builds elements, and updates a page in place: elements that stay keep their focus and scroll position.

/** The element with this id. */
export const $ = (id) => document.getElementById(id);

const builder =
  (create) =>
  (tag, attributes, ...children) => {
    const element = create(tag);
    for (const [name, value] of Object.entries(attributes ?? {})) {
      if (value == null || value === false) continue;
      element.setAttribute(name === "key" ? "data-key" : name, value === true ? "" : value);
    }
    element.append(...present(children));
    return element;
  };

/**
 * Creates an element. Attributes that are null or false are left out. Children are nodes or text, never HTML.
 * `key` identifies the element among its siblings.
 */
export const h = builder((tag) => document.createElement(tag));

/** The same for SVG. */
export const s = builder((tag) => document.createElementNS("http://www.w3.org/2000/svg", tag));

const present = (children) => children.flat(9).filter((child) => child != null && child !== false);
const keyOf = (node) => node?.dataset?.key;

/** Makes the children of `parent` equal to `children`, and changes only what differs. */
export function patch(parent, ...children) {
  const wanted = present(children);
  const keys = new Set(wanted.map(keyOf));
  const keyed = new Map();
  for (const child of [...parent.children]) {
    const key = keyOf(child);
    if (key && keys.has(key)) keyed.set(key, child);
    else if (key) child.remove();
  }
  let at = parent.firstChild;
  for (let next of wanted) {
    if (typeof next !== "object") next = document.createTextNode(next);
    const key = keyOf(next);
    const old = key ? keyed.get(key) : keyOf(at) ? null : at;
    if (old?.nodeName !== next.nodeName) {
      parent.insertBefore(next, at);
      continue;
    }
    if (old === at) at = at.nextSibling;
    else parent.insertBefore(old, at);
    update(old, next);
  }
  while (at) {
    const gone = at;
    at = at.nextSibling;
    gone.remove();
  }
}

/** Whether the middle of an element is in the window, and nothing covers it. */
function isInSight(element) {
  const [box] = element.getClientRects();
  return Boolean(box) && element.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2));
}

/** Runs `change`, which may move the focused element. That element keeps the focus, and stays in sight if it was. */
export function keepingFocus(change) {
  const focused = document.activeElement;
  const region = focused.closest(".scroll");
  // A reader who uses the mouse, or has scrolled away, does not want the page to scroll back.
  const wasInSight = focused.matches(":is(a, button):focus-visible") && isInSight(focused);
  change();
  if (!focused.isConnected) return region?.focus({ preventScroll: true });
  if (focused !== document.activeElement) focused.focus({ preventScroll: true });
  if (wasInSight && !isInSight(focused)) focused.scrollIntoView({ block: "nearest", inline: "nearest" });
}

function update(old, next) {
  if (old.isEqualNode(next)) return;
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== next.data) old.data = next.data;
    return;
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const { name } of [...old.attributes]) {
    // The reader opens and closes `details`.
    if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  patch(old, ...next.childNodes);
}
